/** The ordinary ops with which offline work is put in its place. None replaces a file unasked, or opens it to more users. */
import type { Time } from '../clock.js'
import type { Facts, Reason } from '../log/facts.js'
import type { FactualOp, LocalChunk, Op } from '../log/ops.js'
import { logOf } from '../replica/concurrency.js'
import { ACL_ACCESS, ACL_DEFAULT } from '../tree/acl.js'
import { wholeContent } from '../tree/clone-content.js'
import { conflictName } from '../tree/conflict-name.js'
import { closingOp, foldersFrom, permissionsOf } from '../tree/inode-permissions.js'
import { S_IFLNK, S_IFMT, type Inode } from '../tree/inode.js'
import { closedBy, closedByFolders, type Permissions } from '../tree/permissions.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { bytesOf, type Name } from './recent-ops.js'

export interface TreeEditsHost {
  readonly tree: Tree
  now(): Time
  newIno(): number
  /** Throws ENOSPC if the disk has no room for another change. */
  reserve(): void
  /** Applies an op of this device at once. */
  submit(op: Op): Outcome
}

export class TreeEdits {
  readonly #host: TreeEditsHost
  readonly #tree: Tree
  readonly #reason: Reason

  /** All its ops are marked with `reason`. */
  constructor(host: TreeEditsHost, reason: Reason) {
    this.#host = host
    this.#reason = reason
    this.#tree = host.tree
  }

  /** A free name for a conflict copy of `place`. It depends only on the tree, so that all devices choose the same. */
  conflictNameAt({ dir, name }: Name, version: Inode, author = version.version || version.ino): Name {
    const tree = this.#tree
    const isTaken = (one: Buffer): boolean => tree.lookup(tree.get(dir)!, one) !== 0
    const free = conflictName(bytesOf(name), tree.rows.author(logOf(author)), version.mtime, isTaken)
    return { dir, name: free.toString('latin1') }
  }

  /**
   * Moves a file or folder to a free name, or over the file `over`, of which it is a later version. Its contents were written below the folders `left`,
   * and stay as private as they were there. Returns false if the move is refused.
   */
  move(inode: Inode, from: Name, to: Name, left: Permissions[], over?: Inode): boolean {
    this.#host.reserve()
    const tree = this.#tree
    const closedLikeOver = over ? closedBy(permissionsOf(tree, inode), permissionsOf(tree, over)) : 0
    this.#close(inode, closedLikeOver | this.#closedAt(inode, left, to.dir))
    const [parent, newParent] = [from, to].map(({ dir }) => tree.rows.resolve(dir))
    const names = { parent, name: bytesOf(from.name), newParent, newName: bytesOf(to.name) }
    const op: Op = {
      type: 'rename',
      ...names,
      ino: inode.ino,
      over: over?.ino ?? 0,
      exchange: false,
      time: this.#host.now(),
    }
    return this.#submit(op, over && { succession: { ino: inode.ino, predecessor: over.ino, isSave: true } }) === ''
  }

  /** Makes a copy that shares the chunks of a file. `left` is as for `move`. */
  copy(file: Inode, to: Name, left: Permissions[]): void {
    const { rows } = this.#tree
    const copy = this.createLike(file, to)
    if (!copy) return
    this.keepPrivate(copy, left)
    for (const op of wholeContent({
      ino: copy.ino,
      base: () => copy.version,
      size: file.size,
      extents: rows.allExtents(file.ino),
      chunk: (num): LocalChunk => ({ ...rows.chunks.identity(num)!, num, seg: 0, off: 0 }),
      mtime: { sec: file.mtime, nsec: file.mtimeNs },
      ctime: this.#host.now(),
    }))
      this.#submit(op)
  }

  /** Creates a symlink, or an empty file or folder, with the owner and the permissions of `like`. Throws ENOSPC. */
  createLike(like: Inode, { dir, name }: Name): Inode | undefined {
    this.#host.reserve()
    const [tree, ino] = [this.#tree, this.#host.newIno()]
    const xattrs = [ACL_ACCESS, ACL_DEFAULT].flatMap((acl): [Buffer, Buffer][] => {
      const value = tree.getXattr(like, acl)
      return value ? [[acl, value]] : []
    })
    const { mode, uid, gid } = like
    const target = (mode & S_IFMT) === S_IFLNK && { target: tree.readlink(like) }
    const attributes = { ino, mode, uid, gid, rdev: 0, time: this.#host.now(), ...(xattrs.length > 0 && { xattrs }) }
    const op: Op = { type: 'create', parent: tree.rows.resolve(dir), name: bytesOf(name), ...attributes, ...target }
    this.#submit(op, { source: { ino: like.ino, version: like.version } })
    return tree.get(ino)
  }

  /** Gives a name to a file that the merge has removed because it equalled another. `left` is as for `move`. */
  link(file: Inode, { dir, name }: Name, left: Permissions[]): boolean {
    this.#host.reserve()
    const op: Op = { type: 'link', ino: file.ino, parent: dir, name: bytesOf(name), time: this.#host.now() }
    if (this.#submit(op) !== '') return false
    this.keepPrivate(file, left)
    return true
  }

  /** Makes a file as private as it would be below the folders `left`. */
  keepPrivate(file: Inode, left: Permissions[]): void {
    this.#close(file, this.#closedAt(file, left, file.parent))
  }

  remove(file: Inode, { dir, name }: Name): void {
    const time = this.#host.now()
    this.#submit({ type: 'unlink', parent: dir, name: bytesOf(name), ino: file.ino, dir: file.isDir, time })
  }

  #submit(op: FactualOp, facts?: Facts): Outcome {
    op.facts = { ...facts, reason: this.#reason }
    return this.#host.submit(op)
  }

  #closedAt(inode: Inode, left: Permissions[], dir: number): number {
    return closedByFolders(permissionsOf(this.#tree, inode), left, foldersFrom(this.#tree, dir))
  }

  #close(inode: Inode, closed: number): void {
    const op = closingOp(this.#tree, inode, closed, this.#host.now())
    if (op) this.#submit(op)
  }
}
