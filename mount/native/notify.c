/*
 * Writes invalidations for the kernel's caches on dedicated threads.
 *
 * While it handles a notification, the kernel takes the inode's lock or waits for the locks of its pages. A request
 * that waits for our reply may hold those, so writing from the event loop would deadlock. There are several threads
 * because one write may wait for a READ that waits for a peer. Messages with the same key (an inode) keep their order:
 * if a thread is busy with a key, later messages for that key go to the same thread.
 *
 * A thread that is blocked in such a write outlives its process if that is killed, because the wait is uninterruptible.
 * It would keep all of the process's files open, including the store's lock and the control socket. So each thread has
 * its own descriptor table, which contains only /dev/fuse. Only the mount itself then remains, until its connection is
 * aborted (mount/kernel/connection.ts). The thread's name identifies the connection.
 */
#include "notify.h"

#include <dirent.h>
#include <fcntl.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <uv.h>

#ifndef SYS_close_range
#define SYS_close_range 436 /* on all architectures */
#endif

#define THREADS 8
#define LIMIT_BYTES (4 << 20)

typedef struct message {
  struct message *next;
  uint32_t key;
  size_t length;
  uint8_t bytes[];
} message;

typedef struct list {
  message *head, **tail;
} list;

typedef struct worker {
  struct notifier *owner;
  bool busy;
  uint32_t key; /* of the message being written, while busy */
  list own;     /* later messages of that key */
} worker;

/* Invariant: a message with key k in `shared` is newer than all messages with key k in any `own` list. */
struct notifier {
  uv_mutex_t lock;
  uv_cond_t wake;
  list shared;
  worker workers[THREADS];
  int started, idle;
  int64_t queued_bytes;
  int users; /* the session and each thread */
  bool stopping;
  int fd;
  int sharing; /* users of `fd` in the process's descriptor table; the last one closes it */
  uint32_t connection;
};

static void append(list *l, message *m) {
  m->next = NULL;
  *l->tail = m;
  l->tail = &m->next;
}

static message *take(list *l) {
  message *m = l->head;
  if (m == NULL) return NULL;
  l->head = m->next;
  if (l->head == NULL) l->tail = &l->head;
  return m;
}

static worker *busy_with(notifier *n, uint32_t key) {
  for (int i = 0; i < n->started; i++) {
    if (n->workers[i].busy && n->workers[i].key == key) return &n->workers[i];
  }
  return NULL;
}

/* Returns the next message that this worker may write, or NULL if there is none now. The lock must be held. */
static message *next(worker *w) {
  notifier *n = w->owner;
  message *m = take(&w->own);
  if (m != NULL) return m;
  w->busy = false;
  while ((m = take(&n->shared)) != NULL) {
    worker *other = busy_with(n, m->key);
    if (other == NULL) {
      w->busy = true;
      w->key = m->key;
      return m;
    }
    append(&other->own, m);
  }
  return NULL;
}

void close_others(int fd) {
  bool done = syscall(SYS_close_range, (unsigned)fd + 1, ~0U, 0U) == 0;
  if (done && fd > 0) done = syscall(SYS_close_range, 0U, (unsigned)fd - 1, 0U) == 0;
  if (done) return;
  /* before Linux 5.9 */
  DIR *dir = opendir("/proc/thread-self/fd");
  if (dir == NULL) return;
  for (struct dirent *entry; (entry = readdir(dir)) != NULL;) {
    int other = entry->d_name[0] == '.' ? fd : atoi(entry->d_name);
    if (other != fd && other != dirfd(dir)) close(other);
  }
  closedir(dir);
}

/* The lock must be held, and the caller must be using the process's descriptor table. */
static void release_fd(notifier *n) {
  if (--n->sharing == 0) close(n->fd);
}

/* Drops a reference to the notifier. The lock must be held, and is released. */
static void leave(notifier *n) {
  bool last = --n->users == 0;
  uv_mutex_unlock(&n->lock);
  if (!last) return;
  uv_cond_destroy(&n->wake);
  uv_mutex_destroy(&n->lock);
  free(n);
}

