/**
 * Which chunks nobody needs any more, for devices that keep them without reading
 * the tree. docs/internals/placement.md says why that holds elsewhere too.
 *
 * A later entry that names such a chunk comes from a device that had stated the removal. Its tree no longer had the
 * chunk, so it made it from content and has the bytes: only a chunk that is here is deduplicated against.
 */
import type { FlushEngine } from '../file/flush.js'
import type { Replica } from '../replica/replica.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { MAX_HAVE_LOGS } from '../limits.js'
import type { AppliedLog } from '../log/log.js'

export interface DeadChunksHost {
  readonly replica: Replica
  readonly chunks: ChunkTable
  readonly flusher: Pick<FlushEngine, 'pinned'>
  readonly keys: { readonly canWrite: boolean }
}

/**
 * 'ended': no later entry of the log will ever be applied. Its device may still reapply them at a resync, and need their
 * chunks for that. 'replaced': it has done so, and the result is applied here.
 */
export const LOG_ENDS = ['open', 'ended', 'replaced'] as const
export interface AnsweredLog extends AppliedLog { end?: typeof LOG_ENDS[number] }

export interface DeadChunks {
  /** What is applied here of each log. */
  logs: AnsweredLog[]
  ids: Buffer[]
  /** With `retention auto`: up to which time (ms) the device has cut its history short; 0 if it has not. */
  historyCutMs?: number
}

/**
 * Those of `ids` to which nothing refers: no file, nothing that may be taken back, nothing that was and is kept. undefined: this
 * device cannot say, since what it has is about to be replaced or to change places. `withoutHistory`: the automatic
 * history does not count.
 */
export function deadChunks({ replica, chunks, flusher, keys }: DeadChunksHost, ids: Buffer[], withoutHistory = false): DeadChunks | undefined {
  const { journal, engine, localLog, admission, log, tree, history } = replica
  if (!keys.canWrite || journal.stopped || !engine.isShared || localLog.isHeld || localLog.isCatchingUp || admission.isBeginning || replica.isGivenUp || replica.mustBeginAnew !== undefined) return undefined
  const applied = [...engine.has()].filter(([, seq]) => seq > 0)
  if (applied.length === 0 || applied.length > MAX_HAVE_LOGS) return undefined
  // What is counted is as of now.
  tree.rows.flush()
  journal.touched('derived')
  return {
    logs: applied.map(([inc, seq]) => ({ incarnation: log.incarnationId(inc), device: log.deviceOf(inc), seq })),
    ids: ids.filter((id) => {
      const num = chunks.findById(id)
      if (num === 0) return true
      const { refs, isNeeded } = chunks.identity(num)!
      return (withoutHistory ? !isNeeded : refs === 0) && !flusher.pinned.has(num) && !chunks.isHeld(num)
    }),
    ...(history.isAuto && { historyCutMs: history.cutMs() }),
  }
}
