/**
 * Keeps a file from getting the same lines twice (docs/internals/merging.md, "Appends"). Lines are identified by the origin
 * of the op that first appended them, which an op that moves or repeats them states. These rules apply only to ops with the
 * mark `merge-4`.
 */
import type { ContentOp, Lines } from '../../log/ops.js'
import { slice } from './contents.js'
import type { Appendix, MergeInode, MergeState, View } from './state.js'

/** The append `op` without the lines that `file` has already, or undefined if it has all of them. */
export function withoutHeld(
  state: MergeState,
  file: MergeInode,
  op: ContentOp,
  id: number,
  view: View,
): ContentOp | undefined {
  // Ordinary appends must stay cheap.
  if (!op.moved && (state.unseenAppends(file).length === 0 || (!op.again && !state.hasUnseenRepeat(id)))) return op
  const rivals = state.runs(file).filter((run) => op.moved || !view.sees(run.op))
  const held = new Set(rivals.flatMap((run) => linesOfOp(state, run.op)).map(keyOf))
  const { len, extents } = without(linesOfOp(state, id), op.pieces, held)
  return len === 0 ? undefined : len === op.size ? op : { ...op, size: len, pieces: extents }
}

/** All runs of the `logs` in the order of their ops, without the lines that an earlier one has. */
export function joinedRuns(state: MergeState, logs: MergeInode[]): Appendix[] {
  const runs = logs.flatMap((log) => {
    const extents = state.extents(log)
    return runsOf(state, log).map((run) => ({ ...run, extents: slice(extents, run.off, run.off + run.len, 0) }))
  })
  const held = new Set<string>()
  // Of the runs of one op, the longest has all lines that the earlier ones lack.
  runs.sort((a, b) => state.compare(a.op, b.op) || b.len - a.len)
  return runs.flatMap(({ op, lines, extents }, i) => {
    if (op === runs[i - 1]?.op) return []
    const rest = without(lines, extents, held)
    for (const one of lines) held.add(keyOf(one))
    return rest.len > 0 ? { op, ...rest } : []
  })
}

/** Whether `log` is a conflict copy whose original has all lines that another order could have kept from it. */
export function isJoined(state: MergeState, log: MergeInode): boolean {
  const lines = runsOf(state, log).flatMap((run) => run.lines)
  // The original may have been joined with another log in turn.
  const chain = new Set([log.ino])
  for (const ino of chain) if (ino === log.ino || !state.linked(ino)) chain.add(state.conflictOf(ino)?.of ?? ino)
  const file = [...chain]
    .slice(1)
    .flatMap((ino) => state.linked(ino) ?? [])
    .at(0)
  const held = new Set((file ? state.runs(file) : []).flatMap((run) => linesOfOp(state, run.op)).map(keyOf))
  return lines.every((one) => held.has(keyOf(one)))
}

/** For an op that moves the bytes of `log` from an offset on. Those without a run have no origin. */
export function linesFrom(state: MergeState, log: MergeInode, from: number): Lines[] {
  const known = runsOf(state, log).flatMap(({ off, lines }) => (off < from ? [] : lines))
  const len = log.stored.size - from - lengthOf(known)
  return len > 0 ? [{ origin: 0, len }, ...known] : known
}

function runsOf(state: MergeState, log: MergeInode): { op: number; off: number; len: number; lines: Lines[] }[] {
  const held = new Set<string>()
  return state.runs(log).map(({ op, off, len }) => {
    const all = linesOfOp(state, op)
    // A merge may have left out the lines that the log had already.
    const lines = [all, all.filter((one) => !held.has(keyOf(one)))].find((some) => lengthOf(some) === len)
    for (const one of all) held.add(keyOf(one))
    return { op, off, len, lines: lines ?? [{ origin: state.originOf(op) ?? 0, len }] }
  })
}

/** Lines without an origin get that of the op that has moved them. */
function linesOfOp(state: MergeState, id: number): Lines[] {
  const op = state.opOf(id)
  if (op?.type !== 'content') return []
  const own = op.again ?? state.originOf(id) ?? 0
  return (op.moved ?? [{ origin: 0, len: op.size }]).map(({ origin, len }) => ({ origin: origin || own, len }))
}

/** Cuts the `held` lines out of extents that begin at 0. */
function without(
  lines: readonly Lines[],
  extents: Appendix['extents'],
  held: ReadonlySet<string>,
): Omit<Appendix, 'op'> {
  const rest: Omit<Appendix, 'op'> = { len: 0, extents: [] }
  let off = 0
  for (const one of lines) {
    if (one.origin === 0 || !held.has(keyOf(one))) {
      for (const extent of slice(extents, off, off + one.len, rest.len)) rest.extents.push(extent)
      rest.len += one.len
    }
    off += one.len
  }
  return rest
}

function keyOf({ origin, len }: Lines): string {
  return `${origin} ${len}`
}

function lengthOf(lines: readonly Lines[]): number {
  return lines.reduce((sum, { len }) => sum + len, 0)
}
