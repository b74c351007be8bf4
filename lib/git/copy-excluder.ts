/**
 * Keeps conflict copies out of commits (docs/internals/units.md, "Work trees"). The rule that ignores `.env` does not
 * match its copy, so a repository whose work tree has a copy gets a pattern for all of them in `info/exclude`.
 */
import { slicer } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import type { Files } from '../file/files.js'
import { knob } from '../knobs.js'
import type { Op } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type MergeFollower, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import { isConflictName } from '../tree/conflict-name.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { TEMPORARY } from '../tree/system-folder.js'
import { TreeUnits } from '../tree/tree-units.js'
import { isInSavedVersion } from '../tree/whole-folders.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import { delay } from '../util/wait.js'
import { commonDirOf, GitFolders, inodeBelow } from './directories.js'
import { GitFiles } from './git-files.js'
import { LOCK_SEC, MAX_CONFIG_BYTES } from './limits.js'
import { LASTING_ERRORS, type RepositoryHost } from './repository.js'
import { WorkTrees } from './work-trees.js'

const EXCLUDE = 'info/exclude'
const STAGED = `${EXCLUDE}.dfs.lock`
const PATTERN = '* (conflict, *)*'
/** The folders that dfs keeps beside a whole folder or a nested checkout while they are in conflict. */
const FOLDER_PATTERNS = '* (mixed)/\n* (mixed [0-9]*)/\n.dfs-copy-*/'
const COMMENT = '# Conflict copies of dfs. List them with `dfs conflicts`.'
/** A new entry with one of these names can make a repository around existing copies, or take the pattern away. */
const DECISIVE_NAMES = ['.git', 'exclude'].map((name) => Buffer.from(name))
const FIRST_TRY_MS = 10
const LONGEST_RETRY_MS = 5000
const LOCK_TRIES = 100
const LOCK_RETRY_MS = 20
/** With more copies on the drive, git does not wait for a search, and its repository gets the pattern anyway. */
const MAX_SEARCHED_COPIES = knob('copy-excluder.MAX_SEARCHED_COPIES', 1000)

export interface CopyExcluderHost extends RepositoryHost, TidyingHost {
  readonly tasks: Tasks
  readonly files: Pick<Files, 'find'>
  readonly replica: Replica
}

export class CopyExcluder implements MergeFollower {
  readonly #host: CopyExcluderHost
  readonly #workTrees: WorkTrees
  /** The folders that have got a copy. */
  readonly #due = new Set<number>()
  /** All copies of the drive have to be examined. */
  #isSearchDue = false
  readonly #alarm: Alarm
  readonly #backoff = new Backoff(FIRST_TRY_MS, LONGEST_RETRY_MS)
  #running: Promise<void> | undefined
  /** The unfinished changes of `info/exclude`, by repository. */
  readonly #writing = new Map<number, Promise<void>>()
  #isClosed = false

