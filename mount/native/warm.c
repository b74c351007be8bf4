/*
 * Shortens round trips between a program and this process on virtual machines.
 *
 * A program that waits for a reply sleeps, and its CPU halts. On a virtual machine, leaving the halt goes through the
 * hypervisor and takes tens of microseconds per reply, more than most operations cost. (Guest kernels avoid this with
 * cpuidle-haltpoll, if it is enabled.)
 *
 * Warm: a SCHED_IDLE thread spins to keep the CPU from halting. Any thread that wakes up preempts it immediately, and
 * it gets no CPU time while anything else is runnable. It sleeps when requests stop. The remaining cost is the
 * interrupt from one CPU to the other, 15 to 20 us.
 *
 * Beside: that cost also disappears if the program and the session take turns on one CPU, where a round trip takes 4
 * us. On a machine with two CPUs, when one thread sends a series of small requests, the session moves to that thread's
 * CPU. Linux would wake the thread on the other CPU if that were idle, so a spinning thread stays there. It counts as
 * busy, but has the lowest weight (nice 19, 15 of 1024) and the longest slice, so that waking threads preempt it. The
 * session is not pinned, because threads that it starts inherit its affinity, and so that the kernel can still move it
 * when both have work to do.
 *
 * Neither technique pays on every host: on some, programs get a third more done without them. A guest cannot ask which
 * kind of host it has, so both settings are timed in turn (trial.c).
 */
#include "warm.h"
#include "trial.h"

#include <fcntl.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <uv.h>

#if defined(__x86_64__)
#include <cpuid.h>
#endif

/* How long to spin after a request: for the SCHED_IDLE thread, and for the nice 19 thread. */
#define WARM_NS 150000ull
#define BESIDE_NS 300000ull
/* Requests that arrive within this time of each other form a run. */
#define CLOSE_NS 300000ull
/* A trial counts a longer gap as this long: one tick, which a program may spend waiting behind a spinning thread. */
#define COUNTED_NS 4000000ull
/* Consecutive requests of one thread before the session moves to its CPU, and between later checks of that CPU. */
#define RUN 8
#define LOOK_AGAIN 64
/* Larger requests are better served in parallel with the program. */
#define SMALL_BYTES 65536

/* A thread that spins on demand. */
typedef struct spinner {
  uv_thread_t thread;
  uv_sem_t wake;
  _Atomic uint64_t until_ns;
  atomic_bool asleep, stopping;
  bool light;        /* nice 19 if true, otherwise SCHED_IDLE */
  _Atomic int cpu;   /* the CPU to run on, or -1 for any */
} spinner;

struct warmer {
  spinner warm, busy;
  trial trial;
  bool can_be_beside, beside;
  cpu_set_t allowed; /* two processors, if can_be_beside */
  uint32_t thread;   /* the thread that sent the latest requests */
  uint32_t run;      /* the number of its consecutive requests */
  int stat_fd;       /* its stat file, or -1 if not opened yet */
};

static bool is_virtual(void) {
#if defined(__x86_64__)
  unsigned a, b, c = 0, d;
  return __get_cpuid(1, &a, &b, &c, &d) && (c & (1u << 31)) != 0;
#else
  return false;
#endif
}

static bool become(const spinner *s) {
  if (!s->light) {
    struct sched_param param = { 0 };
    /* Applies to the calling thread. */
    return sched_setscheduler(0, SCHED_IDLE, &param) == 0;
  }
  /* struct sched_attr of linux/sched/types.h; its runtime is the slice, from Linux 6.12 on */
  struct { uint32_t size, policy; uint64_t flags; int32_t nice; uint32_t priority; uint64_t runtime, deadline, period; } attr =
    { .size = 48, .policy = SCHED_OTHER, .nice = 19, .runtime = 100000000 };
  return syscall(SYS_sched_setattr, 0, &attr, 0) == 0;
}

static void keep_busy(void *data) {
  spinner *s = data;
  int cpu = -1;
  /* At its default priority the thread would take CPU time from others, so it exits instead. */
  if (!become(s)) atomic_store(&s->stopping, true);
  while (!atomic_load(&s->stopping)) {
    int wanted = atomic_load_explicit(&s->cpu, memory_order_relaxed);
    if (wanted != cpu) {
      cpu_set_t set;
      CPU_ZERO(&set);
      CPU_SET(wanted, &set);
      sched_setaffinity(0, sizeof set, &set);
      cpu = wanted;
    }
    if (uv_hrtime() < atomic_load(&s->until_ns)) {
#if defined(__x86_64__)
      for (int i = 0; i < 32; i++) __builtin_ia32_pause();
#endif
      continue;
    }
    atomic_store(&s->asleep, true);
    uv_sem_wait(&s->wake);
  }
}

static bool spinner_start(spinner *s, bool light) {
  s->light = light;
  atomic_store(&s->cpu, -1);
  if (uv_sem_init(&s->wake, 0) != 0) return false;
  if (uv_thread_create(&s->thread, keep_busy, s) == 0) return true;
  uv_sem_destroy(&s->wake);
  return false;
}

