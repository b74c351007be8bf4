/*
 * How long a session looks for the next request before it sleeps. Programs such as git and tar compute for 100 or 200 us between
 * their requests, and to wake the session after each pause adds a tenth to their time. So it spins longer while one program
 * makes such pauses and nothing else wants the processor.
 */
#include "spin.h"

#include <sys/resource.h>

enum {
  LONG_SPINS = 8,  /* the longer spin, in usual ones */
  RUN = 8,         /* requests of one thread in a row that it needs */
  PAUSES = 8,      /* that are remembered */
  WINDOW = 64,     /* requests between two looks at the scheduler's count */
  PREEMPTIONS = 8  /* more in a window: the processor is wanted */
};

static void note_preemptions(spin *s) {
  struct rusage usage;
  if (++s->requests % WINDOW != 0 || getrusage(RUSAGE_THREAD, &usage) != 0) return;
  s->is_contended = usage.ru_nivcsw - s->preemptions > PREEMPTIONS;
  s->preemptions = usage.ru_nivcsw;
}

uint64_t spin_after(spin *s, uint32_t thread, uint64_t pause_ns) {
  const uint64_t long_ns = s->usual_ns * LONG_SPINS;
  /* Thread 0 is the kernel, in the background. */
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
