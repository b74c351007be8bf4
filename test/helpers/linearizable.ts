/**
 * Whether what programs were told fits one order of their calls, in which each stands between its beginning and its
 * end: the search of Wing and Gong ("Testing and Verifying Concurrent Objects", 1993), which does not look twice at the
 * same calls done with the same state (Lowe, "Testing for linearizability", 2017).
 */

/** Something that a program did. `endMs` Infinity: it was not told whether it happened. */
export interface Done<O> {
  startMs: number
  endMs: number
  op: O
}

export interface Model<S, O> {
  first: S
  /** The state after `op` went as its program was told; undefined: it could not have. */
  next(state: S, op: O): S | undefined
  /** Another state in which it may have left all. */
  orElse?(state: S, op: O): S | undefined
  /** Equal for equal states. */
  key(state: S): string
}

export function isLinearizable<S, O>(history: readonly Done<O>[], model: Model<S, O>): boolean {
  const calls = [...history].sort((a, b) => a.startMs - b.startMs)
  const seen = new Set<string>()
  const isOver = (done: bigint) => calls.every((c, i) => c.endMs === Infinity || (done >> BigInt(i)) & 1n)
  const search = (done: bigint, state: S): boolean => {
    if (isOver(done)) return true
    const at = `${done.toString(36)} ${model.key(state)}`
    if (seen.has(at)) return false
    seen.add(at)
    // The next one began before any that is left had ended.
    const firstEndMs = Math.min(...calls.map((c, i) => ((done >> BigInt(i)) & 1n ? Infinity : c.endMs)))
    return calls.some((c, i) => {
      if ((done >> BigInt(i)) & 1n || c.startMs > firstEndMs) return false
      return [model.next(state, c.op), model.orElse?.(state, c.op)].some(
        (next) => next !== undefined && search(done | (1n << BigInt(i)), next),
      )
    })
  }
  return search(0n, model.first)
}

/**
 * What happened to names of one directory, whose entries are empty directories. Refusals are left out: they may rest on
 * what was so a moment ago.
 */
export type NameOp = { make: string } | { remove: string } | { rename: string; to: string }

export const NAMES: Model<ReadonlySet<string>, NameOp> = {
  first: new Set(),
  next(names, op) {
    const next = new Set(names)
    if ('make' in op) return names.has(op.make) ? undefined : next.add(op.make)
    if ('remove' in op) return next.delete(op.remove) ? next : undefined
    return next.delete(op.rename) ? next.add(op.to) : undefined
  },
  key: (names) => [...names].sort().join('/'),
}
