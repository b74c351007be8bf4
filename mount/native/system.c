/*
 * System calls for which node has no binding. Each function returns its result (0, a count or a descriptor) or the
 * negated errno, and only throws for invalid arguments.
 */
#include "system.h"
#include "page-sum.h"

#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/xattr.h>
#include <unistd.h>

static napi_value outcome(napi_env env, long result) { return number(env, result < 0 ? -errno : (double)result); }

/* Reads `count` numeric arguments. Throws and returns false if there are fewer. */
static bool numbers(napi_env env, napi_callback_info info, size_t count, double *out) {
  napi_value argv[4];
  size_t argc = 4;
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  for (size_t i = 0; i < count; i++) {
    if (i >= argc || napi_get_value_double(env, argv[i], &out[i]) != napi_ok) {
      fail(env, "expected numeric arguments");
      return false;
    }
  }
  return true;
}

static napi_value close_fd(napi_env env, napi_callback_info info) {
  double a[1];
  return numbers(env, info, 1, a) ? outcome(env, close((int)a[0])) : NULL;
}

static napi_value fallocate_fd(napi_env env, napi_callback_info info) {
  double a[4];
  return numbers(env, info, 4, a) ? outcome(env, fallocate((int)a[0], (int)a[1], (off_t)a[2], (off_t)a[3])) : NULL;
}

/* willNeed(fd, offset, length): starts to read these bytes into the page cache. */
static napi_value will_need(napi_env env, napi_callback_info info) {
  double a[3];
  return numbers(env, info, 3, a) ? number(env, -posix_fadvise((int)a[0], (off_t)a[1], (off_t)a[2], POSIX_FADV_WILLNEED)) : NULL;
}

#define HUGE_PAGE_BYTES ((uintptr_t)2 << 20)

/* Gets the address range of the only argument, a typed array. */
static bool bytes_of(napi_env env, napi_callback_info info, uintptr_t *from, uintptr_t *to) {
  napi_value argv[1];
  size_t argc = 1, length = 0;
  void *data = NULL;
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  if (argc != 1 || napi_get_typedarray_info(env, argv[0], NULL, &length, &data, NULL, NULL) != napi_ok) return false;
  *from = (uintptr_t)data;
  *to = *from + length;
  return true;
}

/*
 * useHugePages(bytes): requests huge pages, and returns the offset of the first one in `bytes`, or -1. Direct I/O needs
 * a descriptor for each page, which is slow on a virtual disk: reading 1 MiB into huge pages was 4 times as fast.
 */
static napi_value use_huge_pages(napi_env env, napi_callback_info info) {
  uintptr_t data, end;
  if (!bytes_of(env, info, &data, &end)) return fail(env, "useHugePages: invalid arguments");
  uintptr_t from = (data + HUGE_PAGE_BYTES - 1) & ~(HUGE_PAGE_BYTES - 1), to = end & ~(HUGE_PAGE_BYTES - 1);
  return to > from && madvise((void *)from, to - from, MADV_HUGEPAGE) == 0 ? number(env, (double)(from - data)) : number(env, -1);
}

/* discard(bytes): returns the whole pages in `bytes` (private memory) to the system. They then read as zeros. */
static napi_value discard(napi_env env, napi_callback_info info) {
  uintptr_t data, end, page = (uintptr_t)sysconf(_SC_PAGESIZE);
  if (!bytes_of(env, info, &data, &end)) return fail(env, "discard: invalid arguments");
  uintptr_t from = (data + page - 1) & ~(page - 1), to = end & ~(page - 1);
  return outcome(env, to > from ? madvise((void *)from, to - from, MADV_DONTNEED) : 0);
}

/* detach(bytes): frees the memory of a typed array immediately. All views of it become empty. */
static napi_value detach(napi_env env, napi_callback_info info) {
  napi_value argv[1], buffer;
  size_t argc = 1;
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  if (argc != 1 || napi_get_typedarray_info(env, argv[0], NULL, NULL, NULL, &buffer, NULL) != napi_ok) return fail(env, "detach: invalid arguments");
  napi_detach_arraybuffer(env, buffer);
  return NULL;
}

