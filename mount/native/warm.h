/* Shortens round trips between a program and the session on a virtual machine. For the session's thread only. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef struct warmer warmer;
warmer *warmer_open(void);
/* Records an answered request of `thread` (0 if none), which moved `bytes` and came `gap_ns` after the previous one. */
void warmer_request(warmer *w, uint32_t thread, size_t bytes, uint64_t gap_ns, uint64_t now_ns);
/* Records that a request waits for a worker, the disk or a quorum. */
void warmer_yield(warmer *w);
/* Whether the session shares the program's processor, so that spinning would keep the program from running. */
bool warmer_is_beside(const warmer *w);
void warmer_close(warmer *w);
