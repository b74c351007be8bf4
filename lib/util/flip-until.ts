/** Corrects one flipped bit by trying each. */

/** The time that it takes grows with the square of the size, so callers search at most this many bytes. */
export const MAX_CORRECTED_BYTES = 16 << 10

/** Flips one bit at a time, and leaves it flipped if `fits` accepts the result. */
export function flipUntil(bytes: Buffer, fits: () => boolean): boolean {
  for (let bit = 0; bit < bytes.length * 8; bit++) {
    bytes[bit >> 3] ^= 1 << (bit & 7)
    if (fits()) return true
    bytes[bit >> 3] ^= 1 << (bit & 7)
  }
  return false
}
