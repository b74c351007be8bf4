/** Downloads the start of a text file. */
import { ask, hasStatus } from '../api.js'
import { decode, type DecodedFile } from './encoding.js'

/** Only this much of a file is shown, and a larger one cannot be edited. */
export const MAX_TEXT_BYTES = 1_000_000

export interface TextFile extends DecodedFile {
  /** The size of the whole file. */
  size: number
  /** `text` is only the start of the file. */
  isCut: boolean
  /** What `text` was decoded from. */
  bytes: Uint8Array
  etag: string
}

/** Returns undefined for a binary file. */
export async function readText(url: string, signal?: AbortSignal): Promise<TextFile | undefined> {
  const answer = await ask('GET', url, undefined, { range: `bytes=0-${MAX_TEXT_BYTES - 1}` }, signal).catch(
    (error: unknown) => {
      // An empty file has no range.
      if (hasStatus(error, 416)) return ask('GET', url, undefined, {}, signal)
      throw error
    },
  )
  const all = new Uint8Array(await answer.arrayBuffer())
  const size = Number(answer.headers.get('content-range')?.split('/')[1] ?? all.length)
  const bytes = all.subarray(0, MAX_TEXT_BYTES)
  const isCut = size > bytes.length
  const decoded = decode(bytes, isCut)
  return decoded && { ...decoded, size, isCut, bytes, etag: etagIn(answer) }
}

/** A proxy that compresses a response marks its ETag as weak, which If-Match would never accept. */
export function etagIn(answer: Response): string {
  return (answer.headers.get('etag') ?? '').replace(/^W\//, '')
}
