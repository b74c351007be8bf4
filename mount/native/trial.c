/*
 * Finds out by experiment whether an optimisation pays. Steps are timed in windows. Occasionally one window uses the
 * opposite setting, and is compared with the window before it, which most likely had the same kind of work. The clearer
 * the result, the rarer the trials.
 */
#include "trial.h"

enum {
  WINDOW = 192,
  SETTLING = 16, /* the first steps of a window bear the cost of switching, and do not count */
  MARGIN = 8,    /* the optimisation keeps a CPU busy, so it has to save an eighth */
  SURE = 4       /* with such a lead, one window in 17 is a trial */
};

bool trial_is_on(const trial *t) { return (t->against <= 0) != t->is_trying; }

void trial_note(trial *t, uint64_t ns) {
  if (++t->samples > SETTLING) t->sum_ns += ns;
  if (t->samples < WINDOW) return;
  if (t->is_trying) {
    const uint64_t on_ns = trial_is_on(t) ? t->sum_ns : t->usual_ns, off_ns = trial_is_on(t) ? t->usual_ns : t->sum_ns;
    const bool pays = on_ns + on_ns / MARGIN < off_ns;
    if (pays && t->against > -SURE) t->against--;
    if (!pays && t->against < SURE) t->against++;
    t->is_trying = false;
    t->windows = 0;
  } else {
    t->usual_ns = t->sum_ns;
    t->is_trying = ++t->windows >= 1u << (t->against < 0 ? -t->against : t->against);
  }
  t->samples = 0;
  t->sum_ns = 0;
}
