/**
 * Keeps the files that git tracks out of local folders (docs/reference/local-folders.md, "Git repositories"). The index
 * of a repository is shared, so on a device without such a file, `git commit -a` would commit its deletion.
 */
import { slicer, type Timers } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Files } from '../file/files.js'
import { inodeBelow, isGitDirectory } from '../git/directories.js'
import { INDEX, WorkTrees, type WorkTreesHost } from '../git/work-trees.js'
import type { Journal } from '../log/journal.js'
import type { Inbox } from '../replica/inbox.js'
import { listOf } from '../status/wording.js'
import type { Database } from '../store/index/database.js'
import type { Inode } from '../tree/inode.js'
import type { Settings } from '../tree/settings.js'
import { Survey } from '../util/survey.js'
import type { Place } from './side.js'

/** Beyond this number of repositories, those whose index changed first are not checked. */
const MAX_WATCHED = 1000
/** The status waits this long for the check. */
const STATUS_MS = 500
const INDEX_LOCK = Buffer.from('index.lock')

export interface TrackedFoldersHost extends WorkTreesHost {
  readonly db: Database
  readonly timers: Timers
  readonly files: Pick<Files, 'flushed'>
  readonly journal: Pick<Journal, 'stopped' | 'touched'>
  readonly inbox: Pick<Inbox, 'applied'>
  readonly settings: Pick<Settings, 'knowsGit'>
}

export interface LocalRules {
  /** Whether any folder can be local, here or on another device. */
  isInUse(): boolean
  isLocalHere(place: Place): boolean
  matchesPattern(place: Place): boolean
}

/** A tracked folder that is local. `hidesShared`: the tracked files are in a shared folder behind it. */
interface Split {
  path: string
  hidesShared: boolean
}

export class TrackedFolders {
  readonly #host: TrackedFoldersHost
  readonly #rules: LocalRules
  readonly #workTrees: WorkTrees
  /** The git directories whose index has changed since it was last found to be safe. */
  readonly #watched: Set<number>
  readonly #split: Survey<Split[]>

