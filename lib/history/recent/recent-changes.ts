/** Recent changes are a view of the history, like the trash, and store nothing themselves. */
import type { Path } from '../../api/basics.js'
import type { RecentChange, RecentChanges, RecentChangesApi, UndoReport } from '../../api/recent-changes.js'
import { slicer } from '../../clock.js'
import { fail } from '../../errors.js'
import { text } from '../../vfs/path-api.js'
import { deviceOfOp } from '../device-of-op.js'
import { Folders } from '../folders.js'
import type { TrashHost } from '../trash.js'
import { parseChangeId } from './change-id.js'
import { describeRun } from './describe-run.js'
import type { OpsHost } from './read-ops.js'
import { Runs } from './runs.js'
import { planUndo } from './undo-plan.js'
import { Undo } from './undo.js'

const DEFAULT_LIMIT = 50
const MAX_LIMIT = 1000

export class RecentChangeLog implements RecentChangesApi {
  readonly #host: TrashHost

  constructor(host: TrashHost) {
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
    for await (const { run, boundMs } of new Runs(this.#feed(), folders).read(checking(signal))) {
      const change = await describeRun(tree, folders, run, pause)
      const author = deviceOfOp(replica, device, run.first)
      if (change) changes.push({ ...change, ...author, ...(folders.names.length > 0 && { device: null }) })
      changes.sort((a, b) => b.endMs - a.endMs).splice(limit + 1)
      if (changes.length > limit && changes[limit - 1].endMs >= boundMs) break
    }
    return { fromMs: history.fromMs, changes: changes.slice(0, limit), hasMore: changes.length > limit }
  }

  async undoChange(id: string, { signal }: { signal?: AbortSignal } = {}): Promise<UndoReport> {
    const range = parseChangeId(id)
    if (!this.#host.keys.canWrite)
      throw fail('EROFS', 'the drive is read-only on this device, so it cannot undo changes')
    if (!this.#host.replica.history.isOn())
      throw fail('EINVAL', 'history is off for this drive, so nothing can be undone')
    await this.#host.posix.sync()
    const host = { ...this.#host, ...this.#feed() }
    const report = await new Undo(host, await planUndo(host, range, checking(signal))).run()
    await this.#host.posix.sync()
    return report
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
