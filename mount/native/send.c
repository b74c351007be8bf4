/*
 * Sends file content to a socket. Threads take turns: while one copies into the kernel, the others read and decrypt the
 * next runs. JavaScript only supplies the extents (ReadEngine.send in lib/file/read.ts).
 */
#include "send.h"
#include "runs.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>
#include <uv.h>

enum {
  KEY = 32, AD = 40,
  THREADS = 3,         /* one reads, one decrypts, one copies; with two, the CPUs wait for the disk */
  RUN_BYTES = 1 << 20,
  MOST_EXTENTS = 64    /* per run */
};

typedef struct sending {
  napi_async_work work;
  napi_deferred deferred;
  uint8_t key[KEY], ad[AD];
  int socket, wait_ms;
  uint32_t count, segment_count;
  int *segments;
  uv_mutex_t lock;
  uv_cond_t turned;
  /* The number of extents that threads have taken, and the number that have been sent. */
  uint32_t taken, done;
  bool over;
  int error;
  uint64_t sent;
  extent extents[];
} sending;

/* One thread's current run: extents [first, end), and their plaintext to send. */
typedef struct run {
  run_reader *reader;
  uint32_t first, end;
  struct iovec parts[MOST_EXTENTS];
} run;

/* Takes the next run. Returns false if there are no more. */
static bool take(sending *s, run *r) {
  uv_mutex_lock(&s->lock);
  r->first = r->end = s->taken;
  const uint32_t left = s->over ? 0 : s->count - s->taken;
  if (left > 0) r->end += run_of(&s->extents[r->first], left < MOST_EXTENTS ? left : MOST_EXTENTS, RUN_BYTES);
  s->taken = r->end;
  uv_mutex_unlock(&s->lock);
  return r->end > r->first;
}

/* Reads and decrypts the run. Returns false if it is missing or not authentic. */
static bool load(const sending *s, run *r) {
  const extent *e = &s->extents[r->first];
  if (r->reader == NULL || e->segment >= s->segment_count) return false;
  run_reader_begin(r->reader);
  return run_read(r->reader, s->segments[e->segment], e, r->end - r->first, r->parts);
}

/* Copies the run into the kernel. Returns false if the connection has ended or the receiver is too slow. */
static bool push(sending *s, run *r) {
  struct iovec *next = r->parts;
  size_t left = r->end - r->first;
  const uint64_t until = uv_hrtime() + (uint64_t)s->wait_ms * 1000000;
  while (left > 0) {
    struct msghdr message = { .msg_iov = next, .msg_iovlen = left };
    ssize_t n = sendmsg(s->socket, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (n >= 0) {
      s->sent += (size_t)n;
      for (; left > 0 && (size_t)n >= next->iov_len; next++, left--) n -= (ssize_t)next->iov_len;
      if (left == 0) break;
      next->iov_base = (char *)next->iov_base + n;
      next->iov_len -= (size_t)n;
    } else if (errno == EAGAIN) {
      uint64_t now = uv_hrtime();
      struct pollfd writable = { s->socket, POLLOUT, 0 };
      if (now >= until || poll(&writable, 1, (int)((until - now) / 1000000) + 1) == 0) return false;
    } else if (errno != EINTR) {
      s->error = errno;
      return false;
    }
  }
  return true;
}

static void take_turns(void *data) {
  sending *s = data;
  run r = { .reader = run_reader_new(opener_new(s->key, KEY, s->ad, AD)) };
  while (take(s, &r)) {
    bool good = load(s, &r);
    uv_mutex_lock(&s->lock);
    while (s->done != r.first && !s->over) uv_cond_wait(&s->turned, &s->lock);
    good = good && !s->over;
    uv_mutex_unlock(&s->lock);
    /* `good` is only true here for the thread whose turn it is. */
    good = good && push(s, &r);
    uv_mutex_lock(&s->lock);
    if (good) s->done = r.end;
    else s->over = true;
    uv_cond_broadcast(&s->turned);
    uv_mutex_unlock(&s->lock);
  }
  run_reader_free(r.reader);
}

/* Occupies only one thread of libuv's pool, which syncs also need, and creates the other threads itself. */
static void execute(napi_env env, void *data) {
  uv_thread_t threads[THREADS - 1];
  int count = 0;
  (void)env;
  while (count < THREADS - 1 && uv_thread_create(&threads[count], take_turns, data) == 0) count++;
  take_turns(data);
  while (count > 0) uv_thread_join(&threads[--count]);
}

static void free_sending(sending *s) {
  for (uint32_t i = 0; i < s->segment_count; i++) if (s->segments[i] >= 0) close(s->segments[i]);
  memset(s->key, 0, KEY);
  __asm__ volatile("" : : "r"(s) : "memory");
  uv_cond_destroy(&s->turned);
  uv_mutex_destroy(&s->lock);
  free(s);
}

static void complete(napi_env env, napi_status status, void *data) {
  sending *s = data;
  if (status != napi_ok) s->error = ECANCELED;
  napi_resolve_deferred(env, s->deferred, number(env, s->error ? -s->error : (double)s->sent));
  napi_delete_async_work(env, s->work);
  free_sending(s);
}

/*
 * sendExtents(socket, key, ad, extents, paths, waitMs): returns a promise of the number of bytes sent, or of a negated
 * errno. `extents` are packed, and refer to segments by their index in `paths`. The count falls short if content fails
 * authentication, or if the receiver does not accept a run within `waitMs`.
 */
static napi_value send_extents(napi_env env, napi_callback_info info) {
  napi_value argv[6], promise, name;
  size_t argc = 6, key_length, ad_length, length;
  uint32_t paths = 0;
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  const uint8_t *key = bytes(env, argv[1], &key_length), *ad = bytes(env, argv[2], &ad_length), *extents = bytes(env, argv[3], &length);
  int socket, wait_ms;
  bool good = argc == 6 && napi_get_value_int32(env, argv[0], &socket) == napi_ok && napi_get_value_int32(env, argv[5], &wait_ms) == napi_ok
    && napi_get_array_length(env, argv[4], &paths) == napi_ok && key_length == KEY && ad_length == AD;
  sending *s = good ? calloc(1, sizeof *s + length + paths * sizeof(int)) : NULL;
  if (s == NULL) return fail(env, "sendExtents: invalid arguments, or out of memory");
  memcpy(s->key, key, KEY);
  memcpy(s->ad, ad, AD);
  memcpy(s->extents, extents, length);
  s->socket = socket;
  s->wait_ms = wait_ms;
  s->count = (uint32_t)(length / sizeof(extent));
  s->segments = (int *)(s->extents + s->count);
  for (; s->segment_count < paths; s->segment_count++) {
    napi_value path;
    char text[4096] = "";
    napi_get_element(env, argv[4], s->segment_count, &path);
    napi_get_value_string_utf8(env, path, text, sizeof text, NULL);
    s->segments[s->segment_count] = segment_open(text);
  }
  uv_mutex_init(&s->lock);
  uv_cond_init(&s->turned);
  napi_create_promise(env, &s->deferred, &promise);
  napi_create_string_utf8(env, "dfs.send", NAPI_AUTO_LENGTH, &name);
  napi_create_async_work(env, NULL, name, execute, complete, s, &s->work);
  napi_queue_async_work(env, s->work);
  return promise;
}

void send_init(napi_env env, napi_value exports) {
  napi_value function;
  napi_create_function(env, "sendExtents", NAPI_AUTO_LENGTH, send_extents, NULL, &function);
  napi_set_named_property(env, exports, "sendExtents", function);
}
