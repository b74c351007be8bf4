/** Moves the files that were added to a git directory or whole folder out of it, so that a restore gives exactly the former version. */
import type { RestoreReport } from '../api.js'
import { markedName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { split } from '../vfs/path-api.js'
import { sibling, type Goal, type RestoreWriter } from './restore-writer.js'

const MAX_REPORTED = 1000

export class NewerFiles {
  /** The folder that gets them. */
  readonly #aside: Goal

  constructor(
    private readonly tree: Tree,
    private readonly writer: RestoreWriter,
    private readonly top: Goal,
    private readonly report: RestoreReport,
    private readonly isDryRun = false,
  ) {
    const isTaken = (name: Buffer): boolean => tree.lookup(tree.get(top.parent)!, name) !== 0
    this.#aside = sibling(top, markedName(top.name, 'before restore', isTaken))
  }

  /** `folder` is at `path`, which is at or below the top, and is about to get the entries `restored`. */
  async moveOut(folder: Inode, path: Buffer, restored: readonly { name: Buffer }[]): Promise<void> {
    const known = new Set(restored.map(({ name }) => name.toString('latin1')))
    const below = path.subarray(this.top.path.length)
    const target = Buffer.concat([this.#aside.path, below])
    let parent: number | undefined
    for (const { name, ino } of entriesOf(this.tree, folder.ino)) {
      if (known.has(name.toString('latin1'))) continue
      const [from, to] = [path, target].map((dir) => Buffer.concat([dir, Buffer.from('/'), name]))
      if (!this.isDryRun) {
        parent ??= await this.#makeFolders(below, folder)
        await this.writer.rename(ino, { parent: folder.ino, name, path: from }, { parent, name, path: to })
      }
      const renamed = (this.report.renamedJournals ??= [])
      if (renamed.length < MAX_REPORTED) renamed.push({ from: from.toString(), to: to.toString() })
    }
  }

  /** They are private, because the files may have been protected only by the folders above them. */
  async #makeFolders(below: Buffer, model: Inode): Promise<number> {
    let parent = await this.writer.makePrivateFolder(this.#aside, model)
    for (const name of below.length > 0 ? split(below) : [])
      parent = await this.writer.makePrivateFolder({ parent, name, path: this.#aside.path }, model)
    return parent
  }
}