/* Takes an exclusive lock without waiting. It ends with the last descriptor, so a killed process leaves no lock. */
static napi_value lock_fd(napi_env env, napi_callback_info info) {
  double a[1];
  return numbers(env, info, 1, a) ? outcome(env, flock((int)a[0], LOCK_EX | LOCK_NB)) : NULL;
}

/* socketPair(): two connected descriptors, [ours, the child's]; for fusermount3. */
static napi_value socket_pair(napi_env env, napi_callback_info info) {
  (void)info;
  int fds[2];
  napi_value pair;
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) < 0) return number(env, -errno);
  napi_create_array_with_length(env, 2, &pair);
  napi_set_element(env, pair, 0, number(env, fds[0]));
  napi_set_element(env, pair, 1, number(env, fds[1]));
  return pair;
}

/* receiveFd(socket): the descriptor sent over it (SCM_RIGHTS), without waiting. */
static napi_value receive_fd(napi_env env, napi_callback_info info) {
  double a[1];
  if (!numbers(env, info, 1, a)) return NULL;
  char byte;
  union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof(int))]; } control;
  struct iovec io = { &byte, 1 };
  struct msghdr message = { .msg_iov = &io, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control };
  ssize_t n = recvmsg((int)a[0], &message, MSG_CMSG_CLOEXEC | MSG_DONTWAIT);
  if (n < 0) return number(env, -errno);
  struct cmsghdr *header = CMSG_FIRSTHDR(&message);
  if (n == 0 || header == NULL || header->cmsg_type != SCM_RIGHTS) return number(env, -ENOMSG);
  int fd;
  memcpy(&fd, CMSG_DATA(header), sizeof fd);
  return number(env, fd);
}

/* mount and umount run in the thread pool, because resolving the path may send requests to one of our own mounts. */
typedef struct work {
  napi_async_work handle;
  napi_deferred deferred;
  char *source, *target, *type, *data;
  unsigned long flags;
  bool unmount, beneath;
  int result;
} work;

/* From linux/mount.h, which older systems lack or cannot include together with sys/mount.h. */
enum { CLOSE_ON_EXEC = 1, SET_FLAG = 0, SET_STRING = 1, CREATE = 6, FROM_EMPTY_PATH = 4, BENEATH = 0x200, NO_ATIME = 0x10 };

/* Like mount(2), but inserts the file system beneath the topmost mount at the target. Requires Linux 6.5. */
static int mount_beneath(work *w) {
#ifdef SYS_move_mount
  int context = (int)syscall(SYS_fsopen, w->type, CLOSE_ON_EXEC), detached = -1;
  if (context < 0) return -1;
  long result = syscall(SYS_fsconfig, context, SET_STRING, "source", w->source, 0);
  if (result == 0 && (w->flags & MS_RDONLY)) result = syscall(SYS_fsconfig, context, SET_FLAG, "ro", NULL, 0);
  for (char *rest = w->data, *value; result == 0 && (value = strsep(&rest, ",")) != NULL;) {
    char *key = strsep(&value, "=");
    result = syscall(SYS_fsconfig, context, value ? SET_STRING : SET_FLAG, key, value, 0);
  }
  if (result == 0) result = syscall(SYS_fsconfig, context, CREATE, NULL, NULL, 0);
  /* These four flags have the same values as their MOUNT_ATTR_ counterparts. */
  unsigned long attributes = w->flags & (MS_RDONLY | MS_NOSUID | MS_NODEV | MS_NOEXEC);
  if (w->flags & MS_NOATIME) attributes |= NO_ATIME;
  if (result == 0) result = detached = (int)syscall(SYS_fsmount, context, CLOSE_ON_EXEC, attributes);
  if (result >= 0) result = syscall(SYS_move_mount, detached, "", AT_FDCWD, w->target, FROM_EMPTY_PATH | BENEATH);
  int error = errno;
  if (detached >= 0) close(detached);
  close(context);
  errno = error;
  return (int)result;
#else
  errno = ENOSYS;
  return -1;
#endif
}

static void execute(napi_env env, void *data) {
  work *w = data;
  (void)env;
  int result = w->unmount ? umount2(w->target, (int)w->flags)
    : w->beneath ? mount_beneath(w) : mount(w->source, w->target, w->type, w->flags, w->data);
  w->result = result < 0 ? -errno : 0;
}

