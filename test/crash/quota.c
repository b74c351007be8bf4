/*
 * For LD_PRELOAD, because many kernels cannot enforce a quota. A file system of less than 1 GiB appears to have another
 * terabyte free, and writes that fill it fail with EDQUOT.
 */
#include <errno.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/vfs.h>
#include <unistd.h>

int statfs64(const char *path, struct statfs64 *disk) {
  if (syscall(SYS_statfs, path, disk) != 0) return -1;
  const fsblkcnt_t hidden = disk->f_blocks * disk->f_frsize < 1L << 30 ? (1L << 40) / disk->f_frsize : 0;
  disk->f_blocks += hidden;
  disk->f_bfree += hidden;
  disk->f_bavail += hidden;
  return 0;
}

static ssize_t over_quota(ssize_t written) {
  if (written < 0 && errno == ENOSPC) errno = EDQUOT;
  return written;
}

ssize_t write(int fd, const void *bytes, size_t count) { return over_quota(syscall(SYS_write, fd, bytes, count)); }

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t at) {
  return over_quota(syscall(SYS_pwrite64, fd, bytes, count, at));
}

ssize_t pwritev64(int fd, const struct iovec *parts, int count, off64_t at) {
  return over_quota(syscall(SYS_pwritev, fd, parts, count, at, 0));
}
