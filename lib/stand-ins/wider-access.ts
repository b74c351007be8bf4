/**
 * Finds out whether a batch of changes lets more people read a file. The writer may have removed a secret first, so the
 * former version must not be shown with the new permissions.
 */
import { ACL_ACCESS } from '../tree/acl.js'
import type { ChangeSet } from '../tree/changes.js'
import { foldersFrom, permissionsOf } from '../tree/inode-permissions.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { closedBy, closedByFolders, letsOwnerIn, type Permissions } from '../tree/permissions.js'
import type { Tree } from '../tree/tree.js'
import { namesOf } from './stand-in.js'

export class WiderAccess {
  readonly #tree: Tree
  readonly #changes: ChangeSet
  /** The files and folders that have been opened themselves. */
  readonly #opened = new Set<number>()
  readonly hasOpenedFolders: boolean = false

  constructor(tree: Tree, changes: ChangeSet, isTracked: (ino: number) => boolean) {
    this.#tree = tree
    this.#changes = changes
    for (const [ino, old] of changes.inodes) {
      const now = old ? tree.get(ino) : undefined
      if (!old || !now?.nlink || !(now.isDir || isTracked(ino))) continue
      const isMoved = now.parent !== old.parent || (now.isFile && now.nlink > old.nlink)
      const isChanged = now.mode !== old.mode || now.uid !== old.uid || now.gid !== old.gid || changes.xattrs.has(ino)
      if (!(isMoved || isChanged) || !this.isWiderThan(now, now)) continue
      this.#opened.add(ino)
      this.hasOpenedFolders ||= now.isDir
    }
  }

  /** Whether the file, or a folder above it, has been opened. */
  isOpened(ino: number): boolean {
    if (!this.hasOpenedFolders) return this.#opened.has(ino)
    return this.#upFrom(ino, ({ parent }) => parent).some((inode) => this.#opened.has(inode.ino))
  }

  /** Whether somebody can read `now` who could not read `former` before the changes. */
  isWiderThan(now: Inode, former: Inode): boolean {
    const tree = this.#tree
    const parentBefore = ({ ino, parent }: Inode): number => this.#changes.inodes.get(ino)?.parent ?? parent
    const [before, ...left] = this.#upFrom(former.ino, parentBefore).map((inode) => this.#permissionsBefore(inode))
    const after = permissionsOf(tree, now)
    const parents = now.isFile && now.nlink > 1 ? namesOf(tree, now).map(({ parent }) => parent) : [now.parent]
    const isExposedIn = (parent: number): boolean =>
      (after.mode & closedByFolders(after, left, foldersFrom(tree, parent))) !== 0
    return letsOwnerIn(after, before) || (after.mode & closedBy(after, before)) !== 0 || parents.some(isExposedIn)
  }

  #permissionsBefore(inode: Inode): Permissions {
    const tree = this.#tree
    const { mode, uid, gid } = this.#changes.inodes.get(inode.ino) ?? inode
    // The former ACL is not known, and may have kept anybody out.
    if (this.#changes.xattrs.get(inode.ino)?.has(tree.xattrKey(inode, ACL_ACCESS).toString('latin1')))
      return { mode: mode & ~0o77, uid, gid }
    return { ...permissionsOf(tree, inode), mode, uid, gid }
  }

  #upFrom(ino: number, parentOf: (inode: Inode) => number): Inode[] {
    const found = new Set<Inode>()
    for (let at = this.#tree.get(ino); at && !found.has(at);) {
      found.add(at)
      at = at.ino === ROOT_INO ? undefined : this.#tree.get(parentOf(at))
    }
    return [...found]
  }
}
