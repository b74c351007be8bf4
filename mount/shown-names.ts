/**
 * Names and inode numbers as programs see them. They match the tree, except for files whose views are frozen or
 * redirected (lib/vfs/views/), so each method checks for a view and then calls the same method of Posix.
 */
import type { Drive } from '../lib/drive.js'
import { isConflictName } from '../lib/tree/conflict-name.js'
import { INO_HIGH, S_IFMT, S_IFREG, type Inode } from '../lib/tree/inode.js'
import type { Outcome } from '../lib/tree/tree.js'
import type { MakeOptions, NameOptions, Owner, Result, Soon } from '../lib/vfs/posix.js'
import type { FileViews } from '../lib/vfs/views/file-views.js'

type ShownNamesHost = Pick<Drive, 'engine' | 'files' | 'replica' | 'posix' | 'tree' | 'order'>

export class ShownNames {
  readonly #drive: ShownNamesHost

  constructor(drive: ShownNamesHost) {
    this.#drive = drive
  }

  /** Undefined while programs see all names as they are in the tree. */
  get #views(): FileViews | undefined {
    return this.#drive.order.views?.isPlain === false ? this.#drive.order.views : undefined
  }

  inodeOf(node: number): number {
    return this.#drive.order.views?.nodes.inodeOf(node) ?? node
  }

  /** As `inodeOf`, for a directory. The kernel may know that by the number that it had before it was merged with another. */
  directoryOf(node: number): number {
    const nodes = this.#drive.order.views?.nodes
    return nodes?.isIdentity === false ? nodes.inodeOf(this.resolve(node)) : node
  }

  /** The node of the directory with which this one was merged. A node that has been traded does not follow its former inode. */
  resolve(node: number): number {
    return this.inodeOf(node) === node ? this.#drive.tree.rows.resolve(node) : node
  }

  nodeOf(ino: number): number {
    return this.#drive.order.views?.nodes.nodeOf(ino) ?? ino
  }

  /** Whether an inode that has no name in the tree is shown under one. */
  hasName(ino: number): boolean {
    return this.#drive.posix.standIns.to.isShown(ino) || this.#views?.isClone(ino) === true
  }

  /**
   * Whether the kernel reached the inode by a name that now refers to another one, so that writes to it would be lost.
   */
  isStale(inode: Inode): boolean {
    const { tree, order, files } = this.#drive
    // A file that was open for writing when it was removed does not count, because the next write brings it back.
    const isRemoved = this.#isRemovedElsewhere(inode) && !files.find(inode.ino)?.writers
    return tree.isPutAway(inode) || order.views?.isAbandoned(inode) === true || isRemoved
  }

  /** As `isStale` in the next daemon, which does not know of the writers. */
  isStaleWithoutWriters(inode: Inode): boolean {
    return this.isStale(inode) || this.#isRemovedElsewhere(inode)
  }

  /** Whether another device has removed the file, or dfs itself as a redundant conflict copy. For strong order, see ordered-caches.ts. */
  #isRemovedElsewhere({ ino, nlink }: Inode): boolean {
    if (nlink > 0) return false
    const { engine, replica, tree } = this.#drive
    const grave = tree.rows.orphan(ino)
    if (!engine.revises || !grave?.op || this.hasName(ino)) return false
    return (
      !replica.localLog.lineage.includes(Math.floor(grave.op / INO_HIGH)) ||
      isConflictName(tree.openName(grave.key, grave.name))
    )
  }

  /** Whether the inode is a frozen version that all programs have closed. A lock on it would exclude nobody. */
  isDropped(inode: Inode): boolean {
    return this.#drive.order.views?.isAbandoned(inode) === true && !this.#drive.files.find(inode.ino)?.opens
  }

  lookup(parent: number, name: Buffer): Result<Inode> {
    const views = this.#views
    const shown = views?.shownAt(parent, name)
    if (shown?.kind === 'private') return shown.inode ?? 'ENOENT'
    const found = this.#drive.posix.lookup(shown?.place.dir ?? parent, shown?.place.name ?? name)
    return views && typeof found !== 'string' ? views.shownFor(found) : found
  }

  /** Returns the inode that a listing shows for a name that refers to `inode` in the tree. */
  listed(parent: number, name: Buffer, inode: Inode): Inode | undefined {
    const views = this.#views
    const found = views?.shownAt(parent, name) ? this.lookup(parent, name) : (views?.shownFor(inode) ?? inode)
    return typeof found === 'string' ? undefined : found
  }

  make(
    parent: number,
    name: Buffer,
    mode: number,
    umask: number,
    owner: Owner,
    options?: MakeOptions,
  ): Soon<Result<Inode>> {
    const {
      posix,
      order: { views },
    } = this.#drive
    const shown = views?.shownForNew(parent, name)
    if (!views || !shown) return posix.make(parent, name, mode, umask, owner, options)
    if (shown.kind === 'private' && shown.inode) return 'EEXIST'
    if (shown.kind === 'private' && (mode & S_IFMT) === S_IFREG) {
      const made = posix.makeUnlinked(parent, mode, umask, owner)
      if (typeof made !== 'string') views.created(shown, made)
      return made
    }
    const place = views.placeToChange(parent, name)
    return typeof place === 'string' ? place : posix.make(place.dir, place.name, mode, umask, owner, options)
  }

  link(ino: number, parent: number, name: Buffer, options: NameOptions): Soon<Result<Inode>> {
    const views = this.#views
    if (views && !views.mayLink(ino)) return 'EBUSY'
    const place = views?.placeToChange(parent, name) ?? { dir: parent, name }
    return typeof place === 'string' ? place : this.#drive.posix.link(ino, place.dir, place.name, options)
  }

  unlink(parent: number, name: Buffer): Soon<Outcome> {
    const views = this.#views
    if (!views) return this.#drive.posix.unlink(parent, name, false)
    const shown = views.shownAt(parent, name)
    if (shown?.kind === 'private' && !shown.inode) return 'ENOENT'
    if (shown?.kind === 'private' && views.removes(shown)) return ''
    const place = views.placeToChange(parent, name)
    return typeof place === 'string' ? place : this.#drive.posix.unlink(place.dir, place.name, false)
  }

  rename(
    parent: number,
    name: Buffer,
    newParent: number,
    newName: Buffer,
    flags: number,
    owner: Owner,
    options: NameOptions,
  ): Soon<Outcome> {
    const views = this.#views
    if (!views) return this.#drive.posix.rename(parent, name, newParent, newName, flags, owner, options)
    const [from, to] = [views.placeToChange(parent, name), views.placeToChange(newParent, newName)]
    if (typeof from === 'string' || typeof to === 'string') return 'EBUSY'
    return this.#drive.posix.rename(from.dir, from.name, to.dir, to.name, flags, owner, options)
  }
}
