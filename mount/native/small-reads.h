/* Keeps the extents of files and answers small reads. Call these functions from the session's thread only. */
#pragma once

#include "large-reads.h"
#include "seal.h"

typedef struct small_reads small_reads;
small_reads *small_reads_open(opener *o, bool may_spin);
/* Stores the packed extents of one range of a file. */
void small_reads_give(small_reads *r, uint64_t node, uint32_t range, const uint8_t *extents, size_t length);
/* Sets the segment file to which extents refer by `number`, which starts at 1. */
void small_reads_segment(small_reads *r, uint32_t number, const char *path);
void small_reads_drop(small_reads *r, uint64_t node);
void small_reads_clear(small_reads *r);
void small_reads_close(small_reads *r);
/* Returns whether it has answered the READ in `request`. */
bool small_reads_read(small_reads *r, int fuse, const uint8_t *request);
/* Returns whether `large` has taken the READ in `request`, and will answer it. */
bool small_reads_hand_over(const small_reads *r, large_reads *large, const uint8_t *request);
