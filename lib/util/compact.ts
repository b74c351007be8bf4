/**
 * Returns the same number, as an unboxed small integer if it fits in 32 bits.
 *
 * V8 boxes numbers that come from a calculation with larger numbers, or from an array that contains some. Once one
 * object has a boxed number in a field, all objects of the same shape box that field, and many reads of it allocate.
 */
export function compact(n: number): number {
  const small = n | 0
  return small === n ? small : n
}
