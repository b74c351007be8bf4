/* Small disk reads that poll instead of sleeping. A `poller` starts zeroed and belongs to one thread. */
#pragma once

#include "trial.h"

#include <sys/types.h>

typedef struct poller { unsigned long context; bool is_refused; trial trial; } poller;
/* Like pread(2), for a descriptor with O_DIRECT. */
ssize_t poller_read(poller *p, int fd, void *to, size_t length, off_t offset);
void poller_close(poller *p);
