/*
 * A thread that makes system calls on a mount of this process, so that the kernel raises inotify events for changes
 * that it did not see. The session recognizes the thread's requests and only pretends to carry them out
 * (mount/kernel/replay-requests.ts).
 *
 * These are real calls, which would do harm anywhere else. Two rules confine them:
 * - Each call opens the mount point again and asks statfs(2) for a secret, which only this mount's session returns, and
 *   only to this thread. That fails if the drive is unmounted or covered, or if the thread is not recognized.
 * - Below the mount point, no symbolic link is followed and no mount is crossed (openat2(2), Linux 5.6).
 *
 * Like the threads of notify.c, this one has its own descriptor table. Otherwise it would keep /dev/fuse open while it
 * waits for a reply from its own killed process. No descriptor stays open between calls, so the mount is not busy.
 */
#include "replay.h"
#include "notify.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

#ifndef SYS_openat2
#define SYS_openat2 437 /* on all architectures */
#endif

/* RESOLVE_NO_XDEV, RESOLVE_NO_SYMLINKS and RESOLVE_BENEATH of linux/openat2.h, which older systems lack. */
#define CONFINED (0x01 | 0x04 | 0x08)
#define STACK_BYTES (256 << 10)

/* As in mount/events/replay.ts. */
enum kind { MKNOD, MKDIR, CREATE, UNLINK, RMDIR, RENAME, WRITE, CLOSE, MODIFY, TOUCH, LOOK, LOOK_TWICE };

/* It is followed by `length` bytes: the mount point, two paths and two names, each with a closing NUL. */
typedef struct command {
  uint64_t secret;
  uint32_t kind, length;
} command;

typedef struct spot {
  char *path, *name;
} spot;

/* Setting the mtime alone raises IN_MODIFY, and setting both times raises IN_ATTRIB (fsnotify_change). */
static const struct timespec MTIME_ALONE[2] = { { .tv_nsec = UTIME_OMIT }, { .tv_nsec = UTIME_NOW } };

static int open_in(int dir, const char *name, int flags) {
  const uint64_t how[3] = { (uint64_t)(flags | O_CLOEXEC | O_NOFOLLOW), flags & O_CREAT ? 0600 : 0, CONFINED };
  return (int)syscall(SYS_openat2, dir, name, how, sizeof how);
}

/* Closes `fd` if it is open, and returns `result` with its errno. */
static int closing(int fd, int result) {
  const int error = errno;
  if (fd >= 0) close(fd);
  errno = error;
  return result;
}

/* Opens a directory one name at a time, because its path may be longer than PATH_MAX. */
static int walk(int root, char *path) {
  int dir = dup(root);
  char *rest;
  for (char *name = strtok_r(path, "/", &rest); name != NULL && dir >= 0; name = strtok_r(NULL, "/", &rest))
    dir = closing(dir, open_in(dir, name, O_PATH | O_DIRECTORY));
  return dir;
}

/*
 * Opens a file for writing, unless it is a program, which could not be started meanwhile (ETXTBSY). The name may lead
 * to another file than the session meant, because the kernel had it cached or it has just been replaced. So the file is
 * found first, and then opened through its descriptor.
 */
