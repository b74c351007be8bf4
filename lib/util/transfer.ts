/**
 * Decides which memory may be moved to another thread or freed. A buffer can be a slice of Node's shared pool, whose
 * size differs between versions of Node, so the length of a buffer or of its memory says nothing about its owner.
 */

/** Whether `bytes` covers all of its memory, and that memory is not shared between threads. */
export function ownsMemory(bytes: Uint8Array): bytes is Uint8Array<ArrayBuffer> {
  return bytes.buffer instanceof ArrayBuffer && bytes.byteLength === bytes.buffer.byteLength
}

/** The transfer list for `postMessage` that moves the memory of `buffers`. Slices are left out, and so are copied. */
export function transferListOf(buffers: readonly Uint8Array[] = []): ArrayBuffer[] {
  return buffers.filter(ownsMemory).map(({ buffer }) => buffer)
}
