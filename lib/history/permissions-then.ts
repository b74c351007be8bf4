/** The one place that decides who may read a previous version: only users who could read it then, and whom its file admits now. */
import { chmodAcl } from '../tree/acl.js'
import { foldersFrom, permissionsOf } from '../tree/inode-permissions.js'
import { ROOT_INO, S_IFDIR, S_ISGID, S_ISUID, type Inode } from '../tree/inode.js'
import type { Past } from '../tree/past.js'
import { closedBy, closedByFolders, closing, letsOwnerIn, type Permissions } from '../tree/permissions.js'
import type { Tree } from '../tree/tree.js'

/** Stands for a folder that has expired from the history. */
const UNKNOWN_FOLDER: Permissions = { mode: S_IFDIR | 0o700, uid: 0, gid: 0 }

/** The set-ID bits with which former contents would run as a user or group that they did not run as. */
function gainedRights(now: Permissions, then: Permissions): number {
  const kept = then.mode & ((now.uid === then.uid ? S_ISUID : 0) | (now.gid === then.gid ? S_ISGID : 0))
  return now.mode & (S_ISUID | S_ISGID) & ~kept
}

export class PermissionsThen {
  readonly #tree: Tree
  readonly #past: Pick<Past, 'permissionsAfter'>
  readonly #atMs: number

  /** `past` must be in sync. */
  constructor(tree: Tree, past: Pick<Past, 'permissionsAfter'>, atMs: number) {
    this.#tree = tree
    this.#past = past
    this.#atMs = atMs
  }

  /** The present permissions of an inode, lowered to those of that time. A private one has its former owner. */
  of(inode: Inode): Permissions {
    const [now, then] = [permissionsOf(this.#tree, inode), this.#exact(inode)]
    if (!then || !(inode.isFile || inode.isDir)) return now
    const closed = closing(now.mode, closedBy(now, then)) & ~(inode.isFile ? gainedRights(now, then) : 0)
    const [mode, uid] = letsOwnerIn(now, then) ? [closed & ~(S_ISUID | S_ISGID), then.uid] : [closed, now.uid]
    return { mode, uid, gid: now.gid, acl: now.acl && chmodAcl(now.acl, mode) }
  }

  /** The folders that were above an inode at that time. `dir` is its folder, unless it has been moved since. */
  above(inode: Inode, dir: number): Permissions[] {
    const folders = new Map<number, Permissions>()
    const former = this.#parentOf(inode)
    for (let ino = former === inode.parent ? dir : former; inode.ino !== ROOT_INO && !folders.has(ino);) {
      const folder = this.#tree.get(ino)
      folders.set(ino, folder ? (this.#exact(folder) ?? permissionsOf(this.#tree, folder)) : UNKNOWN_FOLDER)
      if (folder && folder.ino !== ROOT_INO) ino = this.#parentOf(folder)
    }
    return [...folders.values()]
  }

  /** Whether `file` in the folder `dir` admits new readers to a version of `model`, which was below the folders `left`. */
  exposes(file: Inode, dir: number, model: Inode, left: readonly Permissions[]): boolean {
    const [now, then] = [permissionsOf(this.#tree, file), this.of(model)]
    const closed = closedBy(now, then) | closedByFolders(now, left, foldersFrom(this.#tree, dir))
    return (now.mode & closed) !== 0 || letsOwnerIn(now, then) || gainedRights(now, then) !== 0
  }

  #parentOf({ ino, parent }: Inode): number {
    return this.#past.permissionsAfter(ino, this.#atMs).at(0)?.parent ?? parent
  }

  /** Undefined if they have not changed since. */
  #exact(inode: Inode): Permissions | undefined {
    const steps = this.#past.permissionsAfter(inode.ino, this.#atMs)
    if (steps.length === 0) return undefined
    const [{ mode, uid, gid }] = steps
    const sealed = steps.find(({ acl }) => acl !== null)?.acl
    const acl = sealed ? this.#open(inode, sealed) : permissionsOf(this.#tree, inode).acl
    return { mode, uid, gid, acl: acl && chmodAcl(acl, mode) }
  }

  #open(inode: Inode, sealed: Buffer): Buffer | undefined {
    return sealed.length > 0 ? this.#tree.openXattrValue(inode, sealed) : undefined
  }
}

/** A snapshot's inodes have the permissions of their time. The private folder that holds all snapshots was never above them. */
export class SnapshotPermissions extends PermissionsThen {
  constructor(tree: Tree) {
    super(tree, { permissionsAfter: () => [] }, 0)
  }

  override above(): Permissions[] {
    return []
  }
}
