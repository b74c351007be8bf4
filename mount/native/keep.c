/*
 * The system calls behind mount/kept/. mount/native/index.ts describes each function. They return a negated errno if
 * they fail, and only throw for invalid arguments.
 */
#include "keep.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

/* SCM_MAX_FD of net/scm.h, MFD_CLOEXEC of linux/memfd.h, and FUSE_DEV_IOC_CLONE of linux/fuse.h */
#define MAX_FDS 253
#define CLOSE_ON_EXEC 1
#define CLONE_FUSE _IOR(229, 0, uint32_t)

typedef union { struct cmsghdr header; char bytes[CMSG_SPACE(MAX_FDS * sizeof(int))]; } control;

/* Gets four arguments, of which the first `count` must be numbers. Throws and returns false otherwise. */
static bool arguments(napi_env env, napi_callback_info info, napi_value *values, size_t count, int64_t *numbers) {
  size_t given = 4;
  napi_get_cb_info(env, info, &given, values, NULL, NULL);
  for (size_t i = 0; i < count; i++) {
    if (napi_get_value_int64(env, values[i], &numbers[i]) == napi_ok) continue;
    fail(env, "expected numeric arguments");
    return false;
  }
  return true;
}

/* Closes `fd`, and returns the error of the call before. */
static napi_value failed_with(napi_env env, int fd) {
  const int error = errno;
  if (fd >= 0) close(fd);
  return number(env, -error);
}

static napi_value packet_pair(napi_env env, napi_callback_info info) {
  int fds[2];
  napi_value pair;
  if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) < 0) return number(env, -errno);
  napi_create_array_with_length(env, 2, &pair);
  for (uint32_t i = 0; i < 2; i++) napi_set_element(env, pair, i, number(env, fds[i]));
  return pair;
}

static napi_value datagram_socket(napi_env env, napi_callback_info info) {
  napi_value values[4];
  size_t length;
  struct sockaddr_un address = { .sun_family = AF_UNIX };
  arguments(env, info, values, 0, NULL);
  const uint8_t *path = bytes(env, values[0], &length);
  if (length == 0 || length > sizeof address.sun_path) return number(env, -EINVAL);
  memcpy(address.sun_path, path, length);
  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  const socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + length);
  return fd < 0 || connect(fd, (struct sockaddr *)&address, size) < 0 ? failed_with(env, fd) : number(env, fd);
}