static void complete(napi_env env, napi_status status, void *data) {
  work *w = data;
  if (status != napi_ok) w->result = -ECANCELED;
  napi_resolve_deferred(env, w->deferred, number(env, w->result));
  napi_delete_async_work(env, w->handle);
  free(w->source);
  free(w->target);
  free(w->type);
  free(w->data);
  free(w);
}

static char *text(napi_env env, napi_value value) {
  size_t length;
  if (napi_get_value_string_utf8(env, value, NULL, 0, &length) != napi_ok) return NULL;
  char *result = malloc(length + 1);
  if (result != NULL) napi_get_value_string_utf8(env, value, result, length + 1, &length);
  return result;
}

static napi_value queue(napi_env env, work *w) {
  napi_value promise, name;
  napi_create_promise(env, &w->deferred, &promise);
  napi_create_string_utf8(env, "dfs.mount", NAPI_AUTO_LENGTH, &name);
  napi_create_async_work(env, NULL, name, execute, complete, w, &w->handle);
  napi_queue_async_work(env, w->handle);
  return promise;
}

/* mount(source, target, type, flags, data, isBeneath?): a promise of 0 or a negated errno. */
static napi_value mount_call(napi_env env, napi_callback_info info) {
  napi_value argv[6];
  size_t argc = 6;
  double flags = 0;
  work *w = calloc(1, sizeof *w);
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  if (w == NULL || argc < 5) {
    free(w);
    return fail(env, "invalid arguments; expected mount(source, target, type, flags, data)");
  }
  w->source = text(env, argv[0]);
  w->target = text(env, argv[1]);
  w->type = text(env, argv[2]);
  napi_get_value_double(env, argv[3], &flags);
  w->flags = (unsigned long)flags;
  w->data = text(env, argv[4]);
  if (argc > 5) napi_get_value_bool(env, argv[5], &w->beneath);
  return queue(env, w);
}

/* unmount(target, flags): a promise of 0 or a negated errno. */
static napi_value unmount_call(napi_env env, napi_callback_info info) {
  napi_value argv[2];
  size_t argc = 2;
  double flags = 0;
  work *w = calloc(1, sizeof *w);
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  if (w == NULL || argc < 2) {
    free(w);
    return fail(env, "invalid arguments; expected unmount(target, flags)");
  }
  w->unmount = true;
  w->target = text(env, argv[0]);
  napi_get_value_double(env, argv[1], &flags);
  w->flags = (unsigned long)flags;
  return queue(env, w);
}

/* The maximum length of a list of names or a value: XATTR_LIST_MAX and XATTR_SIZE_MAX of limits.h. */
#define XATTR_BYTES 65536

/* Reads `count` Uint8Array arguments. The first `texts` become C strings, or NULL if they contain a NUL. */
static bool byte_arguments(napi_env env, napi_callback_info info, size_t count, size_t texts, char **text, struct iovec *rest) {
  napi_value argv[3];
  size_t argc = 3;
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  for (size_t i = 0; i < texts; i++) text[i] = NULL;
  for (size_t i = 0; i < count; i++) {
    void *data = NULL;
    size_t length = 0;
    if (i >= argc || napi_get_typedarray_info(env, argv[i], NULL, &length, &data, NULL, NULL) != napi_ok) {
      for (size_t j = 0; j < texts; j++) free(text[j]);
      fail(env, "expected a typed array");
      return false;
    }
    if (i >= texts) {
      rest->iov_base = data;
      rest->iov_len = length;
    } else if (memchr(data, 0, length) == NULL) {
      text[i] = strndup(data, length);
    }
  }
  return true;
}

/* duplicate(fd): another descriptor, closed at exec. */
static napi_value duplicate_fd(napi_env env, napi_callback_info info) {
  double a[1];
  return numbers(env, info, 1, a) ? outcome(env, fcntl((int)a[0], F_DUPFD_CLOEXEC, 3)) : NULL;
}

/* seek(fd, offset, whence): lseek(2). */
static napi_value seek_fd(napi_env env, napi_callback_info info) {
  double a[3];
  return numbers(env, info, 3, a) ? outcome(env, lseek((int)a[0], (off_t)a[1], (int)a[2])) : NULL;
}

