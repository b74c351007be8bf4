/**
 * Appends `item` to `list` and returns it, or returns a new array if `list` was empty. This is for lists that usually
 * have one item and wait for a flush by the thousand: the first `push` allocates 17 slots, which the garbage collector
 * has to copy.
 */
export function pushed<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item]
  list.push(item)
  return list
}