static napi_value send_fds(napi_env env, napi_callback_info info) {
  napi_value values[4], element;
  int64_t fd;
  uint32_t count;
  struct iovec io;
  control rights = { 0 };
  if (!arguments(env, info, values, 1, &fd)) return NULL;
  if (napi_get_array_length(env, values[2], &count) != napi_ok) return fail(env, "sendFds: invalid arguments");
  if (count > MAX_FDS) return number(env, -ETOOMANYREFS);
  io.iov_base = bytes(env, values[1], &io.iov_len);
  rights.header = (struct cmsghdr){ .cmsg_len = CMSG_LEN(count * sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS };
  for (uint32_t i = 0; i < count; i++) {
    int32_t one = -1;
    napi_get_element(env, values[2], i, &element);
    napi_get_value_int32(env, element, &one);
    memcpy(rights.bytes + CMSG_LEN(i * sizeof one), &one, sizeof one);
  }
  struct msghdr message = { .msg_iov = &io, .msg_iovlen = 1 };
  if (count > 0) {
    message.msg_control = &rights;
    message.msg_controllen = CMSG_SPACE(count * sizeof(int));
  }
  return number(env, sendmsg((int)fd, &message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 ? -errno : 0);
}

/* Returns the length of the message that is left. Receiving without room for descriptors closes them. */
static ssize_t keep_last(int fd) {
  for (;;) {
    int queued;
    const ssize_t length = recv(fd, NULL, 0, MSG_PEEK | MSG_TRUNC | MSG_DONTWAIT);
    if (length < 0 || ioctl(fd, FIONREAD, &queued) < 0) return -1;
    if (queued <= length) return length;
    if (recv(fd, NULL, 0, MSG_DONTWAIT) < 0) return -1;
  }
}

static napi_value drop_older(napi_env env, napi_callback_info info) {
  napi_value values[4];
  int64_t fd;
  return arguments(env, info, values, 1, &fd) ? number(env, keep_last((int)fd) < 0 ? -errno : 0) : NULL;
}

static napi_value peek_fds(napi_env env, napi_callback_info info) {
  napi_value values[4], result, data, fds;
  int64_t fd;
  control rights;
  if (!arguments(env, info, values, 1, &fd)) return NULL;
  const ssize_t length = keep_last((int)fd);
  if (length <= 0) return number(env, length < 0 ? -errno : -ENOMSG);
  struct iovec io = { NULL, (size_t)length };
  if (napi_create_buffer(env, io.iov_len, &io.iov_base, &data) != napi_ok) return number(env, -ENOMEM);
  struct msghdr message = { .msg_iov = &io, .msg_iovlen = 1, .msg_control = &rights, .msg_controllen = sizeof rights };
  if (recvmsg((int)fd, &message, MSG_PEEK | MSG_DONTWAIT | MSG_CMSG_CLOEXEC) < 0) return number(env, -errno);
  const struct cmsghdr *header = CMSG_FIRSTHDR(&message);
  const size_t count = header != NULL && header->cmsg_type == SCM_RIGHTS ? (header->cmsg_len - CMSG_LEN(0)) / sizeof(int) : 0;
  napi_create_array(env, &fds);
  for (uint32_t i = 0; i < count; i++) {
    int one;
    memcpy(&one, rights.bytes + CMSG_LEN(i * sizeof one), sizeof one);
    if (message.msg_flags & MSG_CTRUNC) close(one);
    else napi_set_element(env, fds, i, number(env, one));
  }
  if (message.msg_flags & MSG_CTRUNC) return number(env, -EMFILE);
  napi_create_object(env, &result);
  napi_set_named_property(env, result, "data", data);
  napi_set_named_property(env, result, "fds", fds);
  return result;
}

static napi_value clone_fuse(napi_env env, napi_callback_info info) {
  napi_value values[4];
  int64_t given;
  if (!arguments(env, info, values, 1, &given)) return NULL;
  uint32_t original = (uint32_t)given;
  const int fd = open("/dev/fuse", O_RDWR | O_CLOEXEC);
  return fd < 0 || ioctl(fd, CLONE_FUSE, &original) < 0 ? failed_with(env, fd) : number(env, fd);
}

static napi_value is_connected(napi_env env, napi_callback_info info) {
  napi_value values[4], result;
  int64_t fd;
  if (!arguments(env, info, values, 1, &fd)) return NULL;
  struct pollfd asked = { .fd = (int)fd, .events = POLLOUT };
  napi_get_boolean(env, poll(&asked, 1, 0) == 1 && asked.revents == POLLOUT, &result);
  return result;
}

static napi_value memory_file(napi_env env, napi_callback_info info) {
  napi_value values[4];
  int64_t length;
  if (!arguments(env, info, values, 1, &length)) return NULL;
  const int fd = (int)syscall(SYS_memfd_create, "dfs-mount", CLOSE_ON_EXEC);
  return fd < 0 || ftruncate(fd, (off_t)length) < 0 ? failed_with(env, fd) : number(env, fd);
}

static void unmap(napi_env env, void *at, void *length) { munmap(at, (size_t)length); }

static napi_value map_shared(napi_env env, napi_callback_info info) {
  napi_value values[4], result;
  int64_t given[3];
  if (!arguments(env, info, values, 3, given)) return NULL;
  const size_t length = (size_t)given[2];
  void *at = mmap(NULL, length, PROT_READ | PROT_WRITE, MAP_SHARED, (int)given[0], (off_t)given[1]);
  if (at == MAP_FAILED) return number(env, -errno);
  if (napi_create_external_arraybuffer(env, at, length, unmap, (void *)length, &result) == napi_ok) return result;
  munmap(at, length);
  return number(env, -ENOMEM);
}

void keep_init(napi_env env, napi_value exports) {
  const struct { const char *name; napi_callback function; } functions[] = {
    { "packetPair", packet_pair }, { "datagramSocket", datagram_socket }, { "sendFds", send_fds },
    { "dropOlder", drop_older }, { "peekFds", peek_fds }, { "cloneFuse", clone_fuse }, { "isConnected", is_connected },
    { "memoryFile", memory_file }, { "mapShared", map_shared },
  };
  for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
    napi_value function;
    napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function, NULL, &function);
    napi_set_named_property(env, exports, functions[i].name, function);
  }
}
