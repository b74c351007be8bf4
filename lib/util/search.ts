/** Binary search in sorted lists. */

/** The index of the first item that passes `test`, or the list's length. All later items must pass too. */
export function firstIndex<T>(items: readonly T[], test: (item: T) => boolean): number {
  let low = 0
  let high = items.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (test(items[middle])) high = middle
    else low = middle + 1
  }
  return low
}

/** The index of the first of these sorted, disjoint ranges that ends after `offset`, or the list's length. */
export function firstEndingAfter(ranges: readonly { off: number; len: number }[], offset: number): number {
  return firstIndex(ranges, (range) => range.off + range.len > offset)
}
