/** The changes with which offline work is put in its place, in the terms of a review. `TreeWriter` makes them. */
import type { Reason } from '../log/facts.js'
import type { SetAttrOp, XattrOp } from '../log/ops.js'
import { logOf } from '../replica/concurrency.js'
import { isConflictName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import type { Permissions } from '../tree/permissions.js'
import { authorOp, restoredAuthorOf, type Author } from '../tree/restored-author.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { chunksIn, contentOf, originalOf, type Content, type Original } from '../tree/writer/original.js'
import { TreeWriter, type Made, type Place, type TreeWriterHost } from '../tree/writer/tree-writer.js'
import { bytesOf, type Name } from './recent-ops.js'

export interface TreeEditsHost extends TreeWriterHost<Outcome> {
  /** Throws ENOSPC if the disk has no room for another change. */
  reserve(): void
  /** The public key of the device that writes a log. */
  deviceOf(log: number): Buffer
}

export type Span = Pick<Content, 'size' | 'extents'>

export class TreeEdits {
  readonly #host: TreeEditsHost
  readonly #tree: Tree
  readonly #writer: TreeWriter

  /** All its ops are marked with `reason`. */
  constructor(host: TreeEditsHost, reason: Reason) {
    this.#host = host
    this.#tree = host.tree
    this.#writer = new TreeWriter(host, reason)
  }

  /** A free name for a conflict copy of `place`. It depends only on the tree, so that all devices choose the same. */
  conflictNameAt(place: Name, version: Inode, author = version.version || version.ino): Name {
    const device = this.#tree.rows.author(logOf(author))
    const { name } = this.#writer.conflictPlace(this.#placeOf(place), device, version.mtime)
    return { dir: place.dir, name: name.toString('latin1') }
  }

  /**
   * Moves a file or folder to a free name, or over the file `over`, of which it is a later version. Its contents were
   * written below the folders `left`, and stay as private as they were there. Returns false if the move is refused.
   */
  move(inode: Inode, from: Name, to: Name, left: Permissions[], over?: Inode): boolean {
    this.#host.reserve()
    return this.#writer.move(inode.ino, this.#placeOf(from), this.#placeOf(to), left, { over, isSave: true }) === ''
  }

  /**
   * Makes a copy that shares the chunks of a file, or links the copy that it has made for another name of that file.
   * `left` is as for `move`.
   */
  copy(file: Inode, to: Name, left: Permissions[]): void {
    this.#host.reserve()
    const made = this.#writer.copy(this.#originalOf(file, left), this.#placeOf(to), contentOf(this.#tree, file))
    this.#credit(made, to, restoredAuthorOf(this.#tree, file) ?? this.#authorOf(file.version || file.ino))
  }

  /**
   * Recreates an earlier version of a file as a document of its own, which later changes to the file do not withdraw.
   * Returns false if that is refused.
   */
  copyVersion(
    file: Inode,
    version: Omit<Content, 'chunk'> & { version: number },
    to: Name,
    attributes: Pick<Original, 'uid' | 'left'>,
  ): boolean {
    this.#host.reserve()
    const original = { ...originalOf(this.#tree, file, []), ...attributes, mtime: version.mtime, linkKey: undefined }
    const made = this.#writer.copy(original, this.#placeOf(to), { ...version, chunk: chunksIn(this.#tree) })
    this.#credit(made, to, this.#authorOf(version.version || file.ino))
    return typeof made === 'number'
  }

  /** Replaces the contents of a file by some of its own extents. */
  write(file: Inode, span: Span): void {
    this.#writer.write(file, { ...contentOf(this.#tree, file), ...span })
  }

  /** Lets `copy` link a copy of `file` that exists already. */
  adopt(file: Inode, copy: Inode): void {
    this.#writer.adopt(this.#originalOf(file, []), copy.ino)
  }

  /** Creates a symlink, or an empty file or folder, with the attributes of `like`. Throws ENOSPC. */
  createLike(like: Inode, to: Name): Inode | undefined {
    this.#host.reserve()
    const made = this.#writer.create(this.#originalOf(like, []), this.#placeOf(to))
    return typeof made === 'number' ? this.#tree.get(made) : undefined
  }

  /** Gives a further name to a file, or a name to one that the merge has removed because it equalled another. */
  link(file: Inode, to: Name, left: Permissions[]): boolean {
    this.#host.reserve()
    return this.#writer.link(file.ino, this.#placeOf(to), left) === ''
  }

  /** Makes a file as private as it would be below the folders `left`. */
  keepPrivate(file: Inode, left: Permissions[]): void {
    this.#writer.keepPrivate(file, left)
  }

  /** Repeats on `file` a change of the mode, the owner or an extended attribute of another file. */
  repeat(file: Inode, change: SetAttrOp | XattrOp): void {
    this.#host.reserve()
    const op = { ...change, ino: file.ino, ctime: this.#host.now(), facts: undefined }
    this.#writer.submit(op.type === 'setattr' ? { ...op, atime: undefined, mtime: undefined } : op)
  }

  remove(file: Inode, place: Name): void {
    this.#writer.remove(file, this.#placeOf(place))
  }

  /** Without the mark, `--keep mine` would take a conflict copy for the work of the device that has made it. */
  #credit(made: Made, { name }: Name, author: Author): void {
    const copy = typeof made === 'number' && isConflictName(bytesOf(name)) ? this.#tree.get(made) : undefined
    if (copy?.isFile) this.#writer.submit(authorOp(copy, author, this.#host.now()))
  }

  #authorOf(op: number): Author {
    return { device: this.#host.deviceOf(logOf(op)), name: this.#tree.rows.author(logOf(op)) }
  }

  #originalOf(inode: Inode, left: Permissions[]): Original {
    return { ...originalOf(this.#tree, inode, left), source: { ino: inode.ino, version: inode.version } }
  }

  #placeOf({ dir, name }: Name): Place {
    return { parent: this.#tree.rows.resolve(dir), name: bytesOf(name) }
  }
}
