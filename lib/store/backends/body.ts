/** The content of an upload. */
import { createReadStream } from 'node:fs'
import { Readable } from 'node:stream'
import type { Pace } from './backend.js'

/** The first `bytes` of a file, or bytes in memory. */
export interface Body {
  source: string | Buffer
  bytes: number
  pace?: Pace | undefined
}

const SLICE_BYTES = 1 << 20

export function streamOf({ source, bytes }: Body): Readable {
  if (typeof source === 'string') return createReadStream(source, { end: bytes - 1, highWaterMark: SLICE_BYTES })
  const slices = Array.from({ length: Math.ceil(bytes / SLICE_BYTES) }, (_, i) =>
    source.subarray(i * SLICE_BYTES, (i + 1) * SLICE_BYTES),
  )
  return Readable.from(slices)
}

/** Like `streamOf`, at the pace of the body. */
export function pacedStreamOf(body: Body): Readable {
  // Without a buffer, so that slices do not collect while the receiver is slow, and then leave in a burst.
  return body.pace ? Readable.from(body.pace.send(streamOf(body)), { highWaterMark: 1 }) : streamOf(body)
}
