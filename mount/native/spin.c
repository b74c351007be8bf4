/*
 * Decides how long a session polls for the next request before it sleeps. Programs such as git and tar compute for 100
 * or 200 us between requests, and waking the session after each pause adds a tenth to their run time. So the session
 * spins longer while a single program makes such pauses and nothing else needs the CPU.
 */
#include "spin.h"

#include <sys/resource.h>

enum {
  LONG_SPINS = 8,  /* the longer spin, as a multiple of the usual one */
  RUN = 8,         /* consecutive requests of one thread that the longer spin requires */
  PAUSES = 8,      /* pauses that are remembered */
  WINDOW = 64,     /* requests between two checks of the preemption count */
  PREEMPTIONS = 8  /* with more in a window, the CPU is contended */
};

static void note_preemptions(spin *s) {
  struct rusage usage;
  if (++s->requests % WINDOW != 0 || getrusage(RUSAGE_THREAD, &usage) != 0) return;
  s->is_contended = usage.ru_nivcsw - s->preemptions > PREEMPTIONS;
  s->preemptions = usage.ru_nivcsw;
}

uint64_t spin_after(spin *s, uint32_t thread, uint64_t pause_ns) {
  const uint64_t long_ns = s->usual_ns * LONG_SPINS;
  /* Thread 0 marks the kernel's background requests. */
  if (thread != 0 && thread != s->thread) {
    s->thread = thread;
    s->run = 0;
  }
  if (s->run < RUN) s->run++;
  if (pause_ns > long_ns) s->short_pauses -= s->short_pauses > 0;
  else if (pause_ns > s->usual_ns) s->short_pauses += s->short_pauses < PAUSES;
  note_preemptions(s);
  return s->run == RUN && s->short_pauses > PAUSES / 2 && !s->is_contended ? long_ns : s->usual_ns;
}
