/*
 * Answers large reads of unchanging files on dedicated threads. While one copies into the kernel, the others read and
 * decrypt the next requests. small-reads.c supplies the extents. A request whose content fails authentication goes back
 * to the session, and from there to JavaScript.
 */
#include "large-reads.h"
#include "runs.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
  THREADS = 3,
  REQUEST = 80 /* fuse_in_header and fuse_read_in */
};

typedef struct job {
  struct job *next;
  uint8_t request[REQUEST];
  uint32_t count;
  /* `segment` is a descriptor, which consecutive extents may share. */
  extent extents[];
} job;

struct large_reads {
  int fuse;
  const opener *opener; /* each thread has a copy */
  uv_thread_t threads[THREADS];
  int started;
  uv_mutex_t lock;
  uv_cond_t wake;
  uv_async_t left_over;
  job *first, **end;
  job *left; /* jobs that could not be answered */
  int running; /* jobs that a thread has taken */
  bool over;
  unanswered tell;
  void *owner;
};

static void close_job(job *j) {
  for (uint32_t i = 0; i < j->count; i++) if (i + 1 == j->count || j->extents[i + 1].segment != j->extents[i].segment) close((int)j->extents[i].segment);
  j->count = 0;
}

static bool answer(int fuse, run_reader *r, const job *j) {
  struct { uint32_t length; int32_t error; uint64_t unique; } head = { sizeof head, 0, 0 };
  struct iovec io[LARGE_PARTS + 1] = { { &head, sizeof head } };
  memcpy(&head.unique, j->request + 8, 8);
  run_reader_begin(r);
  for (uint32_t i = 0, n; i < j->count; i += n) {
    n = run_of(&j->extents[i], j->count - i, SIZE_MAX);
    if (!run_read(r, (int)j->extents[i].segment, &j->extents[i], n, &io[i + 1])) return false;
  }
  for (uint32_t i = 0; i < j->count; i++) head.length += j->extents[i].length;
  /* ENOENT: the request was aborted meanwhile. */
  return writev(fuse, io, (int)j->count + 1) >= 0 || errno == ENOENT;
}

static void work(void *data) {
  large_reads *l = data;
  run_reader *r = run_reader_new(opener_copy(l->opener));
  uv_mutex_lock(&l->lock);
  while (!l->over) {
    job *j = l->first;
    if (j == NULL) {
      uv_cond_wait(&l->wake, &l->lock);
      continue;
    }
    l->first = j->next;
    if (l->first == NULL) l->end = &l->first;
    l->running++;
    uv_mutex_unlock(&l->lock);
    bool good = r != NULL && answer(l->fuse, r, j);
    close_job(j);
    if (good) free(j);
    uv_mutex_lock(&l->lock);
    l->running--;
    if (good) continue;
    j->next = l->left;
    l->left = j;
    uv_async_send(&l->left_over);
  }
  uv_mutex_unlock(&l->lock);
  run_reader_free(r);
}

static void tell_left(uv_async_t *async) {
  large_reads *l = async->data;
  uv_mutex_lock(&l->lock);
  job *j = l->left;
  l->left = NULL;
  uv_mutex_unlock(&l->lock);
  while (j != NULL) {
    job *next = j->next;
    l->tell(l->owner, j->request, REQUEST);
    free(j);
    j = next;
  }
}

large_reads *large_reads_open(uv_loop_t *loop, int fuse, const opener *o, unanswered tell, void *owner) {
  large_reads *l = calloc(1, sizeof *l);
  if (l == NULL) return NULL;
  *l = (large_reads){ .fuse = fuse, .opener = o, .end = &l->first, .tell = tell, .owner = owner };
  uv_mutex_init(&l->lock);
  uv_cond_init(&l->wake);
  uv_async_init(loop, &l->left_over, tell_left);
  uv_unref((uv_handle_t *)&l->left_over);
  l->left_over.data = l;
  return l;
}

bool large_reads_take(large_reads *l, const uint8_t *request, const extent *extents, uint32_t count) {
  while (l->started < THREADS && uv_thread_create(&l->threads[l->started], work, l) == 0) l->started++;
  job *j = l->started > 0 ? malloc(sizeof *j + count * sizeof(extent)) : NULL;
  if (j == NULL) return false;
  memcpy(j->request, request, REQUEST);
  memcpy(j->extents, extents, count * sizeof(extent));
  j->next = NULL;
  for (j->count = 0; j->count < count; j->count++) {
    bool shares = j->count > 0 && extents[j->count].segment == extents[j->count - 1].segment;
    int fd = shares ? (int)j->extents[j->count - 1].segment : fcntl((int)extents[j->count].segment, F_DUPFD_CLOEXEC, 0);
    if (fd < 0) {
      close_job(j);
      free(j);
      return false;
    }
    j->extents[j->count].segment = (uint32_t)fd;
  }
  uv_mutex_lock(&l->lock);
  *l->end = j;
  l->end = &j->next;
  uv_cond_signal(&l->wake);
  uv_mutex_unlock(&l->lock);
  return true;
}

bool large_reads_idle(large_reads *l) {
  uv_mutex_lock(&l->lock);
  bool idle = l->first == NULL && l->running == 0 && l->left == NULL;
  uv_mutex_unlock(&l->lock);
  return idle;
}

static void free_closed(uv_handle_t *handle) { free(handle->data); }

void large_reads_close(large_reads *l) {
  uv_mutex_lock(&l->lock);
  l->over = true;
  uv_cond_broadcast(&l->wake);
  uv_mutex_unlock(&l->lock);
  for (int i = 0; i < l->started; i++) uv_thread_join(&l->threads[i]);
  *l->end = l->left;
  for (job *j = l->first, *next; j != NULL; j = next) {
    next = j->next;
    close_job(j);
    free(j);
  }
  uv_cond_destroy(&l->wake);
  uv_mutex_destroy(&l->lock);
  uv_close((uv_handle_t *)&l->left_over, free_closed);
}
