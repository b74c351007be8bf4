/**
 * `dfs restore`: brings back what was, by ordinary ops that name the chunks that it
 * had, so that nothing is copied, and chunks that are elsewhere stay there.
 *
 * Looks first and writes then: what stands in the way, or is not known, is told
 * before anything has changed. It may be ended: never within a file.
 *
 * What was created in a directory since stays. Nobody who restores in distress asks for its removal.
 */
import type { OnProgress, RestoreOptions, RestoreReport } from '../api.js'
import { slicer, timeSlice, turn, type Clock, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import { split, text, type PathApi } from '../vfs/path-api.js'
import type { Posix } from '../vfs/posix.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { History } from '../tree/history.js'
import { ROOT_INO, S_IFMT, type Inode } from '../tree/inode.js'
import type { ContentThen, Past } from '../tree/past.js'
import { SystemFolder } from '../tree/system-folder.js'
import type { Tree } from '../tree/tree.js'
import { ContentCheck } from './content-check.js'
import type { FormerAvailability } from './former-availability.js'
import { checkPastTime, listThen, lookupThen, timeText as when, type Reading } from './past-listing.js'
import { below, Restorer, type Goal } from './restorer.js'

export interface RestoreParts {
  tree: Tree
  posix: Posix
  files: Files
  chunks: ChunkTable
  clock: Clock
  timers: Pick<Timers, 'nowMs'>
  history: History
  past: Past
  canWrite: boolean
}

/** The loop is had for so long. */
const SLICE_MS = 20

export async function restore(api: PathApi, p: RestoreParts & { content: Pick<FormerAvailability, 'unavailable'> }, path: Buffer, options: RestoreOptions, onProgress?: OnProgress): Promise<RestoreReport> {
  if (!p.canWrite) throw fail('EROFS', 'the drive is read-only on this device, so you can view its history but cannot restore files')
  // What programs have written so far is part of what was.
  await p.posix.sync()
  const run = new Restore(api, p, options, onProgress)
  return run.run(path, options.force ? undefined : new ContentCheck(p.content))
}

/** What a file held at a time, and its inode as it is now. */
export async function contentAt(api: PathApi, p: RestoreParts, path: Buffer, atMs: number): Promise<{ inode: Inode; content: ContentThen }> {
  if (p.canWrite) await p.posix.sync()
  return new Restore(api, p, { atMs }).contentAt(path)
}

class Restore {
  readonly #p: RestoreParts
  readonly #atMs: number
  readonly #to: Buffer | undefined
  readonly #force: boolean
  readonly #onProgress: OnProgress
  readonly #restorer: Restorer
  readonly #pause: () => Promise<void> | undefined

  constructor(api: PathApi, p: RestoreParts, { atMs, to, force, signal }: RestoreOptions, onProgress: OnProgress = () => {}) {
    this.#p = p
    this.#pause = slicer(SLICE_MS, p.timers)
    this.#atMs = Math.floor(atMs)
    this.#to = to === undefined ? undefined : Buffer.from(to)
    this.#force = force ?? false
    this.#onProgress = onProgress
    this.#restorer = new Restorer(api, p, {
      inode: (ino) => this.#inode(ino),
      list: (dir) => this.#list(dir),
      content: (inode, path) => {
        p.past.sync()
        return this.#contentOf(inode, path)
      },
      pause: () => this.#breathe(),
    }, { force: this.#force, onProgress, signal })
  }

  async run(path: Buffer, contents: ContentCheck | undefined): Promise<RestoreReport> {
    await this.#look()
    const then = await this.#resolve(path)
    const { ino } = then.at(-1)!
    const names: Buffer[] = split(this.#to ?? path)
    if (names.length === 0 && !this.#inode(ino).isDir) throw fail('EISDIR', `${text(this.#to ?? path)} is a folder`)
    const goal = this.#restorer.goal(names)
    const there = this.#restorer.there(goal)
    if (this.#to && there && !this.#force) throw fail('EEXIST', `${text(this.#to)} already exists; use --force to replace it`)
    await this.#check(ino, goal, contents)
    await contents?.finish()
    await this.#restorer.restore(ino, names, this.#to ? [] : then.map((step) => step.ino))
    return this.#restorer.report
  }

  async contentAt(path: Buffer): Promise<{ inode: Inode; content: ContentThen }> {
    await this.#look()
    const inode = this.#inode((await this.#resolve(path)).at(-1)!.ino)
    if (!inode.isFile) throw fail(inode.isDir ? 'EISDIR' : 'EOPNOTSUPP', `${text(path)} was not a regular file at that time`)
    return { inode, content: this.#contentOf(inode, path) }
  }

  #inode(ino: number): Inode {
    const inode = this.#p.tree.get(ino)
    if (!inode) throw fail('ENOENT', `the history for ${when(this.#atMs)} has just expired`)
    return inode
  }

  // --- looking --------------------------------------------------------------

  /** Takes in what is not final, in slices. EINVAL if nothing is kept, or not of that time. */
  async #look(): Promise<void> {
    const { history, past, timers } = this.#p
    while (!past.sync(timeSlice(SLICE_MS, timers))) await turn()
    checkPastTime(history, this.#atMs, past.untilMs)
  }

  /** Others get their turn now and then; what came meanwhile is taken in. */
  async #breathe(): Promise<void> {
    await this.#pause()?.then(() => this.#p.past.sync())
    this.#restorer.checkSignal()
  }

  /** What the names of a path stood for then, from the root on. */
  async #resolve(path: Buffer): Promise<{ name: Buffer; ino: number }[]> {
    const { tree } = this.#p
    const out: { name: Buffer; ino: number }[] = [{ name: SLASH, ino: ROOT_INO }]
    for (const name of split(path)) {
      const dir = out.at(-1)!.ino
      if (!tree.get(dir)?.isDir) throw fail('ENOTDIR', `${text(path)}: part of this path was not a folder at ${when(this.#atMs)}`)
      const ino = await this.#read(lookupThen(this.#p, dir, Buffer.from(tree.pastKeyOf(dir, name)), this.#atMs))
      if (ino === 0 || !tree.get(ino)) throw fail('ENOENT', `${text(path)}: no such file or folder existed at ${when(this.#atMs)}; use dfs log to see the history`)
      out.push({ name, ino })
    }
    return out
  }

  /** What was in a directory. */
  async #list(dir: number): Promise<{ name: Buffer; ino: number }[]> {
    const { tree } = this.#p
    const out: { name: Buffer; ino: number }[] = []
    const system = dir === ROOT_INO ? new SystemFolder(tree).ino : 0
    await this.#read(listThen(this.#p, dir, this.#atMs, ({ key, name, ino }) => {
      if (ino !== system) out.push({ name: tree.openName(key, name), ino })
    }))
    return out
  }

  async #read<Result>(reading: Reading<Result>): Promise<Result> {
    for (; ; await this.#breathe()) {
      this.#p.past.sync()
      const step = reading.next()
      if (step.done) return step.value
    }
  }

  /** That all of it is known, and nothing stands in the way. */
  async #check(ino: number, goal: Goal, contents: ContentCheck | undefined): Promise<void> {
    await this.#breathe()
    const inode = this.#inode(ino)
    const there = this.#restorer.there(goal)
    if (there && (there.mode & S_IFMT) !== (inode.mode & S_IFMT) && !this.#force) {
      throw fail('EEXIST', `${text(goal.path)} is now ${there.isDir ? 'a folder' : 'a different type of file'}; use --to to restore to a different path, or --force to replace it`)
    }
    this.#restorer.total++
    const content = inode.isFile && this.#contentOf(inode, goal.path)
    if (content) return contents?.add(goal.path, content)
    if (!inode.isDir) return
    this.#onProgress({ phase: 'scanning', done: this.#restorer.total, total: 0, unit: 'files' })
    const parent = there?.isDir ? there.ino : 0
    for (const { name, ino: child } of await this.#list(ino)) await this.#check(child, { parent, name, path: below(goal.path, name) }, contents)
  }

  #contentOf(inode: Inode, path: Buffer): ContentThen {
    const then = this.#p.past.content(inode.ino, this.#atMs)
    if (!then) throw fail('ENOENT', `the history does not have the contents of ${text(path)} at ${when(this.#atMs)}`)
    return then
  }
}

const SLASH = Buffer.from('/')
