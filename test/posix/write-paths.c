/*
 * Writes files in the current directory in all the ways for which a mount may have a fast path, and prints what a
 * program can observe. The output must be the same on every file system.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#ifndef RWF_NOAPPEND
#define RWF_NOAPPEND 0x20
#endif
#define MUST(call) do { if (!(call)) { perror(#call); exit(1); } } while (0)

enum { PAGE = 4096, LARGE = (2 << 20) + 100 };
static char bytes[LARGE], found[LARGE];

/* Another process counts in one byte of a shared mapping until `*over` is set. */
static void count_in(const char *name, off_t at, volatile char *over) {
  int fd = open(name, O_RDWR);
  volatile char *page = mmap(0, PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, fd, at / PAGE * PAGE);
  MUST(page != MAP_FAILED);
  close(fd);
  *over = 0;
  pid_t parent = getpid();
  if (fork() == 0) {
    while (!*over && getppid() == parent) {
      page[at % PAGE]++;
      usleep(100);
    }
    _exit(0);
  }
  munmap((void *)page, PAGE);
}

static void beside_mapping(const char *name, int flags, volatile char *over) {
  int fd = open(name, O_CREAT | flags, 0644), reader = open(name, O_RDONLY), lost = 0;
  if (flags & O_APPEND) MUST(write(fd, "#", 1) == 1);
  else MUST(ftruncate(fd, LARGE + 200) == 0);
  count_in(name, flags & O_APPEND ? 0 : LARGE + 199, over);
  int rounds = flags & O_APPEND ? 40 : 3, length = flags & O_APPEND ? 100 : LARGE;
  for (int round = 0; round < rounds; round++) {
    memset(bytes, round + 1, length);
    MUST((flags & O_APPEND ? write(fd, bytes, length) : pwrite(fd, bytes, length, 0)) == length);
    MUST(fsync(fd) == 0);
    MUST(pread(reader, found, length, flags & O_APPEND ? 1 + round * length : 0) == length);
    lost += memcmp(bytes, found, length) != 0;
  }
  *over = 1;
  wait(0);
  printf("%s: %d writes lost\n", name, lost);
  close(fd);
  close(reader);
}

static void show(const char *name, int reader) {
  char text[100] = "";
  struct stat now;
  MUST(pread(reader, text, sizeof text - 1, 0) >= 0 && fstat(reader, &now) == 0);
  printf("%s: '%s', %ld bytes, %s\n", name, text, (long)now.st_size, now.st_mtime == 1000 ? "old" : "modified");
}

static void bytes_and_times(const char *name, int flags) {
  const struct timespec old[2] = { { 1000, 0 }, { 1000, 0 } };
  int fd = open(name, O_CREAT | O_TRUNC | flags, 0644), reader = open(name, O_RDONLY);
  MUST(write(fd, "count=0;", 8) == 8 && futimens(fd, old) == 0);
  show(name, reader);
  MUST(write(fd, "first;", 6) == 6);
  show(name, reader);
  int other = open(name, O_RDWR);
  MUST(pwrite(other, "other;", 6, 14) == 6 && lseek(fd, 0, SEEK_END) == 20 && write(fd, "second;", 7) == 7);
  show(name, reader);
  /* Linux knows the flag since 6.9. */
  ssize_t wrote = pwritev2(fd, &(struct iovec){ "2", 1 }, 1, 6, RWF_NOAPPEND);
  MUST(wrote == 1 || errno == EOPNOTSUPP);
  show(name, reader);
  MUST(futimens(fd, old) == 0 && fsync(fd) == 0 && close(fd) == 0 && close(other) == 0);
  show(name, reader);
  close(reader);
}

int main(void) {
  volatile char *over = mmap(0, 1, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  setbuf(stdout, 0);
  beside_mapping("mapped-write-only", O_WRONLY, over);
  beside_mapping("mapped-read-write", O_RDWR, over);
  beside_mapping("mapped-append", O_WRONLY | O_APPEND, over);
  bytes_and_times("write-only", O_WRONLY);
  bytes_and_times("read-write", O_RDWR);
  bytes_and_times("append", O_WRONLY | O_APPEND);
  bytes_and_times("append-read", O_RDWR | O_APPEND);
  bytes_and_times("append-synced", O_WRONLY | O_APPEND | O_DSYNC);
  bytes_and_times("synced", O_WRONLY | O_SYNC);
  return 0;
}
