/* Reads a run, which is a series of extents that are adjacent in a segment, with one call. One reader per thread. */
#pragma once

#include "extent.h"
#include "seal.h"

#include <sys/uio.h>

typedef struct run_reader run_reader;
/* Takes ownership of `o`. Returns NULL on failure. */
run_reader *run_reader_new(opener *o);
void run_reader_free(run_reader *r);
/* Returns how many of the `count` extents at `e` form a run of at most `most` bytes; at least one. */
uint32_t run_of(const extent *e, uint32_t count, size_t most);
/* Discards the runs read so far, so that their memory can be reused. */
void run_reader_begin(run_reader *r);
/*
 * Reads a run from the descriptor `segment` and points `parts` at its plaintext. Returns false if the bytes are missing
 * or not authentic, or if too much was read since `run_reader_begin`.
 */
bool run_read(run_reader *r, int segment, const extent *e, uint32_t count, struct iovec *parts);
