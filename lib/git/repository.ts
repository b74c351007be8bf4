/**
 * Gives the commits that a merge has displaced in one git directory a ref again (docs/internals/merging.md, "Git").
 *
 * It never replaces a file, so it cannot overwrite a ref that git is writing. The names that it chooses depend only on
 * the tree, so two devices that do this at once make the same changes.
 */
import { slicer, type Clock, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import { plainName } from '../tree/conflict-name.js'
import { authorOf, type Inode } from '../tree/inode.js'
import type { Outcome, Tree } from '../tree/tree.js'
import type { Posix } from '../vfs/posix.js'
import { inodeBelow, nameOf } from './directories.js'
import { hasLeft, movesIn, packedRefsIn, tipIn, type Move } from './formats.js'
import { readText } from './read-whole.js'

export const PACKED_REFS = 'packed-refs'
const STASH = 'refs/stash'
const LOGS = 'logs/'
const RENAME_NOREPLACE = 1
/** An older lock file was left by a git that crashed. */
const LOCK_SEC = 60
/** These leave room for git's suffix ".lock" in a name of 255 bytes. */
const MAX_STEM_BYTES = 160
const MAX_DEVICE_BYTES = 40

export interface RepositoryHost {
  readonly tree: Tree
  readonly posix: Posix
  readonly reader: Pick<ReadEngine, 'start'>
  readonly clock: Clock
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

export function pathOfCopy(tree: Tree, folderPath: string, copy: Inode): string {
  return folderPath + plainName(Buffer.from(nameOf(tree, copy), 'latin1')).toString('latin1')
}

/** Whether a file of a git directory holds tips. Git ignores lock files and hidden files. */
export function holdsTips(path: string): boolean {
  return /^(packed-refs$|(logs\/)?(HEAD$|refs\/))/.test(path) && !/\.lock$|\/\./.test(path)
}

export class Repository {
  readonly #host: RepositoryHost
  readonly #gitDir: Inode
  /** The git directory that has the branches. It differs for a linked work tree. */
  readonly #commonDir: Inode
  readonly #versions: readonly Version[]
  readonly #moves = new Map<string, Move[]>()
  #packed: { of: Inode | undefined; tips: Map<string, string> } | undefined

  constructor(host: RepositoryHost, gitDir: Inode, versions: readonly Version[]) {
    this.#host = host
    this.#gitDir = gitDir
    const isLinked = inodeBelow(host.tree, gitDir, 'commondir') !== undefined
    this.#commonDir = (isLinked && inodeBelow(host.tree, gitDir, '../..')) || gitDir
    this.#versions = versions
  }

  /** Throws a DfsError if it has to be repeated later, because content is missing or git holds a lock. */
  async tidy(): Promise<void> {
    const isLog = ({ path }: Version): boolean => path.startsWith(LOGS)
    // The reflogs come last, because they tell which of the other versions are outdated.
    for (const version of this.#versions) if (!isLog(version)) await this.#tidyRefs(version)
    for (const version of this.#versions) if (isLog(version)) await this.#tidyLog(version)
  }

  async #tidyRefs(version: Version): Promise<void> {
    const { file, path, onlyRef, isCopy } = version
    const text = await readText(this.#host.reader, file)
    if (path === PACKED_REFS) {
      const tips = packedRefsIn(text)
      if (!tips) return
      const current = isCopy ? await this.#packedTips() : undefined
      const differing = [...tips].filter(([ref, tip]) => (onlyRef ?? ref) === ref && current?.get(ref) !== tip)
      await this.#keepAll(differing, file)
    } else {
      const tip = tipIn(text)
      const name = tip && (await this.#nameFor(path, tip, file))
      if (name && isCopy && name !== path) return this.#move(file, this.#dirOf(name), name)
      if (name) await this.#keepAll([[path, tip]], file)
    }
    if (isCopy) await this.#remove(file)
  }

  /** Git complains about the name of a reflog's copy. Under a valid name, its entries expire as usual. */
  async #tidyLog({ file, path }: Version): Promise<void> {
    const { tree, reader } = this.#host
    if (path === LOGS + STASH) {
      const stashes = movesIn(await readText(reader, file)).map(({ to }): [string, string] => [STASH, to])
      await this.#keepAll(stashes, file)
    }
    const id = tree.globalId(file)
    const mark = `${id.toString('hex', 0, 2)}${id.readUIntLE(16, 6).toString(16)}`
    await this.#move(file, this.#gitDir, this.#marked(path, file, mark))
  }

  /**
   * Writes refs until a pass finds nothing to write. A git that had not seen a new ref yet may overwrite it, and the
   * next pass notices that.
   */
  async #keepAll(tips: readonly [ref: string, tip: string][], source: Inode): Promise<void> {
    const pause = slicer(8, this.#host.timers)
    for (let hasWritten = true; hasWritten;) {
      hasWritten = false
      for (const [ref, tip] of tips) {
        const name = await this.#nameFor(ref, tip, source)
        if (name) await this.#write(name, tip)
        hasWritten ||= name !== undefined
        await pause()
      }
      if (hasWritten) await this.#host.posix.watchers.told()
    }
  }

  /** The ref that should hold `tip`, which `ref` had on some device. Undefined if the tip needs none. */
  async #nameFor(ref: string, tip: string, source: Inode): Promise<string | undefined> {
    this.#refuseLocked(ref)
    const loose = this.#at(ref)
    const current = loose?.isFile ? tipIn(await readText(this.#host.reader, loose)) : await this.#packedTip(ref)
    if (current === tip) return undefined
    const moves = await this.#movesOf(ref)
    if (ref === STASH ? moves.some(({ to }) => to === tip) : hasLeft(moves, tip)) return undefined
    // The stash and a detached HEAD become branches.
    const home = ref.split('/').length > 2 ? ref : `refs/heads/${ref.replace('refs/', '')}`
    const marked = this.#marked(this.#isBelowFile(home) ? flattened(home) : home, source, tip.slice(0, 7))
    if (this.#at(marked) || (await this.#packedTip(marked))) return undefined
    const isFree = home === ref && !loose && !this.#isBelowFile(ref)
    return isFree && (current === undefined || hasLeft(moves, current)) ? ref : marked
  }

  #marked(path: string, source: Inode, mark: string): string {
    const device = this.#host.tree.rows.author(authorOf(source)).replace(/\W+/g, '-').slice(0, MAX_DEVICE_BYTES)
    return `${path.slice(0, path.lastIndexOf('/') + 1 + MAX_STEM_BYTES)}-conflict-${device || 'unknown'}-${mark}`
  }

  #refuseLocked(ref: string): void {
    const locks = [this.#at(`${ref}.lock`), inodeBelow(this.#host.tree, this.#commonDir, `${PACKED_REFS}.lock`)]
    const nowSec = this.#host.clock.now().sec
    if (locks.some((lock) => lock && Math.abs(nowSec - lock.mtime) < LOCK_SEC)) throw fail('EBUSY', 'git is running')
  }

  // --- reading --------------------------------------------------------------

  #dirOf(ref: string): Inode {
    return /^(HEAD|refs\/(bisect|worktree|rewritten)\/)/.test(ref) ? this.#gitDir : this.#commonDir
  }

  #at(ref: string): Inode | undefined {
    return inodeBelow(this.#host.tree, this.#dirOf(ref), ref)
  }

  /** The branch `a` leaves no room for `a/b`. */
  #isBelowFile(ref: string): boolean {
    for (let slash = ref.indexOf('/'); slash > 0; slash = ref.indexOf('/', slash + 1))
      if (this.#at(ref.slice(0, slash))?.isDir === false) return true
    return false
  }

  async #packedTips(): Promise<Map<string, string>> {
    const of = inodeBelow(this.#host.tree, this.#commonDir, PACKED_REFS)
    if (!this.#packed || this.#packed.of !== of)
      this.#packed = { of, tips: packedRefsIn(await readText(this.#host.reader, of)) ?? new Map() }
    return this.#packed.tips
  }

  async #packedTip(ref: string): Promise<string | undefined> {
    return (await this.#packedTips()).get(ref)
  }

  /** The moves in a ref's log and in its copies. For the stash, only the entries that `git stash list` shows. */
  async #movesOf(ref: string): Promise<Move[]> {
    if (!this.#moves.has(ref)) {
      const { tree, reader } = this.#host
      const copies = this.#versions.filter(({ path }) => ref !== STASH && path === LOGS + ref).map(({ file }) => file)
      const logs = [inodeBelow(tree, this.#dirOf(ref), LOGS + ref), ...copies]
      this.#moves.set(ref, movesIn(...(await Promise.all(logs.map((log) => readText(reader, log))))))
    }
    return this.#moves.get(ref)!
  }

  // --- changing ---------------------------------------------------------------

  async #write(ref: string, tip: string): Promise<void> {
    const { posix, clock } = this.#host
    const [dir, name] = await this.#placeFor(this.#dirOf(ref), ref)
    this.#refuseLocked(ref)
    const content = { data: Buffer.from(`${tip}\n`), xattrs: [], mtime: clock.now() }
    this.#created(dir, name, posix.makeWhole(dir.ino, name, dir, content) ?? 'EBUSY')
  }

  async #move(copy: Inode, top: Inode, path: string): Promise<void> {
    const { posix } = this.#host
    const [dir, name] = await this.#placeFor(top, path)
    const [from, oldName] = this.#placeOf(copy)
    check(await posix.rename(from, oldName, dir.ino, name, RENAME_NOREPLACE))
    posix.watchers.tell(null, (watcher) => watcher.entryChanged(from, oldName))
    posix.watchers.tell(null, (watcher) => watcher.entryChanged(dir.ino, name))
    posix.watchers.events.moved(from, oldName, dir.ino, name, copy.ino, undefined)
  }

  async #remove(copy: Inode): Promise<void> {
    const { posix } = this.#host
    const [dir, name] = this.#placeOf(copy)
    check(await posix.unlink(dir, name, false))
    posix.watchers.tell(null, (watcher) => watcher.entryChanged(dir, name))
    posix.watchers.events.removed(dir, name, copy.ino, false)
  }

  /** Throws EBUSY if the file is no conflict copy any more, or if a previous version is shown under its name. */
  #placeOf(copy: Inode): [dir: number, name: Buffer] {
    const { tree, posix } = this.#host
    const name = Buffer.from(nameOf(tree, copy), 'latin1')
    if (!tree.rows.conflicts.has(copy.ino) || posix.lookup(copy.parent, name) !== copy) check('EBUSY')
    return [copy.parent, name]
  }

  /** Creates the missing folders of a path, each with the owner and permissions of its parent. */
  async #placeFor(top: Inode, path: string): Promise<[dir: Inode, name: Buffer]> {
    const { tree, posix } = this.#host
    const names = path.split('/').map((name) => Buffer.from(name, 'latin1'))
    let dir = top
    for (const name of names.slice(0, -1))
      dir =
        tree.get(tree.lookup(dir, name)) ?? this.#created(dir, name, await posix.make(dir.ino, name, dir.mode, 0, dir))
    return [dir, names.at(-1)!]
  }

  #created(dir: Inode, name: Buffer, made: Inode | Outcome): Inode {
    const { watchers } = this.#host.posix
    if (typeof made === 'string') throw fail(made || 'EIO', 'cannot create a ref')
    watchers.tell(null, (watcher) => watcher.entryChanged(dir.ino, name))
    watchers.events.created(dir.ino, name, made)
    return made
  }
}

function flattened(ref: string): string {
  return `refs/heads/${ref.split('/').slice(2).join('-')}`
}

function check(outcome: Outcome): void {
  if (outcome !== '') throw fail(outcome, 'cannot rename or remove the copy of a ref')
}
