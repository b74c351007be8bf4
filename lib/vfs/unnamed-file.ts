/**
 * A file that gets its name only when it is complete. It starts without any name, and is then known to this device
 * alone. It has a temporary name from `stage` on, and for a moment while it replaces another file.
 *
 * Invariant: a file that is closed without having been placed leaves nothing behind. If its temporary name cannot be
 * removed at that time, the removal is retried, also after a crash.
 */
import type { Path, PlaceCheck, PlaceOptions, Placing, Stats, UnnamedFile } from '../api.js'
import { fromMs } from '../clock.js'
import { fail, type DfsErrorCode } from '../errors.js'
import type { Files } from '../file/files.js'
import { ACL_ACCESS, ACL_DEFAULT } from '../tree/acl.js'
import { wholeContent } from '../tree/clone-content.js'
import { permissionsOf } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { closedBy, closing, type Permissions } from '../tree/permissions.js'
import { isReservedXattr } from '../tree/settings.js'
import type { Program } from '../tree/save-recorder.js'
import type { Tree } from '../tree/tree.js'
import { contentOf } from '../tree/writer/original.js'
import type { ContentHashes } from './content-hashes.js'
import { Handle, type HandleHost } from './file-handle.js'
import type { Owner } from './new-inodes.js'
import { error, text } from './paths.js'
import type { Posix, Result, Soon } from './posix.js'
import { statsOf } from './stats.js'
import type { Building, Unfinished } from './temporary-names.js'

/** The flag RENAME_NOREPLACE of rename(2). */
const NO_REPLACE = 1

export interface UnnamedHost extends HandleHost {
  readonly tree: Tree
  readonly posix: Posix
  readonly files: Files
  readonly contentHashes: ContentHashes
  readonly unfinished: Unfinished
  readonly program: Program
}

/** Resolves paths. */
export interface Finder {
  /** Does not follow a symlink in the last name. `inode` is undefined if only that name is missing. */
  entry(path: Path): { parent: Inode; name: Buffer; inode: Inode | undefined }
  /** Throws unless the path leads to a regular file. */
  file(path: Path): Inode
  /** Follows a symlink, and returns undefined if it is broken. */
  stats(inode: Inode, path: Path): Stats | undefined
}

export class Unnamed extends Handle implements UnnamedFile {
  readonly #host: UnnamedHost
  readonly #finder: Finder
  readonly #path: Path
  /** If this file is a copy, the permissions of the files that its content comes from. */
  readonly #sources: Permissions[] = []
  #temporary: Building | undefined

  /**
   * The file gets the group and the default ACL of its folder. It admits no reader whom the present file at `path`, or
   * the file `copyOf`, keeps out. A copy otherwise has the owner and mode of its source.
   */
  static async create(
    host: UnnamedHost,
    finder: Finder,
    path: Path,
    { mode, owner, copyOf }: { mode: number; owner: Owner; copyOf?: Path | undefined },
  ): Promise<Unnamed> {
    const { tree, posix } = host
    const { parent, inode: there } = finder.entry(path)
    const source = copyOf === undefined ? undefined : permissionsOf(tree, finder.file(copyOf))
    const made = posix.makeUnlinked(
      parent.ino,
      source ? source.mode & 0o777 : mode,
      0,
      source ?? owner,
      undefined,
      host.program,
    )
    if (typeof made === 'string') throw error(made, path)
    const file = new Unnamed(host, finder, made, path)
    try {
      if (source?.acl && !tree.getXattr(parent, ACL_DEFAULT)) await file.setXattr(ACL_ACCESS, source.acl)
      if (source) await file.#addSource(source)
      if (there?.isFile) await file.#restrictTo(permissionsOf(tree, there))
      return file
    } catch (failure) {
      await file.close()
      throw failure
    }
  }

  private constructor(host: UnnamedHost, finder: Finder, inode: Inode, path: Path) {
    super(host, host.files.open(inode, true), path, { write: true, isQuiet: true })
    this.#host = host
    this.#finder = finder
    this.#path = path
  }

