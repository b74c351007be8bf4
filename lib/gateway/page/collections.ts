/** The oldest browsers that the page supports have neither `Map.groupBy` nor the methods of sets. */

/** The groups are in the order of their first members. */
export function grouped<T>(list: readonly T[], keyOf: (one: T) => string): [string, T[]][] {
  const groups = new Map<string, T[]>()
  for (const one of list) {
    const key = keyOf(one)
    if (!groups.has(key)) groups.set(key, [])
    groups.get(key)!.push(one)
  }
  return [...groups]
}

/** A copy of the set with `member` added, or removed if the set has it. */
export function toggled<T>(set: ReadonlySet<T>, member: T): Set<T> {
  const copy = new Set(set)
  if (!copy.delete(member)) copy.add(member)
  return copy
}