static void run(void *data) {
  worker *w = data;
  notifier *n = w->owner;
  char name[16];
  snprintf(name, sizeof name, "fuse-%u", n->connection);
  prctl(PR_SET_NAME, name);
  uv_mutex_lock(&n->lock);
  /*
   * Copy the descriptor table under the lock, so that the session cannot close `fd` and let another file reuse its
   * number first.
   */
  bool has_own = !n->stopping && unshare(CLONE_FILES) == 0;
  if (has_own) {
    n->sharing--;
    uv_mutex_unlock(&n->lock);
    close_others(n->fd);
    uv_mutex_lock(&n->lock);
  }
  for (;;) {
    message *m = next(w);
    if (m == NULL) {
      if (n->stopping) break;
      n->idle++;
      uv_cond_wait(&n->wake, &n->lock);
      n->idle--;
      continue;
    }
    bool send = !n->stopping;
    uv_mutex_unlock(&n->lock);
    if (send) {
      /* Errors mean that the kernel does not know the inode or name, or that the mount is gone, so they are ignored. */
      ssize_t ignored = write(n->fd, m->bytes, m->length);
      (void)ignored;
    }
    uv_mutex_lock(&n->lock);
    n->queued_bytes -= (int64_t)m->length;
    free(m);
  }
  if (!has_own) release_fd(n);
  leave(n);
}

notifier *notifier_open(int fd, uint32_t connection) {
  notifier *n = calloc(1, sizeof *n);
  if (n == NULL) return NULL;
  n->fd = fcntl(fd, F_DUPFD_CLOEXEC, 0); /* a copy: the session may close before a write returns */
  if (n->fd < 0 || uv_mutex_init(&n->lock) != 0) {
    if (n->fd >= 0) close(n->fd);
    free(n);
    return NULL;
  }
  uv_cond_init(&n->wake);
  n->users = 1;
  n->sharing = 1;
  n->connection = connection;
  n->shared.tail = &n->shared.head;
  for (int i = 0; i < THREADS; i++) {
    n->workers[i].owner = n;
    n->workers[i].own.tail = &n->workers[i].own.head;
  }
  return n;
}

/* Called for each message that finds no idle thread, up to the limit. The lock must be held. */
static void start_worker(notifier *n) {
  uv_thread_t thread;
  uv_thread_options_t options = { .flags = UV_THREAD_HAS_STACK_SIZE, .stack_size = 64 << 10 };
  n->users++;
  n->sharing++;
  if (uv_thread_create_ex(&thread, &options, run, &n->workers[n->started]) == 0) {
    n->started++;
  } else {
    n->users--;
    n->sharing--;
  }
}

int64_t notifier_push(notifier *n, uint32_t key, const void *bytes, size_t length) {
  message *m = malloc(sizeof *m + length);
  if (m == NULL) return -1;
  m->key = key;
  m->length = length;
  memcpy(m->bytes, bytes, length);
  uv_mutex_lock(&n->lock);
  worker *busy = busy_with(n, key);
  if (busy == NULL && n->idle == 0 && n->started < THREADS) start_worker(n);
  if (n->started == 0 || n->queued_bytes + (int64_t)length > LIMIT_BYTES) {
    uv_mutex_unlock(&n->lock);
    free(m);
    return -1;
  }
  /* Always use `shared`, which may hold an earlier message with this key. `next` passes it on to the busy worker. */
  append(&n->shared, m);
  n->queued_bytes += (int64_t)length;
  int64_t queued = n->queued_bytes;
  uv_cond_signal(&n->wake);
  uv_mutex_unlock(&n->lock);
  return queued;
}

int64_t notifier_pending(notifier *n) {
  uv_mutex_lock(&n->lock);
  int64_t queued = n->queued_bytes;
  uv_mutex_unlock(&n->lock);
  return queued;
}

void notifier_stop(notifier *n) {
  uv_mutex_lock(&n->lock);
  n->stopping = true;
  uv_cond_broadcast(&n->wake);
  release_fd(n);
  leave(n);
}