  get #inode(): Inode {
    return this.file.inode
  }

  async setXattr(name: Buffer, value: Buffer | null): Promise<void> {
    await this.#must(this.#host.posix.setXattr(this.#inode.ino, name, value, 0, false))
  }

  async setMtime(mtimeMs: number): Promise<void> {
    await this.#must(this.#host.posix.setattr(this.#inode.ino, { mtime: fromMs(mtimeMs) }))
  }

  async keepHash(hash: string): Promise<void> {
    await this.setXattr(...(await this.#host.contentHashes.xattrFor(this.#inode, Buffer.from(hash, 'hex'))))
  }

  async cloneFrom(path: Path, offset: number, at: number, length: number): Promise<void> {
    const from = this.#finder.file(path)
    if (this.#sources.length > 0) await this.#addSource(permissionsOf(this.#host.tree, from))
    for (let done = 0; done < length;) {
      const copied = await this.#host.posix.copy(from, offset + done, this.#inode, at + done, length - done)
      if (copied === 0) throw fail('EBUSY', `${text(path)} was truncated while it was being copied; try again`)
      done += copied
    }
  }

  async stage(): Promise<void> {
    await this.#stageIn(this.#finder.entry(this.#path).parent)
  }

  async place(how: Placing, check?: PlaceCheck, options: PlaceOptions = {}): Promise<Stats> {
    const { posix, unfinished, program } = this.#host
    const { events } = posix.watchers
    const { at: path = this.#path, dropsXattrs = false } = options
    const inode = this.#inode
    if (options.isInPlace) await this.#flushWith(this.#finder.entry(path).inode)
    const { parent, name, inode: there } = this.#finder.entry(path)
    check?.(there && this.#finder.stats(there, path))
    if (there && how === 'create') throw error('EEXIST', path)
    if (there?.isDir) throw error('EISDIR', path)
    if (there?.isFile && options.isInPlace) return this.#overwrite(there)
    if (there?.isFile) await this.#takeOver(there, dropsXattrs)
    posix.finish(this.file)
    // A rename replaces a file, and a link does not.
    const from = there ? await this.#stageIn(parent) : this.#temporary
    const outcome = await (from
      ? posix.rename(from.parent, from.name, parent.ino, name, there ? 0 : NO_REPLACE, undefined, { program })
      : posix.link(inode.ino, parent.ino, name, { program }))
    // Another writer was quicker.
    if (outcome === 'EEXIST' && how === 'replace') return this.place(how, check, options)
    await this.#must(outcome, path)
    this.#temporary = undefined
    this.#entryChanged(parent.ino, name)
    if (there) this.#host.changed(there)
    if (from) {
      unfinished.ended(from.name)
      this.#entryChanged(from.parent, from.name)
      this.#host.changed(inode)
      events.moved(from.parent, from.name, parent.ino, name, inode.ino, there?.ino)
    } else events.created(parent.ino, name, inode)
    events.written(inode.ino)
    return statsOf(inode)
  }

  override async close(): Promise<void> {
    const temporary = this.#temporary
    this.#temporary = undefined
    if (temporary) await this.#discard(temporary)
    await super.close()
  }

  async #flushWith(other: Inode | undefined): Promise<void> {
    const { files } = this.#host
    for (const open of [this.file, files.find(other?.ino ?? 0)]) if (open?.isDirty) await files.flush(open)
  }

  async #overwrite(there: Inode): Promise<Stats> {
    const { tree, posix } = this.#host
    const content = contentOf(tree, this.#inode)
    const { ino, size } = there
    for (const op of wholeContent({ ...content, ino, base: () => there.version, ctime: content.mtime }))
      await this.#must(posix.content(op))
    this.#host.changed(there, 0, 0, content.size < size)
    posix.watchers.events.written(ino)
    return statsOf(there)
  }

  async #stageIn(parent: Inode): Promise<Building> {
    if (this.#temporary) return this.#temporary
    const { posix, unfinished } = this.#host
    const temporary = { parent: parent.ino, name: unfinished.begin(parent.ino) }
    try {
      await this.#must(posix.link(this.#inode.ino, parent.ino, temporary.name))
    } catch (failure) {
      // A change that the quorum has not answered may still take effect.
      unfinished.abandon(temporary)
      throw failure
    }
    this.#entryChanged(parent.ino, temporary.name)
    posix.watchers.events.created(parent.ino, temporary.name, this.#inode)
    return (this.#temporary = temporary)
  }

  async #discard(temporary: Building): Promise<void> {
    const { posix, unfinished } = this.#host
    const { parent, name } = temporary
    try {
      await this.#must(posix.unlink(parent, name, false))
    } catch {
      return unfinished.abandon(temporary)
    }
    unfinished.ended(name)
    this.#entryChanged(parent, name)
    posix.watchers.events.removed(parent, name, this.#inode.ino, false)
  }

  /** Takes the permissions of the file that is being replaced, and the extended attributes that this one lacks. */
  async #takeOver(from: Inode, dropsXattrs: boolean): Promise<void> {
    const { tree, posix } = this.#host
    const inode = this.#inode
    const replaced = permissionsOf(tree, from)
    const { uid, gid, acl } = replaced
    if (inode.uid !== uid || inode.gid !== gid) await this.#must(posix.setattr(inode.ino, { uid, gid }))
    // An ACL that was inherited from the folder may let more people in.
    await this.setXattr(ACL_ACCESS, acl ?? null)
    const closed = this.#sources.reduce((bits, source) => bits | closedBy(replaced, source), 0)
    // New contents must not run with the rights of the file's owner or group.
    const mode = closing(replaced.mode, closed) & ~0o6000
    if (inode.mode !== mode) await this.#must(posix.setattr(inode.ino, { mode: mode & 0o7777 }))
    for (const name of dropsXattrs ? [] : tree.xattrNames(from)) {
      const value = tree.getXattr(from, name)
      if (value && !isReservedXattr(name) && !tree.getXattr(inode, name)) await this.setXattr(name, value)
    }
  }

  async #addSource(source: Permissions): Promise<void> {
    this.#sources.push(source)
    await this.#restrictTo(source)
  }

  async #restrictTo(other: Permissions): Promise<void> {
    const inode = this.#inode
    const closed = closedBy(permissionsOf(this.#host.tree, inode), other) & inode.mode
    if (closed !== 0) await this.#must(this.#host.posix.setattr(inode.ino, { mode: closing(inode.mode, closed) }))
  }

  #entryChanged(parent: number, name: Buffer): void {
    this.#host.posix.watchers.tell(null, (watcher) => watcher.entryChanged(parent, name, 0))
  }

  /** Errors name the destination, because users do not know the temporary name. */
  async #must(result: Soon<Result<Inode> | '' | DfsErrorCode>, path = this.#path): Promise<void> {
    const outcome = await result
    if (typeof outcome === 'string' && outcome !== '') throw error(outcome, path)
  }
}
