/*
 * Reads runs of extents that are adjacent in a segment with one call, bypassing the page cache, and decrypts them. Not
 * for the event loop's thread.
 */
#include "runs.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
  PAGE = 4096,
  /* One huge page for ciphertext and one for plaintext. Direct I/O into huge pages is much faster on a virtual disk. */
  ROOM = 2 << 20,
  MOST_GAP = 2 * PAGE /* a record's header between two chunks, and the rest of a page */
};

struct run_reader { opener *opener; uint8_t *sealed; size_t used; };

run_reader *run_reader_new(opener *o) {
  run_reader *r = calloc(1, sizeof *r);
  uint8_t *room = aligned_alloc(ROOM, 2 * ROOM);
  if (o == NULL || r == NULL || room == NULL) {
    if (o != NULL) opener_free(o);
    free(r);
    free(room);
    return NULL;
  }
  madvise(room, 2 * ROOM, MADV_HUGEPAGE);
  *r = (run_reader){ o, room, 0 };
  return r;
}

void run_reader_free(run_reader *r) {
  if (r == NULL) return;
  opener_free(r->opener);
  free(r->sealed);
  free(r);
}

static pieces pieces_of(const extent *e) { return pieces_with(e, e->within, e->within + e->length); }

uint32_t run_of(const extent *e, uint32_t count, size_t most) {
  pieces p = pieces_of(e);
  const uint64_t start = p.place / PAGE * PAGE;
  uint64_t stop = p.place + p.sealed_length;
  size_t plain = p.length;
  uint32_t n = 1;
  for (; n < count && e[n].segment == e->segment; n++) {
    p = pieces_of(&e[n]);
    plain += p.length;
    if (plain > most || p.place < stop || p.place - stop > MOST_GAP || p.place + p.sealed_length - start > ROOM - PAGE) break;
    stop = p.place + p.sealed_length;
  }
  return n;
}

void run_reader_begin(run_reader *r) { r->used = 0; }

bool run_read(run_reader *r, int segment, const extent *e, uint32_t count, struct iovec *parts) {
  const pieces last = pieces_of(&e[count - 1]);
  const uint64_t start = pieces_of(e).place / PAGE * PAGE;
  const size_t length = (size_t)(last.place + last.sealed_length - start);
  if (length > ROOM - PAGE || pread(segment, r->sealed, (length + PAGE - 1) / PAGE * PAGE, (off_t)start) < (ssize_t)length) return false;
  for (uint32_t i = 0; i < count; i++) {
    const pieces p = pieces_of(&e[i]);
    uint8_t *plain = r->sealed + ROOM + r->used;
    r->used += p.length;
    if (r->used > ROOM || !opener_open(r->opener, e[i].hash, e[i].chunk_length, p.first, r->sealed + (p.place - start), p.sealed_length, plain)) return false;
    parts[i] = (struct iovec){ plain + (e[i].within - p.first * PIECE), e[i].length };
  }
  return true;
}