static void spinner_touch(spinner *s, uint64_t until_ns) {
  atomic_store_explicit(&s->until_ns, until_ns, memory_order_relaxed);
  if (atomic_load_explicit(&s->asleep, memory_order_relaxed) && atomic_exchange(&s->asleep, false)) uv_sem_post(&s->wake);
}

static void spinner_stop(spinner *s) {
  atomic_store(&s->stopping, true);
  uv_sem_post(&s->wake);
  uv_thread_join(&s->thread);
  uv_sem_destroy(&s->wake);
}

/* Returns NULL where spinning is of no use: on a physical machine, or with a single CPU. */
warmer *warmer_open(void) {
  if (!is_virtual() || sysconf(_SC_NPROCESSORS_ONLN) < 2) return NULL;
  warmer *w = calloc(1, sizeof *w);
  if (w == NULL) return NULL;
  w->stat_fd = -1;
  if (!spinner_start(&w->warm, false)) {
    free(w);
    return NULL;
  }
  /* With more CPUs there is always an idle one, on which the kernel would wake the program. */
  w->can_be_beside = sysconf(_SC_NPROCESSORS_ONLN) == 2 && sched_getaffinity(0, sizeof w->allowed, &w->allowed) == 0 &&
    CPU_COUNT(&w->allowed) == 2 && spinner_start(&w->busy, true);
  return w;
}

/* Returns the CPU on which the followed thread last ran (field 39 of its stat, see proc(5)), or -1 if unknown. */
static int processor_of(warmer *w) {
  char text[1024];
  if (w->stat_fd < 0) {
    snprintf(text, sizeof text, "/proc/%u/task/%u/stat", w->thread, w->thread);
    w->stat_fd = open(text, O_RDONLY | O_CLOEXEC);
    if (w->stat_fd < 0) return -1;
  }
  ssize_t n = pread(w->stat_fd, text, sizeof text - 1, 0);
  if (n <= 0) return -1;
  text[n] = 0;
  const char *at = strrchr(text, ')'); /* the end of field 2 */
  for (int field = 2; at != NULL && field < 39; field++) at = strchr(at + 1, ' ');
  return at == NULL ? -1 : atoi(at);
}

static void part(warmer *w) {
  w->beside = false;
  w->run = 0;
  if (w->stat_fd >= 0) close(w->stat_fd);
  w->stat_fd = -1;
}

/* Moves the calling thread to the CPU of the followed thread. */
static void come(warmer *w) {
  int cpu = processor_of(w), other = -1;
  if (cpu < 0 || cpu >= CPU_SETSIZE || !CPU_ISSET(cpu, &w->allowed)) {
    part(w);
    return;
  }
  for (int i = 0; i < CPU_SETSIZE; i++) if (i != cpu && CPU_ISSET(i, &w->allowed)) other = i;
  atomic_store_explicit(&w->busy.cpu, other, memory_order_relaxed);
  w->beside = true;
  if (sched_getcpu() == cpu) return;
  cpu_set_t set;
  /* If the affinity was changed from outside (taskset), leave it as it is. */
  if (sched_getaffinity(0, sizeof set, &set) != 0 || !CPU_EQUAL(&set, &w->allowed)) {
    part(w);
    return;
  }
  CPU_ZERO(&set);
  CPU_SET(cpu, &set);
  sched_setaffinity(0, sizeof set, &set);
  sched_setaffinity(0, sizeof w->allowed, &w->allowed);
}

void warmer_request(warmer *w, uint32_t thread, size_t bytes, uint64_t gap_ns, uint64_t now_ns) {
  const bool close = gap_ns < CLOSE_NS;
  if (bytes <= SMALL_BYTES) trial_note(&w->trial, gap_ns < COUNTED_NS ? gap_ns : COUNTED_NS);
  if (!trial_is_on(&w->trial)) {
    part(w);
    return;
  }
  if (w->can_be_beside && thread != 0) {
    if (thread != w->thread || bytes > SMALL_BYTES) {
      part(w);
      w->thread = thread;
    } else if (++w->run == RUN || w->run % LOOK_AGAIN == 0) come(w);
  }
  if (w->beside) spinner_touch(&w->busy, now_ns + BESIDE_NS);
  else if (close) spinner_touch(&w->warm, now_ns + WARM_NS);
}

/* Stops `busy`, because Linux makes a woken thread wait behind it for up to a tick if that thread ran a lot before. */
void warmer_yield(warmer *w) {
  atomic_store_explicit(&w->busy.until_ns, 0, memory_order_relaxed);
}

bool warmer_is_beside(const warmer *w) {
  return w->beside;
}

void warmer_close(warmer *w) {
  part(w);
  if (w->can_be_beside) spinner_stop(&w->busy);
  spinner_stop(&w->warm);
  free(w);
}
