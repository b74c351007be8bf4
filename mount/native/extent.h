/* The location of a file's content in the segment files. */
#pragma once

#include "seal.h"

#include <fcntl.h>

/*
 * 64 bytes, as packed by lib/file/addon-reads.ts. The `length` bytes at `offset` of a file are the bytes from `within`
 * of a chunk, whose sealed form starts at `place` in a segment.
 */
typedef struct extent {
  uint64_t offset, place;
  uint32_t length, within, chunk_length, segment;
  uint8_t hash[32];
} extent;

/* Whole pieces of a chunk: the number of the first, its position in the segment, and the sealed and plain lengths. */
typedef struct pieces { uint32_t first; uint64_t place; size_t sealed_length, length; } pieces;

/* Returns the pieces that hold bytes [from, to) of the chunk of `e`. */
static inline pieces pieces_with(const extent *e, uint32_t from, uint32_t to) {
  uint32_t first = from / PIECE, last = (to - 1) / PIECE;
  uint32_t end = (last + 1) * PIECE < e->chunk_length ? (last + 1) * PIECE : e->chunk_length;
  size_t length = end - first * PIECE;
  return (pieces){ first, e->place + (uint64_t)first * SEALED, length + (last - first + 1) * TAG, length };
}

/* Opens a segment for reads of whole pages, with direct I/O if the file system allows it. Returns -1 on failure. */
static inline int segment_open(const char *path) {
  int fd = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC);
  return fd >= 0 ? fd : open(path, O_RDONLY | O_CLOEXEC);
}
