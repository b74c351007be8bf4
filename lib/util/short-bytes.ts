/**
 * Helpers for the names and keys in every request. At these lengths a loop is faster than Buffer's methods, which call
 * into C++.
 */

export function copyOf(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafe(bytes.length)
  for (let i = 0; i < bytes.length; i++) copy[i] = bytes[i]
  return copy
}

export function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  if (bytes.length < prefix.length) return false
  for (let i = 0; i < prefix.length; i++) if (bytes[i] !== prefix[i]) return false
  return true
}

/** Adds one to a big-endian number. Returns false if it wrapped around to zero. */
export function increment(key: Buffer): boolean {
  for (let i = key.length - 1; i >= 0; i--) {
    if (key[i] !== 255) {
      key[i]++
      return true
    }
    key[i] = 0
  }
  return false
}
