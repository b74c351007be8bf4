/*
 * Entry point of the addon: plain C against Node-API and libuv, both of which node exports.
 * Each module has a header of its own, and includes only the headers of the modules that it uses.
 */
#include "keep.h"
#include "replay.h"
#include "ring.h"
#include "seal.h"
#include "send.h"
#include "session.h"
#include "system.h"

#include <malloc.h>

/*
 * Returns freed blocks of 128 KiB and more to the system at once. By default glibc raises this threshold with use
 * (mallopt(3), dynamic mmap threshold), and the heaps of its threads keep the memory of a burst of reads.
 */
static void bound_memory(void) {
#ifdef __GLIBC__
  mallopt(M_MMAP_THRESHOLD, 128 << 10);
  mallopt(M_TRIM_THRESHOLD, 1 << 20);
  mallopt(M_ARENA_MAX, 2);
#endif
}

NAPI_MODULE_INIT() {
  bound_memory();
  session_init(env, exports);
  system_init(env, exports);
  keep_init(env, exports);
  seal_init(env, exports);
  ring_init(env, exports);
  send_init(env, exports);
  replay_init(env, exports);
  return exports;
}
