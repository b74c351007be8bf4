/* Decides how long a session polls for the next request before it sleeps. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Starts zeroed, except for `usual_ns`. If that is 0 too, the session never spins. */
typedef struct spin {
  uint64_t usual_ns;
  uint32_t thread, run; /* the thread that made the last requests, and how many it made */
  int short_pauses;     /* recent pauses that only the longer spin covers, minus those that were longer still */
  uint32_t requests;
  long preemptions;     /* of this thread, at the last check */
  bool is_contended;
} spin;
/* Records a request of `thread` that came `pause_ns` after the previous answer. Returns the time to spin, in ns. */
uint64_t spin_after(spin *s, uint32_t thread, uint64_t pause_ns);
