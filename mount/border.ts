/**
 * The calls on names where the shared tree meets the local folders (docs/reference/local-folders.md): in a shared
 * directory that has local folders or is about to get one. lib/local/anchors.ts explains holders and anchors.
 */
import type { Drive } from '../lib/drive.js'
import { isDfsError } from '../lib/errors.js'
import { entriesOf } from '../lib/tree/walk.js'
import { MAX_NAME_BYTES } from '../lib/limits.js'
import type { Anchors } from '../lib/local/anchors.js'
import { announce, inodeAt, RENAME_NOREPLACE, type Place } from '../lib/local/side.js'
import type { Inode } from '../lib/tree/inode.js'
import { readNote } from '../lib/util/note-file.js'
import * as E from './errno.js'
import type { Filesystem } from './filesystem.js'
import type { KeptMount } from './kept/kept-mount.js'
import { DOTS_COOKIE, inoOf, isLocal, LocalFiles, nodeOf, then, type LocalOptions } from './local-files.js'
import type { Attr, Caller, DirSink, Errno, Notifier, Reply } from './operations.js'
import { notFound } from './past-files.js'

/** Added to the name of a shared entry that a local folder hides. */
const SHARED_SUFFIX = Buffer.from(' (shared)')
/** Cargo creates `target` under a temporary name, puts this file into it, and renames it. */
const CACHE_TAG = Buffer.from('CACHEDIR.TAG')
const MAX_CACHE_TAG_BYTES = 4096
/** A listing continues with the local folders from this cookie on. The cookies of a tree have at most 49 bits. */
export const FIRST_LOCAL_COOKIE = 2 ** 50
const RENAME_EXCHANGE = 2
const RENAME_WHITEOUT = 4

export type BorderDrive = Pick<Drive, 'local' | 'tree' | 'posix' | 'files' | 'reader'>

/** What a name in a mount stands for. `dir` is a node: that of the holder for an anchor. */
interface Meant extends Place {
  readonly kind: 'shared' | 'anchor' | 'local'
}

export class Border {
  /**
   * The shared directories that a rename has replaced with local ones. Until the kernel has dropped the name, it gets
   * ESTALE for them, which makes it look the path up again.
   */
  readonly replaced = new Set<number>()
  readonly #shared: Filesystem
  readonly #drive: BorderDrive
  readonly #options: LocalOptions
  readonly #kept: KeptMount | undefined
  #notifier: Notifier | undefined
  #local: LocalFiles | undefined

  constructor(shared: Filesystem, drive: BorderDrive, options: LocalOptions, kept?: KeptMount) {
    this.#kept = kept
    this.#shared = shared
    this.#drive = drive
    this.#options = options
  }

