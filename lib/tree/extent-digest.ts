import blake from '@napi-rs/blake-hash'
import { DIGEST_BYTES } from '../log/basis.js'
import { Writer } from '../util/codec.js'
import type { Extent, Rows } from './rows.js'

/** The same on all devices (docs/internals/formats.md, "Basis"). */
export function digestOf(rows: Rows, extents: readonly Extent[]): Buffer {
  const w = new Writer(256)
  for (const { off, len, coff, chunk } of extents) {
    for (const n of [off, len, coff]) w.uint(n)
    w.fixed(rows.chunks.identity(chunk)!.h)
  }
  return blake.blake3(w.take()).subarray(0, DIGEST_BYTES)
}
