/* What the parts of the addon share. Plain C against Node-API and libuv, both exported by node itself. */
#ifndef DFS_H
#define DFS_H

#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#define NAPI_VERSION 8
#include <node_api.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <uv.h>

napi_value number(napi_env env, double value);
/* Throws an Error; gives NULL. */
napi_value fail(napi_env env, const char *message);
/* The memory of a typed array; length 0 for what is none. */
uint8_t *bytes(napi_env env, napi_value value, size_t *length);

napi_value session_start(napi_env env, napi_callback_info info);
void system_init(napi_env env, napi_value exports);
void seal_init(napi_env env, napi_value exports);
void send_init(napi_env env, napi_value exports);

/* seal.c: opens pieces of sealed chunks with one key. NULL where node does not export its OpenSSL. */
typedef struct opener opener;
opener *opener_new(const uint8_t *key, size_t key_length, const uint8_t *ad, size_t ad_length);
/* Consecutive pieces from number `piece` on of the chunk with content hash `h`: whether all are what was sealed. */
bool opener_open(opener *o, const uint8_t *h, uint32_t plain_length, uint32_t piece, const uint8_t *sealed, size_t length, uint8_t *out);
opener *opener_copy(const opener *o);
void opener_free(opener *o);

/*
 * 64 bytes, as packed by lib/file/addon-reads.ts: `length` bytes at `offset` of a file are those from `within` on of the chunk whose sealed
 * bytes are at `place` of a segment.
 */
typedef struct extent {
  uint64_t offset, place;
  uint32_t length, within, chunk_length, segment;
  uint8_t hash[32];
} extent;
/* Whole pieces of a chunk: the number of the first, where they lie in the segment, and their bytes, sealed and plain. */
typedef struct pieces { uint32_t first; uint64_t place; size_t sealed_length, length; } pieces;
/* Those that hold bytes [from, to) of the chunk of `e`. */
pieces pieces_with(const extent *e, uint32_t from, uint32_t to);
/* Opens a segment for reads of whole pages, past the page cache where the file system allows that. -1: it is gone. */
int segment_open(const char *path);

/* runs.c: extents that lie beside each other, read at once. Each thread has a reader. */
typedef struct run_reader run_reader;
struct iovec;
/* Takes `o`. NULL: it cannot read. */
run_reader *run_reader_new(opener *o);
void run_reader_free(run_reader *r);
/* How many of `count` extents, from `e` on, are a run of at most `most` bytes; at least one. */
uint32_t run_of(const extent *e, uint32_t count, size_t most);
/* What was read is not needed any more. */
void run_reader_begin(run_reader *r);
/* The bytes of a run, of this descriptor, into `parts`. False: they are not there, or not as they were sealed, or too many since `run_reader_begin`. */
bool run_read(run_reader *r, int segment, const extent *e, uint32_t count, struct iovec *parts);

/* trial.c: finds out whether a measure makes something faster. All zero at first: it is on. */
typedef struct trial {
  int against;              /* trials that it lost, less those that it won */
  bool is_trying;           /* this window takes the way that seems slower */
  uint32_t samples, windows;
  uint64_t sum_ns, usual_ns; /* of this window, and of the last one that was no trial */
} trial;
bool trial_is_on(const trial *t);
/* One step took so long, with the measure as `trial_is_on` said. */
void trial_note(trial *t, uint64_t ns);

/* spin.c: all zero at first, but for `usual_ns`; if that is 0, the session never spins. */
typedef struct spin {
  uint64_t usual_ns;
  uint32_t thread, run; /* that made the last requests, and how many */
  int short_pauses;     /* recent pauses that only the longer spin covers, less those that are longer still */
  uint32_t requests;
  long preemptions;     /* of this thread so far, at the last look */
  bool is_contended;
} spin;
/* A request of `thread` is answered, which came `pause_ns` after the answer before. Gives how long to look for the next one. */
uint64_t spin_after(spin *s, uint32_t thread, uint64_t pause_ns);

/* polled-read.c: all zero at first. For one thread. */
typedef struct poller { unsigned long context; bool is_refused; trial trial; } poller;
/* As pread(2), of a descriptor with O_DIRECT. */
ssize_t poller_read(poller *p, int fd, void *to, size_t length, off_t offset);
void poller_close(poller *p);

/* large-reads.c: answers large reads by threads of its own. All from the session's thread. */
typedef struct large_reads large_reads;
/* On the loop: a request that has to be answered otherwise. */
typedef void (*unanswered)(void *owner, const uint8_t *request, size_t length);
#define LARGE_PARTS 64
/* `o` must stay. */
large_reads *large_reads_open(uv_loop_t *loop, int fuse, const opener *o, unanswered tell, void *owner);
/* The content that the READ in `request` asks for, without gaps, at most LARGE_PARTS extents; `segment` is a descriptor. False: it was not taken. */
bool large_reads_take(large_reads *l, const uint8_t *request, const extent *extents, uint32_t count);
void large_reads_close(large_reads *l);

/* small-reads.c: where content lies; answers small reads. All from the session's thread. */
typedef struct small_reads small_reads;
small_reads *small_reads_open(opener *o, bool may_spin);
/* `extents` of one range of a file, packed. */
void small_reads_give(small_reads *r, uint64_t node, uint32_t range, const uint8_t *extents, size_t length);
/* The file that extents mean by this number (from 1). */
void small_reads_segment(small_reads *r, uint32_t number, const char *path);
void small_reads_drop(small_reads *r, uint64_t node);
void small_reads_clear(small_reads *r);
void small_reads_close(small_reads *r);
/* Whether the READ in `request` is answered. */
bool small_reads_read(small_reads *r, int fuse, const uint8_t *request);
/* Whether it was given to `large`, which will answer it. */
bool small_reads_hand_over(const small_reads *r, large_reads *large, const uint8_t *request);

/* warm.c: short trips between a program and the session on a virtual machine. All from the session's thread. */
typedef struct warmer warmer;
warmer *warmer_open(void);
/* A request of that thread (0: nobody's) was answered. `bytes`: what it moves; `gap_ns`: since the one before. */
void warmer_request(warmer *w, uint32_t thread, size_t bytes, uint64_t gap_ns, uint64_t now_ns);
/* A request waits for somebody else: a worker, the disk, a quorum. */
void warmer_yield(warmer *w);
/* The session shares the program's processor: to spin would keep the program from running. */
bool warmer_is_beside(const warmer *w);
void warmer_close(warmer *w);

/* notify.c: threads that write notifications to the fd, never the loop's own (it would deadlock). */
typedef struct notifier notifier;
/* `connection`: the number of the mount's connection, which its threads are named after; 0 if it is not known. */
notifier *notifier_open(int fd, uint32_t connection);
/* Messages of one key are written in order. Gives the bytes queued, or -1 when full (nothing was taken). */
int64_t notifier_push(notifier *n, uint32_t key, const void *message, size_t length);
int64_t notifier_pending(notifier *n);
/* Drops what is queued; the threads end by themselves (one may be held in a write for long) and free the notifier. */
void notifier_stop(notifier *n);

#endif