  init(notifier: Notifier | undefined): void {
    this.#notifier = notifier
    // Files that are open already need their file system now.
    if (this.#kept?.hasLocalNodes) void this.local
  }

  async destroy(): Promise<void> {
    await this.#local?.destroy()
  }

  /** Only to be used once the local store is open, which it is if the kernel knows a local node. */
  get local(): LocalFiles {
    if (this.#local) return this.#local
    const { local, anchors } = this.#drive.local.opened!
    this.#local = new LocalFiles(local, anchors, this.#options, this.#kept?.side('local'))
    this.#local.init(this.#notifier)
    return this.#local
  }

  /** Whether the shared drive alone knows all names in a shared directory. */
  isPlain(dir: number): boolean {
    const { opened } = this.#drive.local
    return opened === undefined || (opened.anchors.holderOf(dir) === 0 && !this.replaced.has(dir))
  }

  /** The error for creating `name` in a directory that is not plain, or 0 if the shared drive decides. */
  refusal(dir: number, name: Buffer): Errno {
    if (this.replaced.has(dir)) return E.ESTALE
    const meant = this.#meant(dir, name)
    return meant.kind === 'shared' && meant.name === name ? 0 : E.EEXIST
  }

  lookup(dir: number, name: Buffer, caller: Caller): Reply<Attr> {
    if (this.replaced.has(dir)) return E.ESTALE
    const meant = this.#meant(dir, name)
    if (meant.kind === 'anchor') return this.local.lookup(meant.dir, name, caller)
    const found = this.#shared.lookup(dir, meant.name, caller)
    if (!withoutSuffix(name)) return found
    // Changes are announced under the real name, so the kernel must not cache this one. It does not if the call throws.
    if (found === E.ENOENT) throw notFound()
    return then(found, (attr) => Object.create(attr, { ttlSeconds: { value: 0 } }) as Attr)
  }

  readdir(dir: number, cookie: number, sink: DirSink): Reply<0> {
    const holder = this.#drive.local.opened?.anchors.holderOf(dir) ?? 0
    if (cookie < FIRST_LOCAL_COOKIE) {
      if (this.replaced.has(dir)) return E.ESTALE
      const { errno, isFull } = this.#listShared(dir, cookie, sink)
      if (errno !== 0 || isFull) return errno
    }
    if (holder === 0) return 0
    return this.local.readdir(nodeOf(holder), Math.max(DOTS_COOKIE, cookie - FIRST_LOCAL_COOKIE), {
      plus: sink.plus,
      add: (name, node, mode, next, attr) => sink.add(name, node, mode, FIRST_LOCAL_COOKIE + next, attr),
    })
  }

  /** Creates a folder that matches a pattern. It is local unless git tracks files in it. */
  async mkdir(dir: number, given: Buffer, mode: number, umask: number, caller: Caller): Promise<Attr | Errno> {
    const name = Buffer.from(given)
    if (await this.#drive.local.tracked.mayBeTracked({ dir, name }, isGit(caller)))
      return this.#shared.mkdir(dir, name, mode, umask, caller)
    if (inodeAt(this.#drive, { dir, name })) return E.EEXIST
    return this.#inHolder(dir, async (holder) => {
      const made = await this.local.mkdir(holder, name, mode, umask, caller)
      this.#shared.named(dir, name)
      return made
    })
  }

  unlink(dir: number, name: Buffer, caller: Caller): Reply<0> {
    if (this.replaced.has(dir)) return E.ESTALE
    const meant = this.#meant(dir, name)
    return meant.kind === 'anchor' ? E.EISDIR : this.#shared.unlink(dir, meant.name, caller)
  }

  rmdir(dir: number, name: Buffer, caller: Caller): Reply<0> {
    const meant = this.#meant(dir, name)
    if (meant.kind === 'anchor') return this.#removeAnchor(dir, copied(meant), caller)
    return this.#hasAnchors(meant) ? E.ENOTEMPTY : this.#shared.rmdir(dir, meant.name, caller)
  }

  /** At least one of the two directories is shared. */
  rename(
    dir: number,
    name: Buffer,
    newDir: number,
    newName: Buffer,
    flags: number,
    caller: Caller,
    answer?: () => void,
  ): Reply<0> {
    if (this.replaced.has(dir) || this.replaced.has(newDir)) return E.ESTALE
    const [from, to] = [this.#meant(dir, name), this.#meant(newDir, newName)]
    if (from.kind !== 'shared') return this.#renameLocal(dir, copied(from), newDir, copied(to), flags, caller)
    const isExchange = (flags & RENAME_EXCHANGE) !== 0
    if (to.kind === 'anchor' && !isExchange && this.#hasEntries(to)) return E.ENOTEMPTY
    if (to.kind !== 'shared') return E.EXDEV
    if (!isExchange && this.#hasAnchors(to)) return E.ENOTEMPTY
    if ((flags & ~RENAME_NOREPLACE) === 0 && this.#isNewCache(from, to))
      return this.#renameCache(copied(from), copied(to), flags, caller)
    return this.#shared.rename(dir, from.name, newDir, to.name, flags, caller, answer)
  }

  // --- inside ---------------------------------------------------------------

  get #anchors(): Anchors {
    return this.#drive.local.opened!.anchors
  }

  #meant(dir: number, name: Buffer): Meant {
    if (isLocal(dir)) return { kind: 'local', dir, name }
    if (this.isPlain(dir)) return { kind: 'shared', dir, name }
    if (this.#anchors.at({ dir, name })) return { kind: 'anchor', dir: nodeOf(this.#anchors.holderOf(dir)), name }
    const hidden = withoutSuffix(name)
    const isAlias = hidden && this.#anchors.at({ dir, name: hidden }) && this.#aliasOf(dir, hidden)
    return { kind: 'shared', dir, name: isAlias ? hidden : name }
  }

  /** The name under which a hidden shared entry is shown. Undefined if there is no such entry, or no free name. */
  #aliasOf(dir: number, name: Buffer): Buffer | undefined {
    const alias = { dir, name: Buffer.concat([name, SHARED_SUFFIX]) }
    if (alias.name.length > MAX_NAME_BYTES || !inodeAt(this.#drive, { dir, name })) return undefined
    return (inodeAt(this.#drive, alias) ?? this.#anchors.at(alias)) ? undefined : alias.name
  }

  #listShared(dir: number, cookie: number, sink: DirSink): { errno: Errno; isFull: boolean } {
    let isFull = false
    const withheld: number[] = []
    // Filesystem.readdir never waits.
    const errno = this.#shared.readdir(dir, cookie, {
      plus: sink.plus,
      add: (name, node, mode, next, attr) => {
        const isHidden = this.#anchors.at({ dir, name }) !== undefined
        const shown = isHidden ? this.#aliasOf(dir, name) : name
        isFull = shown !== undefined && !sink.add(shown, node, mode, next, isHidden ? undefined : attr)
        if (isHidden && !isFull && sink.plus && attr) withheld.push(node)
        return !isFull
      },
    }) as Errno
    // The file system has counted a lookup that the kernel did not get.
    for (const node of withheld) this.#shared.forget(node, 1)
    return { errno, isFull }
  }

  /** Runs a call that may add an anchor to the shared directory `dir`. */
  async #inHolder<T>(dir: number, call: (holder: number) => Promise<T>): Promise<T> {
    const { anchors } = await this.#drive.local.open()
    return anchors.withHolder(dir, (holder) => call(nodeOf(holder)))
  }

  async #removeAnchor(dir: number, anchor: Meant, caller: Caller): Promise<Errno> {
    const errno = await this.local.rmdir(anchor.dir, anchor.name, caller)
    if (errno === 0) await this.#left(dir, anchor)
    return errno
  }

  /** An anchor has left the shared directory `dir`. */
  async #left(dir: number, { dir: holder, name }: Meant): Promise<void> {
    if (inodeAt(this.#drive, { dir, name })) announce(this.#drive, { dir, name })
    else this.#shared.named(dir, name)
    await this.#anchors.prune(inoOf(holder))
  }

  /**
   * A local folder stays local under any name. A folder inside it may leave only for a name that would be local anyway:
   * otherwise the call fails as between two file systems, and mv copies the folder into the shared drive.
   */
  async #renameLocal(
    dir: number,
    from: Meant,
    newDir: number,
    to: Meant,
    flags: number,
    caller: Caller,
  ): Promise<Errno> {
    if (flags & RENAME_WHITEOUT) return E.EXDEV
    if (flags & RENAME_EXCHANGE && (to.kind === 'shared' || !this.#localAt(to)?.isDir)) return E.EXDEV
    if (!this.#localAt(from)?.isDir) return this.#localAt(from) ? E.EXDEV : E.ENOENT
    const into = async (parent: number): Promise<Errno> =>
      this.local.rename(from.dir, from.name, parent, to.name, flags, caller)
    const { patterns, tracked } = this.#drive.local
    if (to.kind === 'shared' && from.kind === 'local' && !patterns.matches(to)) return E.EXDEV
    // Build tools create their output under another name. If git tracks it, they have to copy it to the shared drive.
    if (to.kind === 'shared' && from.kind === 'local' && (await tracked.isTracked(to))) return E.EXDEV
    const errno =
      to.kind === 'shared'
        ? (await this.#clear(to, flags, caller)) || (await this.#inHolder(newDir, into))
        : await into(to.dir)
    if (errno !== 0) return errno
    if (to.kind !== 'local') this.#shared.named(newDir, to.name)
    if (from.kind === 'anchor') await this.#left(dir, from)
    return 0
  }

  /** Removes the empty shared directory that a local folder is about to replace. */
  #clear(place: Meant, flags: number, caller: Caller): Reply<0> {
    if (!inodeAt(this.#drive, place)) return 0
    if (flags & RENAME_NOREPLACE) return E.EEXIST
    // The name is "NAME (shared)", which the local folder could not keep.
    if (this.#anchors.at(place)) return E.EXDEV
    return this.rmdir(place.dir, place.name, caller)
  }

  /** Whether a rename gives a matching name to a directory that contains only a cache tag. */
  #isNewCache(from: Place, to: Place): boolean {
    const { tree, local } = this.#drive
    if (!local.patterns.matches(to) || inodeAt(this.#drive, to)) return false
    const folder = inodeAt(this.#drive, from)
    if (!folder?.isDir) return false
    const [tag, another] = entriesOf(tree, folder.ino) as Iterable<{ name: Buffer; ino: number } | undefined>
    const file = tag?.name.equals(CACHE_TAG) && !another ? tree.get(tag.ino) : undefined
    return file?.isFile === true && file.size <= MAX_CACHE_TAG_BYTES
  }

  async #renameCache(from: Place, to: Place, flags: number, caller: Caller): Promise<Errno> {
    const { ino } = inodeAt(this.#drive, from)!
    try {
      await this.#drive.local.makeAt(from, to)
    } catch (error) {
      if (!isDfsError(error, 'EBUSY')) throw error
      // A program is using it, so it is more than a new cache.
      return this.#shared.rename(from.dir, from.name, to.dir, to.name, flags, caller)
    }
    if (!this.#drive.tree.get(ino)?.nlink) this.replaced.add(ino)
    return 0
  }

  #localAt({ dir, name }: Meant): Inode | undefined {
    return inodeAt(this.#drive.local.opened!.local, { dir: inoOf(dir), name })
  }

  #hasEntries(anchor: Meant): boolean {
    return !this.#drive.local.opened!.local.tree.rows.isEmptyDir(this.#localAt(anchor)!.ino)
  }

  /** Whether a shared entry is a directory with local folders in it. */
  #hasAnchors(place: Place): boolean {
    const { opened } = this.#drive.local
    const inode = opened && inodeAt(this.#drive, place)
    return inode?.isDir === true && opened!.anchors.in(inode.ino).length > 0
  }
}

/** Undefined if the program is not known, as in another PID namespace or with the fuse-native driver. */
function isGit({ pid }: Caller): boolean | undefined {
  const name = pid === process.pid ? undefined : readNote(`/proc/${pid}/comm`)
  return name ? name.trim() === 'git' : undefined
}

/** The driver's buffers are valid only until a call returns. */
function copied(meant: Meant): Meant {
  return { ...meant, name: Buffer.from(meant.name) }
}

function withoutSuffix(name: Buffer): Buffer | undefined {
  const length = name.length - SHARED_SUFFIX.length
  return length > 0 && name.subarray(length).equals(SHARED_SUFFIX) ? name.subarray(0, length) : undefined
}
