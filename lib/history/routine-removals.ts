/**
 * Keeps the files that a program has removed in its normal work out of an undeletion. Beside the program's newer files,
 * an old log or the state of a finished rebase would destroy work.
 *
 * A program writes to its unit when it removes a file there, and `rm` does not. So the removals in a unit that still
 * exists are undone only if nothing was written to it shortly before them, or since.
 */
import { slicer } from '../clock.js'
import { OPERATIONS } from '../git/checkout.js'
import { GitFolders } from '../git/directories.js'
import { splitSuffix } from '../tree/companions.js'
import { fileUnit, TreeUnits } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { filesBelow } from '../tree/walk.js'
import { MinorFiles } from '../tree/minor-files.js'
import { MAX_PAUSE_MS } from './deletion.js'
import type { Folder, Folders } from './folders.js'
import { mtimeMsOf, type Removal } from './removals.js'
import { isNoteworthy } from './trash-list.js'
import type { UndeletePlan } from './undelete-plan.js'

/** A program may sync what it has written before it removes the files that this replaces. */
const CLEAN_UP_MS = 5000
const MAX_REPORTED = 20

export class RoutineRemovals {
  /** The top of the existing unit around each folder. */
  readonly #tops = new WeakMap<Folder, Folder | undefined>()
  /** The latest write to each existing unit, by its top. */
  readonly #writtenMs = new Map<number, number>()
  /** The latest write to the files that were removed from a folder after the present removal. */
  readonly #removedWrittenMs = new WeakMap<Folder, number>()
  readonly #endedOperations = new Set<number>()
  readonly #journals: Removal[] = []
  /** The latest removal that was left out of each unit, by its path. */
  readonly #leftOutMs = new Map<string, number>()

  /** `force` turns the protection off for the unit that the scope names or lies in. `check` may throw to stop the work. */
  constructor(
    private readonly tree: Tree,
    private readonly folders: Folders,
    private readonly force: boolean,
    private readonly check: () => void,
  ) {}

  /** Whether to leave a removal out of the plan. Call it for the removals in their order, newest first. */
  async excludes(removal: Removal): Promise<boolean> {
    const { folders } = this
    const { folder, name, timeMs } = removal
    if (removal.isTarget) return false
    if (splitSuffix(name).suffix !== '' && folder.current === folder.ino) this.#journals.push(removal)
    const top = folders.target?.isDir ? this.#topOf(folder) : undefined
    if (!top) return this.#isEndedOperation(removal)
    if (this.force && !(top.parent && folders.isInScope(top.parent))) return false
    const isRoutine = this.#isTransient(removal) || timeMs - (await this.#lastWriteMs(top)) <= CLEAN_UP_MS
    if (isRoutine && isNoteworthy(removal) && !folders.occupant(folder, name)) this.#note(top.parent!, top.name, timeMs)
    return isRoutine
  }

  /**
   * Takes the journals that their databases have finished with out of the plan. Returns the paths of those, and of the
   * folders in which removals since the plan's deletion were left out.
   */
  finish(plan: UndeletePlan | undefined): string[] {
    for (const { folder, name, ino, timeMs } of this.#journals) {
      const { stem } = splitSuffix(name)
      const database = this.folders.occupant(folder, stem)
      if (!plan || !database?.isFile || plan.has(folder, stem) || timeMs - mtimeMsOf(database) > CLEAN_UP_MS) continue
      const isCompanion = fileUnit(this.tree, folder.ino, name, this.tree.get(ino)).main !== name.toString('latin1')
      if (isCompanion && plan.remove(folder, name, ino)) this.#note(folder, name, Infinity)
    }
    const sinceMs = (plan?.startMs ?? -Infinity) - MAX_PAUSE_MS
    return [...this.#leftOutMs].flatMap(([path, timeMs]) => (timeMs >= sinceMs ? path : [])).slice(0, MAX_REPORTED)
  }

  #note(folder: Folder, name: Buffer, timeMs: number): void {
    const path = this.folders.pathOf(folder, name).toString()
    this.#leftOutMs.set(path, Math.max(timeMs, this.#leftOutMs.get(path) ?? timeMs))
  }

  #topOf(folder: Folder): Folder | undefined {
    if (!this.#tops.has(folder)) {
      const { top } = new TreeUnits(this.tree).of(existing(folder).ino)
      this.#tops.set(folder, top && this.folders.get(top.inode.ino))
    }
    return this.#tops.get(folder)
  }

  /** A program may release a lock or give up an operation without writing anything. */
  #isTransient({ folder, name }: Removal): boolean {
    if (new MinorFiles(this.tree).roleAt(folder.ino, name) === 'lock') return true
    const parent = existing(folder)
    const entry = this.folders.namesTo(folder).at(this.folders.namesTo(parent).length) ?? name
    return OPERATIONS.includes(entry.toString()) && new GitFolders(this.tree).of(parent.ino)?.path === ''
  }

  /** In a git directory that was deleted itself, an operation had ended if git wrote there after removing its state. */
  #isEndedOperation({ folder, name, ino, isDir, timeMs, mtimeMs }: Removal): boolean {
    const writtenMs = this.#removedWrittenMs.get(folder) ?? -Infinity
    if (!isDir) this.#removedWrittenMs.set(folder, Math.max(writtenMs, mtimeMs))
    const isEnded =
      this.#endedOperations.has(folder.ino) ||
      (writtenMs > timeMs && OPERATIONS.includes(name.toString()) && folder.name.toString().endsWith('.git'))
    if (isEnded && isDir) this.#endedOperations.add(ino)
    return isEnded
  }

  async #lastWriteMs({ ino }: Folder): Promise<number> {
    let latestMs = this.#writtenMs.get(ino)
    if (latestMs !== undefined) return latestMs
    latestMs = -Infinity
    const [top, pause] = [this.tree.get(ino), slicer()]
    for await (const file of top ? filesBelow(this.tree, top) : []) {
      latestMs = Math.max(latestMs, mtimeMsOf(file))
      this.check()
      await pause()
    }
    this.#writtenMs.set(ino, latestMs)
    return latestMs
  }
}

/** The folder itself, or the nearest one above it that has not been deleted. */
function existing(folder: Folder): Folder {
  while (folder.current !== folder.ino && folder.parent) folder = folder.parent
  return folder
}
