/* Answers large reads on threads of its own. Call these functions from the session's thread only. */
#pragma once

#include "extent.h"
#include "seal.h"

#include <uv.h>

#define LARGE_PARTS 64

typedef struct large_reads large_reads;
/* Called on the event loop with a request that the threads could not answer. */
typedef void (*unanswered)(void *owner, const uint8_t *request, size_t length);
/* `o` must outlive the result. */
large_reads *large_reads_open(uv_loop_t *loop, int fuse, const opener *o, unanswered tell, void *owner);
/*
 * Queues the READ in `request`, or returns false. `extents` cover it without gaps; there are at most LARGE_PARTS, and
 * their `segment` is a descriptor.
 */
bool large_reads_take(large_reads *l, const uint8_t *request, const extent *extents, uint32_t count);
/* Whether every request that was taken has been answered or handed back. */
bool large_reads_idle(large_reads *l);
void large_reads_close(large_reads *l);