/* Converts the result of a call that filled `bytes` to a Buffer or the negated errno. Frees `bytes`. */
static napi_value filled(napi_env env, char *bytes, ssize_t length) {
  napi_value result;
  int error = errno;
  if (length >= 0) napi_create_buffer_copy(env, (size_t)length, bytes, NULL, &result);
  else result = number(env, -error);
  free(bytes);
  return result;
}

/* listXattr(path): the names, each with its NUL; symlinks are followed. */
static napi_value list_xattr(napi_env env, napi_callback_info info) {
  char *text[1];
  if (!byte_arguments(env, info, 1, 1, text, NULL)) return NULL;
  char *bytes = malloc(XATTR_BYTES);
  errno = bytes == NULL ? ENOMEM : EINVAL;
  ssize_t n = bytes == NULL || text[0] == NULL ? -1 : listxattr(text[0], bytes, XATTR_BYTES);
  int error = errno;
  free(text[0]);
  errno = error;
  return filled(env, bytes, n);
}

/* getXattr(path, name): the value; symlinks are followed. */
static napi_value get_xattr(napi_env env, napi_callback_info info) {
  char *text[2];
  if (!byte_arguments(env, info, 2, 2, text, NULL)) return NULL;
  char *bytes = malloc(XATTR_BYTES);
  errno = bytes == NULL ? ENOMEM : EINVAL;
  ssize_t n = bytes == NULL || text[0] == NULL || text[1] == NULL ? -1 : getxattr(text[0], text[1], bytes, XATTR_BYTES);
  int error = errno;
  free(text[0]);
  free(text[1]);
  errno = error;
  return filled(env, bytes, n);
}

/* setXattr(path, name, value): 0 or the negated errno; symlinks are not followed. */
static napi_value set_xattr(napi_env env, napi_callback_info info) {
  char *text[2];
  struct iovec value = { NULL, 0 };
  if (!byte_arguments(env, info, 3, 2, text, &value)) return NULL;
  errno = EINVAL;
  int result = text[0] == NULL || text[1] == NULL ? -1 : lsetxattr(text[0], text[1], value.iov_base, value.iov_len, 0);
  int error = errno;
  free(text[0]);
  free(text[1]);
  errno = error;
  return outcome(env, result);
}

/* trimHeap(): returns the free pages between malloc's blocks to the system. */
static napi_value trim_heap(napi_env env, napi_callback_info info) {
#ifdef __GLIBC__
  malloc_trim(0);
#endif
  return NULL;
}

/* verifyPage(page, number): whether a page of the index is intact, after correcting one flipped bit. */
static napi_value verify_page(napi_env env, napi_callback_info info) {
  size_t count = 2, length;
  napi_value arguments[2], result;
  uint32_t page_number = 0;
  napi_get_cb_info(env, info, &count, arguments, NULL, NULL);
  uint8_t *page = bytes(env, arguments[0], &length);
  if (length != PAGE_BYTES) return fail(env, "verifyPage needs a whole page");
  napi_get_value_uint32(env, arguments[1], &page_number);
  napi_get_boolean(env, page_verify(page, page_number) != PAGE_DAMAGED, &result);
  return result;
}

void system_init(napi_env env, napi_value exports) {
  const struct { const char *name; napi_callback function; } functions[] = {
    { "mount", mount_call }, { "unmount", unmount_call }, { "socketPair", socket_pair },
    { "receiveFd", receive_fd }, { "close", close_fd }, { "fallocate", fallocate_fd }, { "useHugePages", use_huge_pages },
    { "detach", detach }, { "discard", discard }, { "trimHeap", trim_heap }, { "willNeed", will_need },
    { "duplicate", duplicate_fd }, { "lock", lock_fd }, { "seek", seek_fd },
    { "listXattr", list_xattr }, { "getXattr", get_xattr }, { "setXattr", set_xattr }, { "verifyPage", verify_page },
  };
  for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
    napi_value function;
    napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function, NULL, &function);
    napi_set_named_property(env, exports, functions[i].name, function);
  }
}
