/*
 * A FUSE session on the event loop. It reads requests from /dev/fuse, passes each to JavaScript, and writes the
 * replies.
 *
 * Measurements (see docs) show that the main cost of a small operation is waking a sleeping thread, not JavaScript. So
 * after a request the session stays *hot* for a few tens of microseconds: an idle handle keeps the loop from sleeping,
 * and a check handle polls the fd on every turn of the loop. Timers, thread pool completions and sockets run in
 * between, so an asynchronous operation is answered promptly even under load. spin.c decides how long the session stays
 * hot. An idle mount sleeps.
 *
 * A call into JavaScript costs several times as much as a call out of it. So JavaScript is called once for a run of
 * requests, and fetches each further one with `next`. The run ends at a request that has to wait, so that promises can
 * settle.
 *
 * Memory: there is one request area and one reply area, both ArrayBuffers created by JavaScript. A request is decoded,
 * and its operation called, before the next one is read.
 */
#include "session.h"
#include "large-reads.h"
#include "notify.h"
#include "seal.h"
#include "small-reads.h"
#include "spin.h"
#include "warm.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>
#include <uv.h>

/* How long the loop may be kept from its other work while requests keep coming. */
#define BUSY_NS 500000ull
/* The same limit while the fd is empty, when a turn of the loop delays no request. */
#define EMPTY_NS 4000ull
/* The same limit after a reply. A program with more to do sends its next request within this time. */
#define NEXT_NS 25000ull
/* Offset of a WRITE's data: fuse_in_header (40) + fuse_write_in (40). */
#define WRITE_HEADER 80
#define PAGE 4096
/* FUSE_READ; its opcode is at 4, the caller's thread at 32, the size at 56 (fuse_in_header, fuse_read_in). */
#define READ 15
/* As in mount/operations.ts. */
#define READ_IN_ADDON -2
/* Requests that get no answer. */
#define FORGET 2
#define INTERRUPT 36
#define BATCH_FORGET 42
#define KINDS 64
#define IOV_LIMIT 1024

typedef struct session {
  napi_env env;
  napi_async_context context;
  napi_ref request_ref, reply_ref, on_request, on_end, receiver;
  uv_poll_t poll;
  uv_idle_t idle;
  uv_check_t check;
  int open_handles;
  int fd;
  int notify_fd;                    /* the descriptor for notifications; not owned unless it is `fd` */
  bool hot, ended, paused;
  bool answered;                    /* something was sent since the last request was taken */
  bool waits[KINDS];                /* by opcode: the last such request was answered later */
  /* The current request. Its header is copied first, because JavaScript may overwrite the area. */
  struct { int length; uint32_t opcode, thread; size_t bytes; uint64_t pause_ns; } current;
  uint64_t turn_end_ns, look_end_ns; /* when to yield to the loop: at the latest, and if the fd is empty */
  int read_error;                   /* the errno that ended reading from the fd, or 0 */
  uint8_t *request, *reply;
  size_t request_size, reply_size;
  uint64_t finished_ns;             /* when the last request was answered or deferred */
  uint64_t last_ns;                 /* the same, or the session's last wake-up if that is later */
  uint64_t spin_ns;                 /* how long the session stays hot after last_ns */
  spin spin;
  notifier *notifier;
  uint32_t connection;              /* see notifier_open */
  warmer *warmer;                   /* NULL if disabled or of no use */
  small_reads *small_reads;         /* NULL: JavaScript answers all reads */
  large_reads *large_reads;
} session;

static void end(session *s, int error);

static void cool(session *s) {
  if (!s->hot) return;
  s->hot = false;
  uv_idle_stop(&s->idle);
  uv_check_stop(&s->check);
}

/* Calls onRequest or onEnd. */
static void call(session *s, napi_ref function, int argument) {
  napi_env env = s->env;
  napi_handle_scope scope;
  napi_value receiver, callee, arg, result;
  if (napi_open_handle_scope(env, &scope) != napi_ok) return;
  napi_get_reference_value(env, s->receiver, &receiver);
  napi_get_reference_value(env, function, &callee);
  napi_create_int32(env, argument, &arg);
  /* runs microtasks and process.nextTick after the call */
  napi_status status = napi_make_callback(env, s->context, receiver, callee, 1, &arg, &result);
  if (status != napi_ok) {
    bool pending = false;
    napi_is_exception_pending(env, &pending);
    if (pending && napi_get_and_clear_last_exception(env, &result) == napi_ok) napi_fatal_exception(env, result);
  }
  napi_close_handle_scope(env, scope);
}

