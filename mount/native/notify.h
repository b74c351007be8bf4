/* Writes notifications to the kernel on threads of its own; writing them from the event loop would deadlock. */
#pragma once

#include <stddef.h>
#include <stdint.h>

typedef struct notifier notifier;
/* The threads are named after `connection`, the number of the mount's FUSE connection (0 if unknown). */
notifier *notifier_open(int fd, uint32_t connection);
/* Queues a message; those with the same key keep their order. Returns the bytes queued, or -1 if the queue is full. */
int64_t notifier_push(notifier *n, uint32_t key, const void *message, size_t length);
int64_t notifier_pending(notifier *n);
/* Drops the queued messages. A write may block for long, so the threads end by themselves and free the notifier. */
void notifier_stop(notifier *n);
/* Closes all descriptors except `fd`. The calling thread must have a descriptor table of its own. */
void close_others(int fd);
