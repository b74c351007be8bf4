/*
 * Answers reads of unchanging files without JavaScript: small ones here, large ones in large-reads.c.
 *
 * lib/file/addon-reads.ts supplies the extents of a range of a file once programs read from it, and withdraws them
 * before they change. A read of content that is unknown here or fails authentication is left to JavaScript, which can
 * try other copies and report errors.
 */
#include "small-reads.h"
#include "extent.h"
#include "polled-read.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
  PAGE = 4096,
  RANGE_BITS = 25,     /* as RANGE_BYTES in lib/file/addon-reads.ts */
  RANGES = 256,        /* 8 GiB, in at most 32 MiB of memory */
  SEGMENTS = 256,      /* descriptors */
  MOST = 64 << 10,     /* a larger READ goes to large-reads.c */
  PARTS = 16
};

/* The extents of one range of a file, sorted; gaps are possible. */
typedef struct range {
  uint64_t node;
  uint32_t number, count;
  extent extents[];
} range;

struct small_reads {
  opener *opener;
  poller poller;
  range *ranges[RANGES];
  struct { uint32_t number; int fd; } segments[SEGMENTS]; /* number 0: none */
  uint8_t *sealed, *plain;
};

#define SEALED_ROOM (MOST + MOST / PIECE * TAG + 3 * PAGE + 2 * SEALED)
#define PLAIN_ROOM (MOST + 2 * PARTS * PIECE)

small_reads *small_reads_open(opener *o, bool may_spin) {
  small_reads *r = calloc(1, sizeof *r);
  if (r == NULL) return NULL;
  r->opener = o;
  r->poller.is_refused = !may_spin;
  r->sealed = aligned_alloc(PAGE, (SEALED_ROOM + PAGE - 1) / PAGE * PAGE);
  r->plain = malloc(PLAIN_ROOM);
  if (r->sealed != NULL && r->plain != NULL) return r;
  free(r->sealed);
  free(r->plain);
  free(r);
  return NULL;
}

static range **slot(const small_reads *r, uint64_t node, uint32_t number) { return (range **)&r->ranges[(node * 31 + number) % RANGES]; }

void small_reads_give(small_reads *r, uint64_t node, uint32_t number, const uint8_t *extents, size_t length) {
  range **place = slot(r, node, number);
  free(*place);
  *place = malloc(sizeof(range) + length);
  if (*place == NULL) return;
  (*place)->node = node;
  (*place)->number = number;
  (*place)->count = (uint32_t)(length / sizeof(extent));
  memcpy((*place)->extents, extents, length);
}

void small_reads_segment(small_reads *r, uint32_t number, const char *path) {
  uint32_t i = number % SEGMENTS;
  if (r->segments[i].number == number) return;
  /* Direct I/O, because the kernel already caches the plaintext in the mount's page cache. */
  int fd = segment_open(path);
  if (fd < 0) return;
  if (r->segments[i].number != 0) close(r->segments[i].fd);
  r->segments[i].number = number;
  r->segments[i].fd = fd;
}

void small_reads_drop(small_reads *r, uint64_t node) {
  for (int i = 0; i < RANGES; i++) {
    if (r->ranges[i] == NULL || r->ranges[i]->node != node) continue;
    free(r->ranges[i]);
    r->ranges[i] = NULL;
  }
}

void small_reads_clear(small_reads *r) {
  for (int i = 0; i < RANGES; i++) {
    free(r->ranges[i]);
    r->ranges[i] = NULL;
  }
  for (int i = 0; i < SEGMENTS; i++) {
    if (r->segments[i].number != 0) close(r->segments[i].fd);
    r->segments[i].number = 0;
  }
}

void small_reads_close(small_reads *r) {
  small_reads_clear(r);
  poller_close(&r->poller);
  opener_free(r->opener);
  free(r->sealed);
  free(r->plain);
  free(r);
}

/* Returns the last extent that begins at or before `at`, or NULL if there is none. */
static const extent *find(const range *g, uint64_t at) {
  uint32_t low = 0, high = g->count;
  while (low < high) {
    uint32_t middle = (low + high) / 2;
    if (g->extents[middle].offset <= at) low = middle + 1;
    else high = middle;
  }
  return low == 0 ? NULL : &g->extents[low - 1];
}