/* The 32-bit word at `offset` of the request. */
static uint32_t word(const session *s, size_t offset) {
  uint32_t value;
  memcpy(&value, s->request + offset, sizeof value);
  return value;
}

/* Tries to handle the request without JavaScript. Returns whether it did. */
static bool answers(session *s) {
  if (word(s, 4) != READ || s->small_reads == NULL) return false;
  if (small_reads_read(s->small_reads, s->fd, s->request)) return s->answered = true;
  return s->large_reads != NULL && small_reads_hand_over(s->small_reads, s->large_reads, s->request);
}

/* Starts handling the request of `length` bytes that is in the request area. */
static void begin(session *s, int length) {
  const uint32_t opcode = word(s, 4);
  s->current.length = length;
  s->current.opcode = opcode;
  s->current.thread = word(s, 32);
  s->current.pause_ns = uv_hrtime() - s->finished_ns;
  s->current.bytes = opcode == READ ? word(s, 56) : (size_t)length;
  s->answered = opcode == FORGET || opcode == BATCH_FORGET || opcode == INTERRUPT;
  /* The thread that will produce the reply wakes up during the call, and needs a CPU then. */
  if (s->warmer != NULL && opcode < KINDS && s->waits[opcode]) warmer_yield(s->warmer);
}

/* Call this when the current request has been answered or deferred. */
static void finish(session *s) {
  const uint64_t now = uv_hrtime();
  const bool waits = !s->answered;
  if (s->current.opcode < KINDS) s->waits[s->current.opcode] = waits;
  if (s->warmer != NULL && waits) warmer_yield(s->warmer);
  else if (s->warmer != NULL) warmer_request(s->warmer, s->current.thread, s->current.bytes, now - s->last_ns, now);
  s->current.length = 0;
  s->finished_ns = s->last_ns = now;
  s->look_end_ns = waits ? now : now + NEXT_NS;
  /* A deferred request gets only the usual spin, because the thread that works on it needs the CPU. */
  s->spin_ns = waits ? s->spin.usual_ns : spin_after(&s->spin, s->current.thread, s->current.pause_ns);
}

/* Called when the fd is empty. Returns whether to poll it again in this turn. */
static bool looks_again(session *s) {
  if (s->warmer != NULL && warmer_is_beside(s->warmer)) {
    cool(s);
    return false;
  }
  const uint64_t now = uv_hrtime();
  if (now - s->last_ns >= s->spin_ns) {
    cool(s);
    return false;
  }
#if defined(__x86_64__)
  __builtin_ia32_pause();
#elif defined(__aarch64__)
  __asm__ volatile("yield");
#endif
  return now < s->look_end_ns;
}

/* Returns the length of the next request that needs JavaScript, or 0 if the turn is over. */
static int take(session *s) {
  while (!s->ended && !s->paused && s->last_ns < s->turn_end_ns) {
    ssize_t n = read(s->fd, s->request, s->request_size);
    if (n > 0) {
      begin(s, (int)n);
      if (!answers(s)) return (int)n;
      finish(s);
      continue;
    }
    int error = n < 0 ? errno : ENODEV;
    if (error == EINTR || error == ENOENT) continue; /* ENOENT: aborted before it was read */
    if (error != EAGAIN) s->read_error = error;
    if (error != EAGAIN || !looks_again(s)) s->turn_end_ns = 0;
  }
  return 0;
}

static int reply_and_take(session *s, int length) {
  if (s->ended) return 0;
  if (length == READ_IN_ADDON && !answers(s)) return s->current.length;
  if (length > 0 && (size_t)length <= s->reply_size) {
    s->answered = true;
    /* ENOENT: the request was aborted. JavaScript then undoes the effects of the reply. */
    if (write(s->fd, s->reply, (size_t)length) < 0) return -errno;
  }
  if (!s->answered) return 0;
  finish(s);
  return take(s);
}

/* Passes the current request to JavaScript, which also fetches the ones that follow. */
static void ask(session *s) {
  call(s, s->on_request, s->current.length);
  /* Finish only now, because a promise may have answered the last request at the end of the call. */
  if (!s->ended && s->current.length > 0) finish(s);
}

static void ask_again(void *owner, const uint8_t *request, size_t length) {
  session *s = owner;
  if (s->ended) return;
  memcpy(s->request, request, length);
  s->turn_end_ns = 0;
  begin(s, (int)length);
  ask(s);
}

/* Runs one turn: handles requests until there are none, or other work needs the loop. */
static void turn(session *s) {
  const uint64_t now = uv_hrtime();
  s->turn_end_ns = now + BUSY_NS;
  s->look_end_ns = now + EMPTY_NS;
  while (take(s) > 0) ask(s);
  if (s->read_error != 0) end(s, s->read_error);
}

