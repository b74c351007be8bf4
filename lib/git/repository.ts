/**
 * Gives the commits that a merge has displaced in one git directory a ref again (docs/internals/units.md, "Git").
 *
 * It never replaces a ref, so it cannot overwrite a ref that git is writing. The names that it chooses depend only on
 * the tree, so two devices that do this at once make the same changes.
 */
import { slicer, type Timers } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import { conflictName, isConflictName, plainName } from '../tree/conflict-name.js'
import { authorOf, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { nameOf } from './directories.js'
import { eachLine, foldersOf, packedRefsIn, Reflog, tipIn, type PackedRefs, type Pause } from './formats.js'
import { GitFiles, type GitFilesHost } from './git-files.js'
import { LOCK_SEC, MAX_LINE_FILE_BYTES, MAX_PACKED_REFS_BYTES, MAX_REFLOG_BYTES, MAX_SHALLOW_BYTES } from './limits.js'
import { isObject } from './pruned-objects.js'

export const PACKED_REFS = 'packed-refs'
const SHALLOW = 'shallow'
const STASH = 'refs/stash'
const LOGS = 'logs/'
/** The only reference to the uncommitted work that git has put aside for a rebase or a merge. */
const AUTOSTASH = /^(rebase-(merge|apply)\/autostash|MERGE_AUTOSTASH)$/
/** These leave room for git's suffix ".lock" in a name of 255 bytes. */
const MAX_STEM_BYTES = 160
const MAX_DEVICE_BYTES = 40
/** The number of conflict names that are tried for one entry. */
const MAX_NAME_TRIES = 100
/** A limit is exceeded, the copy is gone, or something that git never creates is in the way. A retry would not help. */
export const LASTING_ERRORS = ['EFBIG', 'EINVAL', 'ENAMETOOLONG', 'ENOTDIR', 'EISDIR', 'EPERM'] as const

/** Repository reaches files only through GitFiles. */
export interface RepositoryHost extends GitFilesHost {
  readonly timers: Timers
}

/** A version of the file at `path` in a git directory, which may have lost that name. */
export interface Version {
  readonly file: Inode
  readonly path: string
  /** For `packed-refs`: the one ref that matters. */
  readonly onlyRef?: string | undefined
  readonly isCopy: boolean
}

/** The name counts, because a copy that a merge has brought back after its removal is not registered as one. */
export function hasConflictName(tree: Tree, file: Inode): boolean {
  return isConflictName(Buffer.from(nameOf(tree, file), 'latin1'))
}

export function pathOfCopy(tree: Tree, folderPath: string, copy: Inode): string {
  return folderPath + plainName(Buffer.from(nameOf(tree, copy), 'latin1')).toString('latin1')
}

/** Whether a file of a git directory holds tips, or the ends of a shallow history. Git ignores lock files and hidden files. */
export function holdsTips(path: string): boolean {
  if (AUTOSTASH.test(path)) return true
  return /^(packed-refs$|shallow$|(logs\/)?(HEAD$|refs\/))/.test(path) && !/\.lock$|\/\./.test(path)
}

/** Whether git removes the folder at this path when it is empty, and creates it again when it needs it. */
export function isTransientFolder(path: string): boolean {
  return /^(objects\/[0-9a-f]{2}$|(logs\/)?refs\/)/.test(path)
}

/** The name under which `source` keeps a tip that it had for the ref `path`. */
export function conflictRef(tree: Pick<Tree, 'rows'>, path: string, source: Inode, mark: string): string {
  const device = tree.rows.author(authorOf(source)).replace(/\W+/g, '-').slice(0, MAX_DEVICE_BYTES)
  return `${path.slice(0, path.lastIndexOf('/') + 1 + MAX_STEM_BYTES)}-conflict-${device || 'unknown'}-${mark}`
}

export class Repository {
  readonly #host: Pick<RepositoryHost, 'clock'> & { readonly tree: Pick<Tree, 'globalId' | 'rows'> }
  readonly #files: GitFiles
  readonly #versions: readonly Version[]
  readonly #pause: Pause
  /** The copies of reflogs, by path. */
  readonly #logCopies = new Map<string, Inode[]>()
  readonly #reflogs = new Map<string, Reflog>()
  /** Each version of `packed-refs` is parsed once. */
  readonly #packed = new Map<Inode | undefined, PackedRefs | undefined>()

  /** Throws EBUSY if `gitDir` is no longer a git directory. */
  constructor(host: RepositoryHost, gitDir: Inode, versions: readonly Version[]) {
    this.#host = host
    this.#files = new GitFiles(host, gitDir)
    this.#versions = versions
    this.#pause = slicer(8, host.timers)
    for (const { path, file } of versions.filter(isLog)) {
      if (!this.#logCopies.has(path)) this.#logCopies.set(path, [])
      this.#logCopies.get(path)!.push(file)
    }
  }

  /**
   * Throws a DfsError if it has to be repeated later, because content is missing or git holds a lock. A version that
   * cannot be tidied at all stays as it is.
   */
  async tidy(): Promise<void> {
    const files = this.#versions.filter(({ file }) => file.isFile)
    const folders = this.#versions.filter(({ file }) => file.isDir)
    const objects = files.filter(({ path }) => isObject(path))
    const shallow = files.filter(({ path }) => path === SHALLOW)
    const refs = files.filter((version) => !isLog(version) && !isObject(version.path) && version.path !== SHALLOW)
    await this.#each(folders, (version) => this.#joinFolder(version))
    await this.#each(objects, ({ file, path }) => this.#files.bringBack(file, this.#files.own + path))
    await this.#each(refs, (version) => this.#tidyRefs(version))
    await this.#each(shallow.length > 0 ? [shallow] : [], (versions) => this.#addShallow(versions))
    // The reflogs come last, because they tell which of the other versions are outdated.
    await this.#each(files.filter(isLog), (version) => this.#tidyLog(version))
  }

  async #each<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
    for (const item of items) {
      try {
        await work(item)
      } catch (error) {
        if (!LASTING_ERRORS.some((code) => isDfsError(error, code))) throw error
      }
      await this.#pause()
    }
  }

  /** Moves the entries of a folder's copy into the folder. One whose name is taken becomes a copy for a later pass. */
  async #joinFolder({ file: copy, path }: Version): Promise<void> {
    const files = this.#files
    const from = this.#pathOfCopy(copy)
    const rival = files.at(files.own + path)
    // The branch `a` gives way to `a/b`, as it does in a merge.
    if (rival?.isFile) {
      this.#refuseLocked(path)
      await files.rename(rival, files.own + path, this.#freePath(path, rival))
    }
    for (const [name, entry] of files.list(from)) {
      const [source, wanted] = [from, path].map((folder) => `${folder}/${name.toString('latin1')}`)
      if (entry.isFile && isObject(wanted) && files.at(files.own + wanted)) await files.remove(entry, source)
      else await files.rename(entry, source, this.#freePath(wanted, entry))
      await this.#pause()
    }
    await files.remove(copy, from)
  }

  /** The place for `entry` at `path`, with a conflict name if that is taken. */
  #freePath(path: string, entry: Inode): string {
    const start = path.lastIndexOf('/') + 1
    const name = Buffer.from(path.slice(start), 'latin1')
    const placeOf = (last: Buffer): string => this.#files.own + path.slice(0, start) + last.toString('latin1')
    let tries = 0
    const isTaken = (wanted: Buffer): boolean => {
      if (++tries > MAX_NAME_TRIES) throw fail('EFBIG', 'a file of a git directory has too many copies')
      return this.#files.at(placeOf(wanted)) !== undefined
    }
    return placeOf(isTaken(name) ? conflictName(name, this.#authorOf(entry), entry.mtime, isTaken) : name)
  }

  async #tidyRefs({ file, path, onlyRef, isCopy }: Version): Promise<void> {
    if (path === PACKED_REFS) {
      const { tips } = await this.#parsed(file)
      if (onlyRef) await this.#separate(onlyRef)
      const current = isCopy ? (await this.#packedRefs()).tips : undefined
      const differing: [string, string][] = []
      for (const ref of onlyRef ? [onlyRef] : tips.keys()) {
        const tip = tips.get(ref)
        if (tip && current?.get(ref) !== tip) differing.push([ref, tip])
        await this.#pause()
      }
      await this.#keepAll(differing, file)
    } else {
      const tip = await this.#tipIn(file)
      const name = tip && (await this.#nameFor(path, tip, file))
      if (name && isCopy && name !== path) return this.#files.rename(file, this.#pathOfCopy(file), this.#placeOf(name))
      if (name) await this.#keepAll([[path, tip]], file)
    }
    if (isCopy) await this.#files.remove(file, this.#pathOfCopy(file))
  }

  /** Git looks for the parents of every commit that this file does not list, so it needs the lines of all versions. */
  async #addShallow(versions: readonly Version[]): Promise<void> {
    const files = this.#files
    const current = files.at(SHALLOW)
    const lines = new Set<string>()
    let bytes = 0
    const add = async (file: Inode | undefined): Promise<boolean> => {
      const before = lines.size
      await eachLine(await files.read(file, MAX_SHALLOW_BYTES), this.#pause, (line) => {
        const tip = tipIn(line)
        if (!tip || lines.has(tip)) return
        lines.add(tip)
        if ((bytes += tip.length + 1) > MAX_SHALLOW_BYTES) throw fail('EFBIG', 'the file shallow would be too large')
      })
      return lines.size > before
    }
    await add(current)
    const sources = current?.isFile ? [current] : []
    const known = lines.size
    for (const { file } of versions) if (await add(file)) sources.push(file)
    if (lines.size > known) {
      const lockPath = `${SHALLOW}.lock`
      if (current?.isDir) throw fail('EISDIR', 'the file shallow cannot be replaced')
      const lock = await files.write(lockPath, [...lines].sort().join('\n'), sources, () => this.#refuseLocked(SHALLOW))
      if (files.at(SHALLOW)?.ino !== current?.ino) {
        await files.remove(lock, lockPath)
        throw fail('EBUSY', 'git is running')
      }
      await files.rename(lock, lockPath, SHALLOW, { replaces: true })
    }
    const copies = versions.filter(({ isCopy }) => isCopy)
    await this.#each(copies, ({ file }) => files.remove(file, this.#pathOfCopy(file)))
  }

  /** Renames a loose ref that a packed one leaves no room for. */
  async #separate(ref: string): Promise<void> {
    const loose = this.#at(ref)
    const tip = loose?.isFile && (await this.#clashes(ref)) && (await this.#tipIn(loose))
    if (!tip) return
    this.#refuseLocked(ref)
    const name = conflictRef(this.#host.tree, flattened(ref), loose, tip.slice(0, 7))
    if (this.#at(name)) return
    await this.#moveLog(ref, name)
    await this.#files.rename(loose, this.#placeOf(ref), this.#placeOf(name))
  }

  /** Git complains about the name of a reflog's copy. Under a valid name, its entries expire as usual. */
  async #tidyLog({ file, path }: Version): Promise<void> {
    if (path === LOGS + STASH) {
      const { tips } = await Reflog.of([await this.#files.read(file, MAX_REFLOG_BYTES)], this.#pause)
      await this.#keepAll(
        tips.map((tip) => [STASH, tip]),
        file,
      )
    }
    const id = this.#host.tree.globalId(file)
    const mark = `${id.toString('hex', 0, 2)}${id.readUIntLE(16, 6).toString(16)}`
    const to = this.#files.own + conflictRef(this.#host.tree, path, file, mark)
    if (!this.#files.at(to)) await this.#files.rename(file, this.#pathOfCopy(file), to)
  }

  /**
   * Writes refs until a pass finds nothing to write. A git that had not seen a new ref yet may overwrite it, and the
   * next pass notices that.
   */
  async #keepAll(tips: readonly [ref: string, tip: string][], source: Inode): Promise<void> {
    for (let hasWritten = true; hasWritten;) {
      hasWritten = false
      for (const [ref, tip] of tips) {
        const name = await this.#nameFor(ref, tip, source)
        if (name && (await this.#clashes(ref))) await this.#moveLog(ref, name)
        if (name) await this.#files.write(this.#placeOf(name), tip, [source], () => this.#refuseLocked(name))
        hasWritten ||= name !== undefined
        await this.#pause()
      }
      if (hasWritten) await this.#files.announced()
    }
  }

  /** The ref that should hold `tip`, which `ref` had on some device. Undefined if the tip needs none. */
  async #nameFor(ref: string, tip: string, source: Inode): Promise<string | undefined> {
    this.#refuseLocked(ref)
    const loose = this.#at(ref)
    const current = loose?.isFile ? await this.#tipIn(loose) : await this.#packedTip(ref)
    // The next stash replaces the current one, so only the list keeps it.
    if (current === tip && (ref !== STASH || (await this.#reflogOf(ref)).lists(tip))) return undefined
    const log = await this.#reflogOf(ref)
    if (ref === STASH && log.lists(tip)) return !loose && isNewestStash(log, tip, current) ? ref : undefined
    if (ref !== STASH && log.hasLeft(tip)) return undefined
    // The stash and a detached HEAD become branches.
    const stem = AUTOSTASH.test(ref) ? 'stash' : ref.replace('refs/', '')
    const home = ref.split('/').length > 2 ? ref : `refs/heads/${stem}`
    const clashes = await this.#clashes(home)
    const marked = conflictRef(this.#host.tree, clashes ? flattened(home) : home, source, tip.slice(0, 7))
    if (this.#at(marked) || (await this.#packedTip(marked))) return undefined
    const isFree = home === ref && !loose && !clashes
    return isFree && (current === undefined || log.hasLeft(current)) ? ref : marked
  }

  #authorOf(file: Inode): string {
    return this.#host.tree.rows.author(authorOf(file))
  }

  #refuseLocked(ref: string): void {
    const locks = [this.#at(`${ref}.lock`), this.#files.at(`${PACKED_REFS}.lock`)]
    const nowSec = this.#host.clock.now().sec
    if (locks.some((lock) => lock && Math.abs(nowSec - lock.mtime) < LOCK_SEC)) throw fail('EBUSY', 'git is running')
  }

  /** The log of a ref that has given way would be in the way of the other ref's log. */
  async #moveLog(ref: string, newRef: string): Promise<void> {
    const [from, to] = [this.#placeOf(ref, LOGS), this.#placeOf(newRef, LOGS)]
    const log = this.#files.at(from)
    if (log?.isFile && !this.#files.at(to)) await this.#files.rename(log, from, to)
  }

  // --- reading --------------------------------------------------------------

  /** The path of a ref, or with `LOGS`, of its log. Each work tree has some refs of its own. */
  #placeOf(ref: string, folder = ''): string {
    const isOwn = /^(HEAD|refs\/(bisect|worktree|rewritten)\/)/.test(ref) || AUTOSTASH.test(ref)
    return (isOwn ? this.#files.own : '') + folder + ref
  }

  /** Throws EINVAL if another device has tidied up the copy meanwhile. */
  #pathOfCopy(copy: Inode): string {
    return this.#files.pathOf(copy, isConflictName)
  }

  #at(ref: string): Inode | undefined {
    return this.#files.at(this.#placeOf(ref))
  }

  async #tipIn(file: Inode): Promise<string | undefined> {
    return tipIn(await this.#files.read(file, MAX_LINE_FILE_BYTES))
  }

  /** The branches `a` and `a/b` leave no room for each other. */
  async #clashes(ref: string): Promise<boolean> {
    const { tips, folders } = await this.#packedRefs()
    return folders.has(ref) || foldersOf(ref).some((path) => tips.has(path) || this.#at(path)?.isDir === false)
  }

  #packedRefs(): Promise<PackedRefs> {
    return this.#parsed(this.#files.at(PACKED_REFS))
  }

  /** Throws EINVAL for a malformed file. Taking it for an empty one would hide its tips behind new loose refs. */
  async #parsed(file: Inode | undefined): Promise<PackedRefs> {
    if (!this.#packed.has(file))
      this.#packed.set(file, await packedRefsIn(await this.#files.read(file, MAX_PACKED_REFS_BYTES), this.#pause))
    const packed = this.#packed.get(file)
    if (!packed) throw fail('EINVAL', 'packed-refs is malformed')
    return packed
  }

  async #packedTip(ref: string): Promise<string | undefined> {
    return (await this.#packedRefs()).tips.get(ref)
  }

  /**
   * A ref's log and its copies. For the stash, only the entries that `git stash list` shows. Logs that are too large
   * count as empty, so that no tip is taken for outdated.
   */
  async #reflogOf(ref: string): Promise<Reflog> {
    if (!this.#reflogs.has(ref)) {
      const copies = (ref !== STASH && this.#logCopies.get(LOGS + ref)) || []
      const logs = [this.#files.at(this.#placeOf(ref, LOGS)), ...copies]
      const isTooLarge = logs.reduce((bytes, log) => bytes + (log?.size ?? 0), 0) > MAX_REFLOG_BYTES
      const texts: string[] = []
      for (const log of isTooLarge ? [] : logs) {
        texts.push(await this.#files.read(log, MAX_REFLOG_BYTES))
        await this.#pause()
      }
      this.#reflogs.set(ref, await Reflog.of(texts, this.#pause))
    }
    return this.#reflogs.get(ref)!
  }
}

function isLog({ path }: Version): boolean {
  return path.startsWith(LOGS)
}

/** Whether `tip` should take the place of the `packed` stash. Without the ref, git ignores the list of stashes. */
function isNewestStash(stashes: Reflog, tip: string, packed: string | undefined): boolean {
  return stashes.newest === tip && (packed === undefined || stashes.lists(packed))
}

function flattened(ref: string): string {
  return `refs/heads/${ref.split('/').slice(2).join('-')}`
}