  constructor(host: TrackedFoldersHost, rules: LocalRules) {
    const { db, tree, inbox, timers } = host
    this.#host = host
    this.#rules = rules
    this.#workTrees = new WorkTrees(host)
    this.#watched = new Set(JSON.parse(db.getMeta('git_indexes') ?? '[]') as number[])
    this.#split = new Survey(timers, () => this.#findSplit())
    tree.accepted.on((op) => {
      if (op.type === 'rename' && op.newName.equals(INDEX)) this.#watch(op.newParent)
      // libgit2 links the lock file to the name of the index.
      else if (op.type === 'create' && op.name.equals(INDEX_LOCK)) this.#watch(op.parent)
    })
    host.files.flushed.on(({ ino }) => rules.isInUse() && this.#watchIfIndex(ino))
    inbox.applied.on((_arrived, changes) => {
      if (!rules.isInUse()) return
      for (const dir of changes.dentries.keys()) {
        const key = tree.keyOf(dir, INDEX)
        if (key && changes.hasDentry(dir, key)) this.#watch(dir)
      }
      for (const ino of changes.ranges.keys()) this.#watchIfIndex(ino)
    })
  }

  /** Whether the index has files in the folder at `place`. */
  async isTracked({ dir, name }: Place): Promise<boolean> {
    const workTree = await this.#workTreeAround(dir)
    const folders = workTree && (await this.#workTrees.trackedFolders(workTree.gitDir).catch(unreadable))
    return folders?.has(workTree!.path + name.toString('latin1')) ?? false
  }

  /**
   * Whether a new folder may be for tracked files. A checkout writes the index last, so any folder counts that git itself
   * creates, or that any program creates during the first checkout of a clone. `isByGit` is undefined if the creating
   * program is not known.
   */
  async mayBeTracked(place: Place, isByGit: boolean | undefined): Promise<boolean> {
    const { tree, settings } = this.#host
    if (isByGit) return settings.knowsGit
    const gitDir = (await this.#workTreeAround(place.dir))?.gitDir
    if (!gitDir) return false
    if (isByGit === undefined && tree.lookup(gitDir, INDEX_LOCK)) return true
    return this.#workTrees.awaitsCheckout(gitDir) || this.isTracked(place)
  }

  /** For the status: the tracked folders that are local, on this device or presumably on another. */
  async warnings(): Promise<string[]> {
    const found = this.#watched.size > 0 && this.#host.settings.knowsGit ? await this.#split.get(STATUS_MS) : undefined
    const warning = (hidesShared: boolean, problem: string): string[] => {
      const paths = (found ?? []).filter((one) => one.hidesShared === hidesShared).map(({ path }) => path)
      return paths.length > 0 ? [`git tracks files in ${listOf(paths)}, ${problem}`] : []
    }
    return [
      ...warning(
        false,
        'which the shared drive does not have, so `git commit -a` on another device would delete them; run `dfs local share PATH` on the device that has the folder',
      ),
      ...warning(
        true,
        'which a local folder hides on this device, so `git commit -a` here would delete them; rename the local folder',
      ),
    ]
  }

  /** `path` is that of the folder `dir` in the work tree. */
  async #workTreeAround(dir: number): Promise<{ gitDir: Inode; path: string } | undefined> {
    const workTree = this.#host.settings.knowsGit ? this.#workTrees.around(dir) : undefined
    const gitDir = workTree && (await this.#workTrees.gitDirOf(workTree.top).catch(unreadable))
    return gitDir && { gitDir, path: workTree.path }
  }

  /** Some libraries write the index in place. */
  #watchIfIndex(ino: number): void {
    const { tree } = this.#host
    const dir = tree.get(tree.get(ino)?.parent ?? 0)
    if (dir?.isDir && tree.lookup(dir, INDEX) === ino) this.#watch(dir.ino)
  }

  #watch(ino: number): void {
    const { tree } = this.#host
    const dir = tree.get(ino)
    if (!this.#rules.isInUse() || !dir || this.#watched.has(dir.ino) || !isGitDirectory(tree, dir)) return
    const [oldest] = this.#watched.add(dir.ino)
    if (this.#watched.size > MAX_WATCHED) this.#watched.delete(oldest)
    this.#save()
  }

  #save(): void {
    const { db, journal } = this.#host
    if (journal.stopped) return
    db.setMeta('git_indexes', JSON.stringify([...this.#watched]))
    journal.touched('derived')
  }

  async #findSplit(): Promise<Split[]> {
    const { tree } = this.#host
    const split: Split[] = []
    for (const ino of [...this.#watched]) {
      const gitDir = tree.get(ino)
      const indexVersion = (): number | undefined => gitDir && tree.get(tree.lookup(gitDir, INDEX))?.version
      const before = indexVersion()
      const found = gitDir?.nlink ? await this.#splitIn(gitDir).catch(unreadable) : []
      split.push(...(found ?? []))
      if (found?.length !== 0 || indexVersion() !== before || (gitDir && tree.lookup(gitDir, INDEX_LOCK))) continue
      this.#watched.delete(ino)
      this.#save()
    }
    return split
  }

  async #splitIn(gitDir: Inode): Promise<Split[]> {
    const { tree } = this.#host
    const top = await this.#workTrees.topOf(gitDir)
    if (!top) return []
    const split: Split[] = []
    const pause = slicer()
    for (const path of await this.#workTrees.trackedFolders(gitDir)) {
      const slash = path.lastIndexOf('/')
      const [dir, name] = [
        inodeBelow(tree, top, path.slice(0, slash + 1)),
        Buffer.from(path.slice(slash + 1), 'latin1'),
      ]
      const place = dir?.isDir && { dir: dir.ino, name }
      const isShared = dir?.isDir === true && tree.lookup(dir, name) !== 0
      if (place && (this.#rules.isLocalHere(place) || (!isShared && this.#rules.matchesPattern(place))))
        split.push({ path: `${tree.dirPath(dir).replace(/\/$/, '')}/${name.toString()}`, hidesShared: isShared })
      await pause()
    }
    return split
  }
}

/** The content may be on a device that is away. */
function unreadable(error: unknown): undefined {
  if (!isDfsError(error)) throw error
}
