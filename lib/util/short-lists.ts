/**
 * `list` with `item` at its end; another array, if it was empty. For lists that mostly have one member and wait for a flush in their
 * thousands: the first `push` makes room for 17, which the garbage collector copies.
 */
export function pushed<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item]
  list.push(item)
  return list
}
