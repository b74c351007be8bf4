/** Frees memory immediately, without waiting for the garbage collector. */
import { addon } from './addon.js'
import { ownsMemory } from './transfer.js'

/** Below this a call costs more than it saves. */
const MIN_BYTES = 16 << 10

let detach: ((data: Uint8Array) => void) | undefined

/**
 * Empties `data` and every other view of its memory. Does nothing if `data` covers only part of its buffer, or if there
 * is no addon.
 */
export function freeNow(data: Uint8Array): void {
  if (data.length < MIN_BYTES || !ownsMemory(data)) return
  detach ??= load()
  detach(data)
}

function load(): (data: Uint8Array) => void {
  try {
    const found = addon() as { detach?(data: Uint8Array): void }
    return found.detach ?? (() => {})
  } catch {
    return () => {}
  }
}