static int open_to_write(int dir, const char *name) {
  const int found = open_in(dir, name, O_PATH);
  struct stat file;
  if (found < 0 || fstat(found, &file) != 0) return closing(found, -1);
  if (!S_ISREG(file.st_mode) || file.st_mode & (S_IXUSR | S_IXGRP | S_IXOTH)) {
    errno = ECANCELED;
    return closing(found, -1);
  }
  char path[48];
  snprintf(path, sizeof path, "/proc/thread-self/fd/%d", found);
  return closing(found, open(path, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
}

static int call_in(int root, int dir, uint32_t kind, const char *name, spot to) {
  int fd = -1;
  switch (kind) {
    case MKNOD: return mknodat(dir, name, S_IFREG | 0600, 0);
    case MKDIR: return mkdirat(dir, name, 0700);
    case UNLINK: return unlinkat(dir, name, 0);
    case RMDIR: return unlinkat(dir, name, AT_REMOVEDIR);
    case RENAME:
      fd = walk(root, to.path);
      return closing(fd, fd < 0 ? -1 : renameat(dir, name, fd, to.name));
    case CREATE: case WRITE: case CLOSE:
      fd = kind == CREATE ? open_in(dir, name, O_WRONLY | O_CREAT | O_EXCL) : open_to_write(dir, name);
      return closing(fd, fd < 0 ? -1 : kind == CLOSE ? 0 : futimens(fd, MTIME_ALONE));
    case MODIFY: case TOUCH:
      fd = open_in(dir, name, O_PATH);
      return closing(fd, fd < 0 ? -1 : utimensat(fd, "", kind == MODIFY ? MTIME_ALONE : NULL, AT_EMPTY_PATH));
    case LOOK: case LOOK_TWICE:
      if (kind == LOOK_TWICE) closing(open_in(dir, name, O_PATH), 0);
      fd = open_in(dir, name, O_PATH);
      return closing(fd, fd < 0 ? -1 : 0);
  }
  errno = EINVAL;
  return -1;
}

static char *next_text(char **at) {
  char *text = *at;
  *at += strlen(text) + 1;
  return text;
}

/* Returns 0 or an errno. */
static int perform(command c, char *texts) {
  const char *mountpoint = next_text(&texts);
  spot at, to;
  at.path = next_text(&texts);
  at.name = next_text(&texts);
  to.path = next_text(&texts);
  to.name = next_text(&texts);
  /* Most of the calls take a name as it is, so it must not be a path. */
  if (strchr(at.name, '/') || strchr(to.name, '/') || !strcmp(at.name, "..") || !strcmp(to.name, "..")) return EINVAL;
  const int root = open(mountpoint, O_PATH | O_DIRECTORY | O_CLOEXEC);
  struct statfs answer;
  if (root < 0 || fstatfs(root, &answer) != 0 || answer.f_files != c.secret) return closing(root, EXDEV);
  const int dir = walk(root, at.path);
  const int error = dir < 0 || call_in(root, dir, c.kind, at.name, to) < 0 ? errno : 0;
  return closing(root, closing(dir, error));
}

static bool receive(int socket, void *into, size_t length) {
  for (size_t done = 0; done < length;) {
    const ssize_t n = recv(socket, (char *)into + done, length - done, 0);
    if (n > 0) done += (size_t)n;
    else if (n == 0 || errno != EINTR) return false;
  }
  return true;
}

static bool answer_with(int socket, int32_t value) {
  return send(socket, &value, sizeof value, MSG_NOSIGNAL) == sizeof value;
}

static void serve(int socket) {
  for (command c; receive(socket, &c, sizeof c);) {
    /* The padding ends all five texts, whatever was sent. */
    char *texts = calloc((size_t)c.length + 5, 1);
    const bool goes_on = texts != NULL && receive(socket, texts, c.length) && answer_with(socket, perform(c, texts));
    free(texts);
    if (!goes_on) return;
  }
}

static void *run(void *data) {
  const int socket = (int)(intptr_t)data;
  sigset_t all;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, NULL);
  prctl(PR_SET_NAME, "dfs-events");
  if (unshare(CLONE_FILES) != 0) {
    answer_with(socket, -errno);
    return NULL;
  }
  close_others(socket);
  if (answer_with(socket, (int32_t)syscall(SYS_gettid))) serve(socket);
  return NULL;
}

/* replayOn(socket): see Native in index.ts. */
static napi_value replay_on(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value argv[1];
  int32_t socket;
  napi_get_cb_info(env, info, &argc, argv, NULL, NULL);
  if (argc != 1 || napi_get_value_int32(env, argv[0], &socket) != napi_ok) return fail(env, "expected a descriptor");
  pthread_t thread;
  pthread_attr_t attributes;
  pthread_attr_init(&attributes);
  pthread_attr_setstacksize(&attributes, STACK_BYTES);
  pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
  const int error = pthread_create(&thread, &attributes, run, (void *)(intptr_t)socket);
  pthread_attr_destroy(&attributes);
  return number(env, -error);
}

void replay_init(napi_env env, napi_value exports) {
  napi_value function;
  napi_create_function(env, "replayOn", NAPI_AUTO_LENGTH, replay_on, NULL, &function);
  napi_set_named_property(env, exports, "replayOn", function);
}