static void on_check(uv_check_t *check) { turn(check->data); }
static void on_idle(uv_idle_t *idle) { (void)idle; }

static void on_poll(uv_poll_t *poll, int status, int events) {
  session *s = poll->data;
  (void)events;
  (void)status;
  if (s->ended || s->hot) return;
  s->hot = true;
  s->last_ns = uv_hrtime();
  uv_idle_start(&s->idle, on_idle);
  uv_check_start(&s->check, on_check); /* runs later in this same turn of the loop */
}

static void cleanup(void *data);

/* The struct itself is not freed, because JavaScript may still call the session's functions. They see fd < 0. */
static void on_closed(uv_handle_t *handle) {
  session *s = handle->data;
  if (--s->open_handles > 0) return;
  napi_remove_env_cleanup_hook(s->env, cleanup, s);
  napi_async_destroy(s->env, s->context);
  napi_ref refs[] = { s->request_ref, s->reply_ref, s->on_request, s->on_end, s->receiver };
  for (size_t i = 0; i < sizeof refs / sizeof *refs; i++) napi_delete_reference(s->env, refs[i]);
  s->request = s->reply = NULL;
}

static void shut(session *s) {
  if (s->fd < 0) return;
  s->ended = true;
  cool(s);
  uv_close((uv_handle_t *)&s->poll, on_closed);
  uv_close((uv_handle_t *)&s->idle, on_closed);
  uv_close((uv_handle_t *)&s->check, on_closed);
  close(s->fd); /* on the last close, the kernel aborts pending requests */
  s->fd = -1;
}

static void end(session *s, int error) {
  if (s->ended) return;
  s->ended = true;
  cool(s);
  uv_poll_stop(&s->poll);
  call(s, s->on_end, error);
}

static session *session_of(napi_env env, napi_callback_info info, size_t *argc, napi_value *argv) {
  void *data = NULL;
  napi_get_cb_info(env, info, argc, argv, NULL, &data);
  return data;
}

/* next(length): see NativeSession in index.ts. */
static napi_value next_request(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value argv[1], result;
  session *s = session_of(env, info, &argc, argv);
  int32_t length = 0;
  napi_get_value_int32(env, argv[0], &length);
  napi_create_int32(env, reply_and_take(s, length), &result);
  return result;
}

/* send(length): writes the first `length` bytes of the reply area. Returns 0 or an errno. */
static napi_value send_reply(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value argv[1];
  session *s = session_of(env, info, &argc, argv);
  int32_t length = 0;
  napi_get_value_int32(env, argv[0], &length);
  if (s->fd < 0) return number(env, ENODEV);
  if (length < 16 || (size_t)length > s->reply_size) return number(env, EINVAL);
  s->answered = true;
  return number(env, write(s->fd, s->reply, (size_t)length) < 0 ? errno : 0);
}

static bool view(napi_env env, napi_value value, struct iovec *io) {
  void *data;
  size_t length;
  if (napi_get_typedarray_info(env, value, NULL, &length, &data, NULL, NULL) != napi_ok) return false;
  io->iov_base = data;
  io->iov_len = length;
  return true;
}

/*
 * sendData(length, data): writes the first `length` bytes of the reply area and then `data`, a Uint8Array or an array
 * of at most 1,000 of them. Returns 0 or an errno.
 */
static napi_value send_data(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value argv[2];
  session *s = session_of(env, info, &argc, argv);
  struct iovec io[IOV_LIMIT];
  int32_t length = 0;
  uint32_t count = 0;
  napi_get_value_int32(env, argv[0], &length);
  if (s->fd < 0) return number(env, ENODEV);
  if (length < 0 || (size_t)length > s->reply_size) return number(env, EINVAL);
  s->answered = true;
  int used = 0;
  if (length > 0) {
    io[0].iov_base = s->reply;
    io[0].iov_len = (size_t)length;
    used = 1;
  }
  if (view(env, argv[1], &io[used])) {
    used++;
  } else {
    if (napi_get_array_length(env, argv[1], &count) != napi_ok || count > IOV_LIMIT - 1) return number(env, EINVAL);
    for (uint32_t i = 0; i < count; i++) {
      napi_value element;
      napi_get_element(env, argv[1], i, &element);
      if (!view(env, element, &io[used])) return number(env, EINVAL);
      used++;
    }
  }
  return number(env, writev(s->fd, io, used) < 0 ? errno : 0);
}

