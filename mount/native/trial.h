/* Finds out by timing whether an optimisation pays. A zeroed `trial` is valid, and starts with the optimisation on. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

typedef struct trial {
  int against;               /* trials lost, minus trials won */
  bool is_trying;            /* this window uses the setting that seems slower */
  uint32_t samples, windows;
  uint64_t sum_ns, usual_ns; /* total time of this window, and of the last one that was not a trial */
} trial;
bool trial_is_on(const trial *t);
/* Records the duration of one step that followed `trial_is_on`. */
void trial_note(trial *t, uint64_t ns);
