/**
 * Checks whether the results of calls fit a single order in which each call takes effect between its start and its end.
 * Uses the search of Wing and Gong ("Testing and Verifying Concurrent Objects", 1993), and skips combinations of
 * completed calls and state that it has already visited (Lowe, "Testing for linearizability", 2017).
 */

/** A call made by a program. `endMs` is Infinity if its outcome is unknown. */
export interface Done<O> {
  startMs: number
  endMs: number
  op: O
}

export interface Model<S, O> {
  first: S
  /** The state after `op`, or undefined if `op` could not have had its reported result in `state`. */
  next(state: S, op: O): S | undefined
  /** An alternative state that `op` may have produced. */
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
    // The next call must have started before any remaining call ended.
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
 * A successful operation on the names in one directory, whose entries are empty directories. Failed operations are left
 * out, because they may be based on slightly stale state.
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