/* notify(key, message): see notify.c. Returns the number of bytes now queued, or -1 if the queue is full. */
static napi_value notify(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value argv[2];
  session *s = session_of(env, info, &argc, argv);
  uint32_t key = 0;
  struct iovec io;
  napi_get_value_uint32(env, argv[0], &key);
  if (s->fd < 0 || !view(env, argv[1], &io)) return number(env, 0);
  if (s->notifier == NULL) s->notifier = notifier_open(s->notify_fd, s->connection);
  if (s->notifier == NULL) return number(env, -1);
  return number(env, (double)notifier_push(s->notifier, key, io.iov_base, io.iov_len));
}

/* name(connection, fd): see NativeSession in index.ts. Call it before the first notification. */
static napi_value name_connection(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value argv[2];
  session *s = session_of(env, info, &argc, argv);
  napi_get_value_uint32(env, argv[0], &s->connection);
  napi_get_value_int32(env, argv[1], &s->notify_fd);
  return NULL;
}

/* pause(isPaused): stops or resumes reading requests. Returns whether the addon's threads owe no reply. */
static napi_value pause_reading(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value argv[1], result;
  session *s = session_of(env, info, &argc, argv);
  napi_get_value_bool(env, argv[0], &s->paused);
  if (!s->ended && s->paused) {
    cool(s);
    uv_poll_stop(&s->poll);
  } else if (!s->ended) uv_poll_start(&s->poll, UV_READABLE, on_poll);
  napi_get_boolean(env, s->large_reads == NULL || large_reads_idle(s->large_reads), &result);
  return result;
}

static napi_value notify_pending(napi_env env, napi_callback_info info) {
  size_t argc = 0;
  session *s = session_of(env, info, &argc, NULL);
  return number(env, s->notifier == NULL ? 0 : (double)notifier_pending(s->notifier));
}

/* readsWith(key, ad): lets the addon answer reads. The arguments are as for opener_new. Returns false if it cannot. */
static napi_value reads_with(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value argv[2], result;
  session *s = session_of(env, info, &argc, argv);
  struct iovec key, ad;
  if (s->fd >= 0 && s->small_reads == NULL && view(env, argv[0], &key) && view(env, argv[1], &ad)) {
    opener *o = opener_new(key.iov_base, key.iov_len, ad.iov_base, ad.iov_len);
    if (o != NULL && (s->small_reads = small_reads_open(o, s->warmer != NULL)) == NULL) opener_free(o);
    uv_loop_t *loop;
    if (s->small_reads != NULL && napi_get_uv_event_loop(env, &loop) == napi_ok) s->large_reads = large_reads_open(loop, s->fd, o, ask_again, s);
  }
  napi_get_boolean(env, s->small_reads != NULL, &result);
  return result;
}

/* range(node, range, extents) */
static napi_value give_range(napi_env env, napi_callback_info info) {
  size_t argc = 3;
  napi_value argv[3];
  session *s = session_of(env, info, &argc, argv);
  double node = 0;
  uint32_t range = 0;
  struct iovec extents;
  napi_get_value_double(env, argv[0], &node);
  napi_get_value_uint32(env, argv[1], &range);
  if (s->small_reads != NULL && view(env, argv[2], &extents)) small_reads_give(s->small_reads, (uint64_t)node, range, extents.iov_base, extents.iov_len);
  return NULL;
}

/* segment(number, path): registers the segment file to which extents refer by `number`. */
static napi_value give_segment(napi_env env, napi_callback_info info) {
  size_t argc = 2, length = 0;
  napi_value argv[2];
  session *s = session_of(env, info, &argc, argv);
  uint32_t number = 0;
  char path[4096];
  if (s->small_reads != NULL && napi_get_value_uint32(env, argv[0], &number) == napi_ok
    && napi_get_value_string_utf8(env, argv[1], path, sizeof path, &length) == napi_ok) small_reads_segment(s->small_reads, number, path);
  return NULL;
}

/* changes(node): leaves reads of this file to JavaScript from now on. Without an argument, applies to all files. */
static napi_value take_back(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value argv[1];
  session *s = session_of(env, info, &argc, argv);
  double node = 0;
  if (s->small_reads == NULL) return NULL;
  if (argc == 0) small_reads_clear(s->small_reads);
  else if (napi_get_value_double(env, argv[0], &node) == napi_ok) small_reads_drop(s->small_reads, (uint64_t)node);
  return NULL;
}

/* Releases the session's resources, except for the fd and the JavaScript references. */
static void let_go(session *s) {
  if (s->notifier != NULL) notifier_stop(s->notifier);
  s->notifier = NULL;
  if (s->warmer != NULL) warmer_close(s->warmer);
  s->warmer = NULL;
  if (s->large_reads != NULL) large_reads_close(s->large_reads);
  s->large_reads = NULL;
  if (s->small_reads != NULL) small_reads_close(s->small_reads);
  s->small_reads = NULL;
}

