/** Recent changes are a view of the history, like the trash, and store nothing themselves. */
import type { Path } from '../../api/basics.js'
import type {
  ChangedItem,
  KeptItem,
  MergeSummary,
  RecentChange,
  RecentChanges,
  RecentChangesApi,
  UndoOptions,
  UndoReport,
} from '../../api/recent-changes.js'
import { slicer } from '../../clock.js'
import { fail, isDfsError } from '../../errors.js'
import { text } from '../../vfs/path-api.js'
import { deviceOfOp } from '../device-of-op.js'
import { Folders } from '../folders.js'
import type { TrashHost } from '../trash.js'
import { describeRun } from './describe-run.js'
import type { OpsHost } from './read-ops.js'
import { Runs } from './runs.js'
import { chooseChanges, listItems } from './selection.js'
import { planUndo } from './undo-plan.js'
import { Undo } from './undo.js'
import { changeSince } from './own-change.js'
import { mergeSummaries } from './merge-summaries.js'
import { reopenConflicts, type BaseKeeper } from './reopened-conflicts.js'

const DEFAULT_LIMIT = 50
const MAX_LIMIT = 1000
const LISTED_KEPT = 20
const SUMMARIZED_MS = 7 * 86_400_000

export class RecentChangeLog implements RecentChangesApi {
  readonly #host: TrashHost & BaseKeeper

  constructor(host: TrashHost & BaseKeeper) {
    this.#host = host
  }

  async recentChanges(path: Path, options: { limit?: number; signal?: AbortSignal } = {}): Promise<RecentChanges> {
    const { limit = DEFAULT_LIMIT, signal } = options
    const { replica, device } = this.#host
    const { tree, history } = replica
    if (!Number.isInteger(limit) || limit < 1 || limit > MAX_LIMIT)
      throw fail('EINVAL', `the limit must be a number of changes from 1 to ${MAX_LIMIT}`)
    const folders = new Folders(tree, Buffer.from(path))
    if (!folders.target) throw fail('ENOENT', `${text(path)}: no such folder`)
    if (!folders.target.isDir) throw fail('ENOTDIR', `${text(path)} is not a folder`)
    if (!history.isOn()) return { fromMs: null, changes: [], hasMore: false }
    const [changes, pause] = [new Array<RecentChange>(), slicer()]
    const runs = new Runs(this.#feed(), folders)
    for await (const { run, boundMs } of runs.read(checking(signal))) {
      const change = await describeRun(tree, folders, run, runs.before, pause)
      const author = deviceOfOp(replica, device, run.first)
      if (change) changes.push({ ...change, ...author, ...(folders.names.length > 0 && { device: null }) })
      changes.sort((a, b) => b.endMs - a.endMs).splice(limit + 1)
      if (changes.length > limit && changes[limit - 1].endMs >= boundMs) break
    }
    return { fromMs: history.fromMs, changes: changes.slice(0, limit), hasMore: changes.length > limit }
  }

  async mergeSummaries({ signal }: { signal?: AbortSignal } = {}): Promise<MergeSummary[]> {
    const { replica, clock } = this.#host
    return replica.history.isOn() ? mergeSummaries(this.#feed(), clock.nowMs() - SUMMARIZED_MS, checking(signal)) : []
  }

  async changeSince(mark?: string): Promise<{ mark: string; id: string | null }> {
    const { replica, device, keys, posix, clock } = this.#host
    if (keys.canWrite) await posix.sync()
    const found = await changeSince(
      this.#feed(),
      mark,
      clock.nowMs(),
      (op) => deviceOfOp(replica, device, op).isThisDevice,
    )
    return replica.history.isOn() ? found : { ...found, id: null }
  }

  async changeItems(id: string, { signal }: { signal?: AbortSignal } = {}): Promise<ChangedItem[]> {
    this.#requireHistory()
    return listItems(this.#feed(), id, checking(signal))
  }

  async undoChange(id: string, { signal, ...paths }: UndoOptions = {}): Promise<UndoReport> {
    if (!this.#host.keys.canWrite)
      throw fail('EROFS', 'the drive is read-only on this device, so it cannot undo changes')
    this.#requireHistory()
    await this.#host.posix.sync()
    const host = { ...this.#host, ...this.#feed() }
    const changes = await chooseChanges(host, id, paths, checking(signal))
    const kept = new Map<string, KeptItem>()
    let undone = 0
    for (const [finished, change] of changes.entries()) {
      const plan = await planUndo(host, change, checking(finished === 0 ? signal : undefined)).catch(
        (error: unknown) => {
          if (finished === 0 || !isDfsError(error)) throw error
          throw fail(
            error.code,
            `undid the newest ${finished} of ${changes.length} changes; of the next, ${error.message}`,
          )
        },
      )
      const result = await new Undo(host, plan).run()
      await reopenConflicts(host, result.revived)
      await this.#host.posix.sync()
      undone += result.undone
      for (const item of result.kept) kept.getOrInsert(item.path.toString('latin1'), item)
    }
    return { undone, kept: kept.size, keptItems: kept.values().take(LISTED_KEPT).toArray() }
  }

  #requireHistory(): void {
    if (!this.#host.replica.history.isOn())
      throw fail('EINVAL', 'history is off for this drive, so nothing can be undone')
  }

  #feed(): OpsHost {
    const { tree, history, engine, journal } = this.#host.replica
    return { db: this.#host.db, tree, history, engine, journal }
  }
}

function checking(signal: AbortSignal | undefined): () => void {
  return () => {
    if (signal?.aborted) throw fail('EINTR', 'interrupted; nothing was changed')
  }
}