/*
 * Decrypts the pieces that hold `e` into `out`, and sets `*used` to the number of bytes written. Returns a pointer to
 * the extent's first byte, or NULL.
 */
static uint8_t *content(small_reads *r, const extent *e, uint8_t *out, size_t *used) {
  pieces p = pieces_with(e, e->within, e->within + e->length);
  uint64_t page = p.place / PAGE * PAGE;
  size_t lead = (size_t)(p.place - page), whole = (lead + p.sealed_length + PAGE - 1) / PAGE * PAGE;
  *used = p.length;
  if (whole > SEALED_ROOM / PAGE * PAGE || out + *used > r->plain + PLAIN_ROOM) return NULL;
  ssize_t n = poller_read(&r->poller, (int)e->segment, r->sealed, whole, (off_t)page);
  if (n < (ssize_t)(lead + p.sealed_length)) return NULL;
  return opener_open(r->opener, e->hash, e->chunk_length, p.first, r->sealed + lead, p.sealed_length, out) ? out + (e->within - p.first * PIECE) : NULL;
}

/*
 * Fills `parts` with at most `most` extents that exactly cover the READ in `request`. Their `segment` is a descriptor.
 * Returns their number, or 0 if part of the range is unknown.
 */
static uint32_t asked(const small_reads *r, const uint8_t *request, extent *parts, uint32_t most) {
  /* fuse_in_header: node at 16; fuse_read_in: offset at 48, size at 56 */
  uint64_t node, at;
  uint32_t size, count = 0;
  memcpy(&node, request + 16, 8);
  memcpy(&at, request + 48, 8);
  memcpy(&size, request + 56, 4);
  const uint64_t end = at + size;
  if (end <= at) return 0;
  while (at < end) {
    const uint64_t number = at >> RANGE_BITS, range_end = (number + 1) << RANGE_BITS, to = end < range_end ? end : range_end;
    const range *g = number > UINT32_MAX ? NULL : *slot(r, node, (uint32_t)number);
    if (g == NULL || g->node != node || g->number != number) return 0;
    for (const extent *e = find(g, at); at < to; e++, count++) {
      if (e == NULL || e == g->extents + g->count || e->offset > at || at - e->offset >= e->length || count == most) return 0;
      const uint32_t i = e->segment % SEGMENTS;
      if (r->segments[i].number != e->segment) return 0;
      const uint64_t stop = e->offset + e->length < to ? e->offset + e->length : to;
      parts[count] = *e;
      parts[count].within += (uint32_t)(at - e->offset);
      parts[count].length = (uint32_t)(stop - at);
      parts[count].segment = (uint32_t)r->segments[i].fd;
      at = stop;
    }
  }
  return count;
}

static uint32_t size_of(const uint8_t *request) {
  uint32_t size;
  memcpy(&size, request + 56, 4);
  return size;
}

bool small_reads_read(small_reads *r, int fuse, const uint8_t *request) {
  const uint32_t size = size_of(request);
  extent e[PARTS];
  const uint32_t count = size <= MOST ? asked(r, request, e, PARTS) : 0;
  if (count == 0) return false;
  struct { uint32_t length; int32_t error; uint64_t unique; } head = { (uint32_t)(sizeof head + size), 0, 0 };
  struct iovec io[PARTS + 1] = { { &head, sizeof head } };
  uint8_t *out = r->plain;
  memcpy(&head.unique, request + 8, 8);
  for (uint32_t i = 0; i < count; i++) {
    size_t used;
    io[i + 1] = (struct iovec){ content(r, &e[i], out, &used), e[i].length };
    if (io[i + 1].iov_base == NULL) return false;
    out += used;
  }
  /* ENOENT: the request was aborted meanwhile. */
  return writev(fuse, io, (int)count + 1) >= 0 || errno == ENOENT;
}

bool small_reads_hand_over(const small_reads *r, large_reads *large, const uint8_t *request) {
  extent e[LARGE_PARTS];
  const uint32_t count = size_of(request) > MOST ? asked(r, request, e, LARGE_PARTS) : 0;
  return count > 0 && large_reads_take(large, request, e, count);
}
