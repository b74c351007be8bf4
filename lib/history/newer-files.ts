/** Moves the files that were added to a git directory or whole folder out of it, so that a restore gives exactly the former version. */
import type { RestoreReport } from '../api.js'
import { markedName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { entriesOf } from '../tree/walk.js'
import type { PathApi } from '../vfs/path-api.js'
import { sibling, type Goal } from './restore-writer.js'

const MAX_REPORTED = 1000

export class NewerFiles {
  /** The folder that gets them. */
  readonly #aside: Buffer

  constructor(
    private readonly api: PathApi,
    private readonly top: Goal,
    private readonly report: RestoreReport,
    private readonly isDryRun = false,
  ) {
    const isTaken = (name: Buffer): boolean => api.tree.lookup(api.tree.get(top.parent)!, name) !== 0
    this.#aside = sibling(top, markedName(top.name, 'before restore', isTaken)).path
  }

  /** `folder` is at `path`, which is at or below the top, and is about to get the entries `restored`. */
  async moveOut(folder: Inode, path: Buffer, restored: readonly { name: Buffer }[]): Promise<void> {
    const known = new Set(restored.map(({ name }) => name.toString('latin1')))
    const target = Buffer.concat([this.#aside, path.subarray(this.top.path.length)])
    for (const { name } of entriesOf(this.api.tree, folder.ino)) {
      if (known.has(name.toString('latin1'))) continue
      const [from, to] = [path, target].map((parent) => Buffer.concat([parent, Buffer.from('/'), name]))
      if (!this.isDryRun) {
        // The files may have been protected only by the folders above them.
        for (const made of [this.#aside, target]) await this.api.mkdir(made, { recursive: true, mode: 0o700 })
        await this.api.rename(from, to, { noReplace: true })
      }
      const renamed = (this.report.renamedJournals ??= [])
      if (renamed.length < MAX_REPORTED) renamed.push({ from: from.toString(), to: to.toString() })
    }
  }
}
