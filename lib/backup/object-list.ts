/** The encoding of a list of objects, in the head of a set and in `lists/`. */
import type { StoredObject } from '../store/backends/backend.js'
import type { Reader, Writer } from '../util/codec.js'

export const MAX_NAME_BYTES = 80
/** Enough packs for 128 TiB. */
export const MAX_OBJECTS = 1 << 23

export function writeObjects(w: Writer, objects: readonly StoredObject[]): void {
  w.uint(objects.length)
  for (const { name, bytes } of objects) {
    w.bytes(Buffer.from(name))
    w.uint(bytes)
  }
}

/** Throws EIO if the list is malformed. */
export function readObjects(r: Reader): StoredObject[] {
  return Array.from({ length: r.count(MAX_OBJECTS) }, () => ({
    name: r.bytes(MAX_NAME_BYTES).toString(),
    bytes: r.uint(),
  }))
}