  constructor(host: CopyExcluderHost) {
    this.#host = host
    this.#workTrees = new WorkTrees(host)
    this.#alarm = new Alarm(host.timers)
    host.tree.accepted.on((op) => this.#notice(op))
  }

  start(): void {
    this.#searchSoon()
    this.#host.replica.settings.changed.on(() => this.#searchSoon())
  }

  received(changes: ChangeSet, arrived: readonly Arrived[]): void {
    const { tree } = this.#host
    for (const { ops } of arrived) for (const op of ops) this.#notice(op)
    for (const ino of tree.rows.conflicts.size > 0 ? changes.inodes.keys() : [])
      if (tree.rows.conflicts.has(ino)) for (const folder of this.#foldersOf(ino)) this.#add(folder)
  }

  resynced(): void {
    this.#searchSoon()
  }

  async flush(): Promise<boolean> {
    if (!this.#hasWork && !this.#running) return false
    await this.#running
    await this.#run()
    return true
  }

  /**
   * Await the result, if there is one, before a lock file is created. Git locks the index before it looks for new files,
   * so it sees the pattern even if it runs right after a merge. Throws if the pattern cannot be written now.
   */
  beforeLock(repository: Inode, lockName: Buffer): Promise<void> | undefined {
    const count = this.#host.tree.rows.conflicts.size + this.#due.size
    if (count === 0 || !this.#isOn || lockName.toString() !== 'index.lock') return undefined
    return unlessHopeless(async () => {
      if (count > MAX_SEARCHED_COPIES.value || (await this.#hasCopies(repository)))
        await this.#excludePatiently(repository)
    })
  }

  /**
   * Call it before a conflict copy of the file at `plain` gets an ordinary name at `to`, in the same folder. Unless that
   * is a file which git tracks, it goes on ignoring the copy. Throws if the pattern cannot be written now.
   */
  async keepIgnored(plain: Buffer, to: Buffer): Promise<void> {
    const { tree } = this.#host
    const nameOf = (path: Buffer): string => path.toString('latin1', path.lastIndexOf('/') + 1)
    const folder = inodeBelow(tree, tree.get(ROOT_INO)!, to.toString('latin1', 0, to.lastIndexOf('/')))
    if (!folder || !this.#isOn) return
    await unlessHopeless(async () => {
      const repository = await this.#repositoryAround(folder.ino)
      if (!repository || isInSavedVersion(tree, repository)) return
      const { top, path } = this.#workTrees.around(folder.ino)!
      // A folder may have ignored files in it even if git tracks it.
      const isFile = inodeBelow(tree, folder, nameOf(plain))?.isFile
      if (isFile && (await this.#workTrees.isTracked((await this.#workTrees.gitDirOf(top))!, path + nameOf(plain))))
        return
      // The star covers the journals of a database. A pattern cannot contain the end of a line.
      const pattern = `/${(path + nameOf(to)).replace(/[\\*?[]/g, '\\$&').replace(/[\r\n]/g, '?')}*`
      await this.#excludePatiently(repository, pattern)
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#alarm.close()
    await Promise.allSettled([this.#running, ...this.#writing.values()])
  }

  get #isOn(): boolean {
    const { keys, replica } = this.#host
    return !this.#isClosed && keys.canWrite && replica.engine.ownLog !== undefined && replica.settings.knowsGit
  }

  get #hasWork(): boolean {
    return this.#isOn && (this.#due.size > 0 || this.#isSearchDue)
  }

  get #mayWork(): boolean {
    return this.#isOn && tidyingOf(this.#host) === 'now' && !this.#host.tasks.isSuspended('git')
  }

  #notice(op: Op): void {
    if (op.type !== 'create' && op.type !== 'rename') return
    const [folder, name] = op.type === 'rename' ? [op.newParent, op.newName] : [op.parent, op.name]
    if (isConflictName(name) || (op.facts?.reason === 'folder-version' && name.includes(TEMPORARY))) this.#add(folder)
    else if (this.#host.tree.rows.conflicts.size > 0 && DECISIVE_NAMES.some((one) => one.equals(name)))
      this.#searchSoon()
  }

  #add(folder: number): void {
    if (!this.#isOn) return
    this.#due.add(folder)
    this.#soon()
  }

  #searchSoon(): void {
    this.#isSearchDue ||= this.#host.tree.rows.conflicts.size > 0
    this.#soon()
  }

  #soon(): void {
    if (this.#hasWork && !this.#alarm.isSet) this.#alarm.after(this.#backoff.next(), () => void this.#run())
  }

  #run(): Promise<void> {
    return (this.#running ??= this.#host.tasks
      .track('git', () => this.#work())
      .catch(() => {})
      .then(() => {
        this.#running = undefined
        if (!this.#hasWork) this.#backoff.reset()
        this.#soon()
      }))
  }

  async #work(): Promise<void> {
    const { tree, timers } = this.#host
    const pause = slicer(8, timers)
    if (!this.#mayWork) return
    const copies = this.#isSearchDue ? [...tree.rows.conflicts.keys()] : []
    this.#isSearchDue = false
    for (const ino of copies) {
      if (this.#isClosed) return
      for (const folder of this.#foldersOf(ino)) this.#due.add(folder)
      await pause()
    }
    const done = new Set<number>()
    for (const folder of [...this.#due]) {
      if (!this.#mayWork) return
      try {
        await unlessHopeless(async () => {
          const repository = await this.#repositoryAround(folder)
          if (!repository || done.has(repository.ino) || this.#mustStayAsItIs(repository)) return
          await this.#exclude(repository)
          done.add(repository.ino)
        })
        this.#due.delete(folder)
      } catch (error) {
        if (!isDfsError(error)) throw error
      }
      await pause()
    }
  }

  /** A change in a whole folder would count as somebody's work. It gets the pattern only when git changes it anyway. */
  #mustStayAsItIs(repository: Inode): boolean {
    const { tree } = this.#host
    return isInSavedVersion(tree, repository) || new TreeUnits(tree).of(repository.ino).kind === 'whole'
  }

  /** A file with hard links may be in several folders. */
  #foldersOf(ino: number): number[] {
    const { tree } = this.#host
    const copy = tree.get(ino)
    if (!copy?.nlink) return []
    return copy.isDir || copy.nlink === 1 ? [copy.parent] : tree.rows.namesOf(copy).map(({ parent }) => parent)
  }

  async #hasCopies(repository: Inode): Promise<boolean> {
    const copies = [...this.#host.tree.rows.conflicts.keys()]
    for (const folder of new Set([...this.#due, ...copies.flatMap((ino) => this.#foldersOf(ino))])) {
      // Another repository, whose `.git` file cannot be read, must not hold this one up.
      const found = await this.#repositoryAround(folder).catch((error: unknown) => {
        if (!isDfsError(error)) throw error
      })
      if (found?.ino === repository.ino) return true
    }
    return false
  }

  /** The git directory that has the ignore rules for the files in a folder. Throws EIO and EBUSY. */
  async #repositoryAround(ino: number): Promise<Inode | undefined> {
    const { tree, clock } = this.#host
    const folder = tree.get(ino)
    const workTree = folder?.nlink && !new GitFolders(tree).of(folder.ino) && this.#workTrees.around(folder.ino)
    const gitDir = workTree ? await this.#workTrees.gitDirOf(workTree.top) : undefined
    const repository = gitDir && commonDirOf(tree, gitDir)
    if (gitDir && !repository && Math.abs(clock.now().sec - gitDir.mtime) < LOCK_SEC)
      throw fail('EBUSY', 'a program is creating the repository')
    return repository
  }

  /** A program that has just closed the file may still count as its writer. */
  async #excludePatiently(repository: Inode, pattern?: string): Promise<void> {
    for (let tries = 1; ; tries++) {
      try {
        return await this.#exclude(repository, pattern)
      } catch (error) {
        if (!isDfsError(error, 'EBUSY') || tries === LOCK_TRIES || this.#isClosed) throw error
      }
      await delay(this.#host.timers, LOCK_RETRY_MS)
    }
  }

  async #exclude(repository: Inode, pattern?: string): Promise<void> {
    const { ino } = repository
    while (this.#writing.has(ino)) await this.#writing.get(ino)!.catch(() => {})
    if (this.#isClosed) return
    const writing = addPattern(this.#host, repository, pattern).finally(() => this.#writing.delete(ino))
    this.#writing.set(ino, writing)
    return writing
  }
}

/** The new text depends only on the old one, so devices that do this at once write equal files, which do not conflict. */
async function addPattern(host: CopyExcluderHost, repository: Inode, pattern = PATTERN): Promise<void> {
  const files = new GitFiles(host, repository)
  const current = files.at(EXCLUDE)
  if (current && !current.isFile) throw fail('EINVAL', `${EXCLUDE} is not a regular file`)
  const state = stateOf(current)
  const text = await files.read(current, MAX_CONFIG_BYTES)
  if (text.split(/\r?\n/).includes(pattern)) return
  const guard = (): void => {
    // Further writes would go to the file that has been replaced.
    const isOpen = current !== undefined && (host.files.find(current.ino)?.writers ?? 0) > 0
    if (isOpen || stateOf(files.at(EXCLUDE)) !== state) throw fail('EBUSY', `a program is changing ${EXCLUDE}`)
  }
  const added = pattern === PATTERN ? `${COMMENT}\n${FOLDER_PATTERNS}\n${PATTERN}` : pattern
  const extended = `${text}${text === '' || text.endsWith('\n') ? '' : '\n'}${added}`
  if (current) {
    const leftOver = files.at(STAGED)
    if (leftOver) await files.remove(leftOver, STAGED)
    const staged = await files.write(STAGED, extended, [current], guard)
    await files.rename(staged, STAGED, EXCLUDE, { replaces: true, guard })
  } else {
    const head = files.at('HEAD')
    if (!head) throw fail('EBUSY', 'the folder is no longer a git directory')
    await files.write(EXCLUDE, extended, [head], guard)
  }
  await files.announced()
}

/** Changes with every write, including one that has not been flushed. */
function stateOf(file: Inode | undefined): string {
  return [file?.ino, file?.size, file?.mtime, file?.mtimeNs].join()
}

async function unlessHopeless(work: () => Promise<void>): Promise<void> {
  try {
    await work()
  } catch (error) {
    if (!LASTING_ERRORS.some((code) => isDfsError(error, code))) throw error
  }
}
