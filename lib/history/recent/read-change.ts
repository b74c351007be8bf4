/** Reads one change from the history, with all of its files. */
import { fail } from '../../errors.js'
import type { OpRange } from './change-id.js'
import { authorOf, readOps, type Batch, type OpsHost, type PastOp } from './read-ops.js'
import { Trails } from './trails.js'
import { Whereabouts } from './whereabouts.js'

/** An undo keeps its whole plan in memory, about a kilobyte for each file. */
const MAX_FILES = 200_000

/** Throws ENOENT if the history no longer has the start of the change, and E2BIG. `check` may throw. */
export async function readChange(
  host: OpsHost,
  range: OpRange,
  check: () => void,
): Promise<{ trails: Trails; startMs: number }> {
  const { first, last } = range
  const isOwn = ({ id }: PastOp): boolean => id >= first && id <= last
  const isReached = ({ id }: PastOp): boolean => id <= first && authorOf(id) === authorOf(first)
  const isOutside = ({ minId, maxId }: Batch): boolean => (check(), minId > last || maxId < first)
  const [inos, keys] = [new Set<number>(), new Set<string>()]
  let startMs: number | undefined
  for await (const op of readOps(host, isOutside)) {
    if (isOwn(op)) {
      for (const ino of inosOf(op)) inos.add(ino)
      for (const { key } of op.names) keys.add(key)
    }
    if (inos.size > MAX_FILES)
      throw fail(
        'E2BIG',
        `this change has more than ${MAX_FILES} files, too many to undo at once; delete the new folders, or restore the former ones from the trash or the history`,
      )
    if (op.id === first) startMs = op.tMs
    if (isReached(op)) break
  }
  if (startMs === undefined)
    throw fail('ENOENT', 'the history no longer has this change; list the recent changes again')
  // Later ops tell where its files were when it ended.
  const [trails, after] = [new Trails(), new Whereabouts(host.tree, Infinity)]
  for await (const op of readOps(host, () => (check(), false))) {
    if (isOwn(op)) trails.add(op, after)
    if (inosOf(op).some((ino) => inos.has(ino)) || op.names.some(({ key }) => keys.has(key))) after.rewind(op)
    if (isReached(op)) break
  }
  return { trails, startMs }
}

function inosOf({ names, born, written }: PastOp): number[] {
  return [...born, ...written, ...names.flatMap(({ was }) => was || [])]
}