static napi_value stop(napi_env env, napi_callback_info info) {
  size_t argc = 0;
  session *s = session_of(env, info, &argc, NULL);
  let_go(s);
  shut(s);
  return NULL;
}

/*
 * Called if the environment is torn down while the session runs. Only notifies the kernel, and must not touch
 * JavaScript.
 */
static void cleanup(void *data) {
  session *s = data;
  let_go(s);
  if (s->fd >= 0) close(s->fd);
  s->fd = -1;
  s->ended = true;
}

static bool area(napi_env env, napi_value value, size_t least, napi_ref *ref, uint8_t **base, size_t *size) {
  void *data;
  if (napi_get_arraybuffer_info(env, value, &data, size) != napi_ok || *size < least) return false;
  *base = data;
  return napi_create_reference(env, value, 1, ref) == napi_ok;
}

/*
 * start(fd, request, reply, spinUs, onRequest, onEnd): takes ownership of the fd. Returns a NativeSession (index.ts),
 * whose `offset` is where requests begin in the request area, so that the data of a WRITE is page aligned.
 */
static napi_value session_start(napi_env env, napi_callback_info info) {
  size_t argc = 6;
  napi_value argv[6], result, value, name;
  int32_t fd, spin_us;
  uv_loop_t *loop;
  session *s = calloc(1, sizeof *s);
  if (s == NULL) return fail(env, "out of memory");
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  if (argc != 6 || napi_get_value_int32(env, argv[0], &fd) != napi_ok ||
      !area(env, argv[1], 4 * PAGE, &s->request_ref, &s->request, &s->request_size) ||
      !area(env, argv[2], 4 * PAGE, &s->reply_ref, &s->reply, &s->reply_size) ||
      napi_get_value_int32(env, argv[3], &spin_us) != napi_ok ||
      napi_create_reference(env, argv[4], 1, &s->on_request) != napi_ok ||
      napi_create_reference(env, argv[5], 1, &s->on_end) != napi_ok ||
      napi_get_uv_event_loop(env, &loop) != napi_ok) {
    free(s);
    return fail(env, "invalid arguments; expected start(fd, request, reply, spinUs, onRequest, onEnd)");
  }
  s->env = env;
  s->fd = s->notify_fd = fd;
  s->spin.usual_ns = s->spin_ns = (uint64_t)spin_us * 1000;
  if (spin_us > 0) s->warmer = warmer_open();
  size_t offset = (PAGE - ((uintptr_t)s->request + WRITE_HEADER) % PAGE) % PAGE;
  s->request += offset;
  s->request_size -= offset;
  napi_create_string_utf8(env, "dfs.fuse", NAPI_AUTO_LENGTH, &name);
  napi_create_object(env, &result);
  napi_create_reference(env, result, 1, &s->receiver);
  napi_async_init(env, result, name, &s->context);

  fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
  int error = uv_poll_init(loop, &s->poll, fd);
  if (error != 0) return fail(env, uv_strerror(error));
  uv_idle_init(loop, &s->idle);
  uv_check_init(loop, &s->check);
  s->poll.data = s->idle.data = s->check.data = s;
  s->open_handles = 3;
  uv_unref((uv_handle_t *)&s->idle);
  uv_unref((uv_handle_t *)&s->check);
  uv_poll_start(&s->poll, UV_READABLE, on_poll);
  napi_add_env_cleanup_hook(env, cleanup, s);

  napi_create_uint32(env, (uint32_t)offset, &value);
  napi_set_named_property(env, result, "offset", value);
  const struct { const char *name; napi_callback function; } methods[] = {
    { "send", send_reply }, { "sendData", send_data }, { "notify", notify }, { "pending", notify_pending },
    { "name", name_connection }, { "readsWith", reads_with }, { "range", give_range }, { "segment", give_segment }, { "changes", take_back },
    { "next", next_request }, { "pause", pause_reading }, { "stop", stop },
  };
  for (size_t i = 0; i < sizeof methods / sizeof *methods; i++) {
    napi_create_function(env, methods[i].name, NAPI_AUTO_LENGTH, methods[i].function, s, &value);
    napi_set_named_property(env, result, methods[i].name, value);
  }
  return result;
}

void session_init(napi_env env, napi_value exports) {
  napi_value function;
  napi_create_function(env, "start", NAPI_AUTO_LENGTH, session_start, NULL, &function);
  napi_set_named_property(env, exports, "start", function);
}
