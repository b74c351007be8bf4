/*
 * Small reads from a fast disk, without sleeping. On a virtual machine, halting the CPU and waking it again takes about
 * as long as the read itself. So the read is submitted with io_submit(2) and polled briefly, if that proves faster.
 */
#include "polled-read.h"

#include <errno.h>
#include <linux/aio_abi.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <uv.h>

/* If the disk takes longer, the thread sleeps until the read completes. */
#define POLL_NS 200000ull
/* A trial counts a slower read as taking this long. */
#define COUNTED_NS 1000000ull

/* Returns false if the read was not performed. */
static bool poll_read(poller *p, struct iocb *request, uint64_t start_ns, ssize_t *result) {
  if (p->context == 0 && syscall(SYS_io_setup, 1, &p->context) != 0) {
    p->is_refused = true;
    return false;
  }
  if (syscall(SYS_io_submit, p->context, 1L, &request) != 1) return false;
  struct io_event event;
  for (;;) {
    struct timespec no_wait = { 0, 0 };
    const long events = syscall(SYS_io_getevents, p->context, 1L, 1L, &event, uv_hrtime() - start_ns < POLL_NS ? &no_wait : NULL);
    if (events == 1) break;
    if (events == 0 || errno == EINTR) continue;
    /* Waits until the kernel is done with the buffer. */
    poller_close(p);
    return false;
  }
  *result = event.res < 0 ? -1 : (ssize_t)event.res;
  return true;
}

ssize_t poller_read(poller *p, int fd, void *to, size_t length, off_t offset) {
  struct iocb request = {
    .aio_lio_opcode = IOCB_CMD_PREAD, .aio_fildes = (uint32_t)fd, .aio_buf = (uintptr_t)to, .aio_nbytes = length, .aio_offset = offset,
  };
  const uint64_t start_ns = uv_hrtime();
  ssize_t n;
  if (p->is_refused || !trial_is_on(&p->trial) || !poll_read(p, &request, start_ns, &n)) n = pread(fd, to, length, offset);
  const uint64_t took_ns = uv_hrtime() - start_ns;
  trial_note(&p->trial, took_ns < COUNTED_NS ? took_ns : COUNTED_NS);
  return n;
}

void poller_close(poller *p) {
  if (p->context != 0) syscall(SYS_io_destroy, p->context);
  p->context = 0;
  p->is_refused = true;
}
