/**
 * Lets a restriction that one side of a resync has made reach the other side's versions of the same file, as a merge does
 * (docs/internals/merging.md, "Permissions").
 */
import { ACL_ACCESS } from '../tree/acl.js'
import { permissionsOf } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { closedBy, type Permissions } from '../tree/permissions.js'
import type { DivergedFoldersHost } from './diverged-folders.js'
import { fileAt } from './members.js'
import { namesOf } from './reapply-names.js'

export class VersionLimits {
  /** The present files that have to be closed at once, each with the bits that it loses. */
  readonly closings: [Inode, number][] = []
  readonly #host: DivergedFoldersHost
  /** By former inode, the permissions to which the others have restricted its document. */
  readonly #limits = new Map<number, Permissions[]>()

  /** Create it before anything is reapplied. */
  constructor(host: DivergedFoldersHost) {
    this.#host = host
    for (const [ino, successors] of this.#documents()) this.#compare(ino, successors)
  }

  /** The bits that `now` must not have if it stands for the former file or folder `was`. */
  closedFor(was: Inode, now: Inode): number {
    const own = permissionsOf(this.#host.now, now)
    // The others may have restricted it before they removed it.
    const removed = this.#counterpartOf(was.ino)
    const limits = [...(this.#limits.get(was.ino) ?? []), ...(removed?.nlink === 0 ? [this.#theirs(removed)] : [])]
    return limits.reduce((closed, limit) => closed | closedBy(own, limit), 0)
  }

  /** For each file that both sides knew and this one has touched, the files that have succeeded it here, in their order. */
  #documents(): Map<number, number[]> {
    const { touched } = this.#host.changes
    const [documents, firsts] = [new Map<number, number[]>(), new Map<number, number>()]
    for (const [ino, { isCreated, succession }] of touched) {
      if (!isCreated && !documents.has(ino)) documents.set(ino, [])
      if (!isCreated || !succession) continue
      const first = firsts.get(succession.predecessor) ?? succession.predecessor
      firsts.set(ino, first)
      if (touched.get(first)?.isCreated) continue
      if (!documents.get(first)?.push(ino)) documents.set(first, [ino])
    }
    return documents
  }

  #compare(ino: number, successors: number[]): void {
    const { old, now, changes } = this.#host
    const versions = [ino, ...successors].flatMap((one) => old.tree.get(one) ?? [])
    const [first, last] = [versions.at(0), versions.at(-1)]
    if (!first?.isFile || !last) return
    const touched = changes.touched.get(ino)
    const seen = permissionsOf(old.tree, first)
    const common = { ...seen, mode: (seen.mode & ~0o777) | (touched?.formerMode ?? seen.mode & 0o777) }
    const restricts = (permissions: Permissions): boolean => (common.mode & closedBy(common, permissions)) !== 0
    const theirs = [this.#counterpartOf(ino), this.#successorOf(first)].flatMap((one) => (one?.isFile ? one : []))

    const limits = theirs.map((one) => this.#theirs(one)).filter(restricts)
    for (const one of limits.length > 0 ? [ino, ...successors] : []) this.#limits.set(one, limits)
    const ours = permissionsOf(old.tree, last)
    const hasNewClasses =
      touched?.fields.has('gid') || [...(touched?.xattrs.values() ?? [])].some((name) => name.equals(ACL_ACCESS))
    for (const file of theirs.filter(({ nlink }) => nlink > 0)) {
      // A change of the file itself is reapplied as it is.
      const isItself = file === theirs[0] && file.ino === old.number(last.ino)
      // A version that this device has moved away or removed, and that the others have not touched, ends up as it is here.
      if (file === theirs[0] && !isItself && limits.length === 0 && this.#isUntouched(file)) continue
      const all = [...limits, ...(!isItself && (hasNewClasses || restricts(ours)) ? [ours] : [])]
      const closed = all.reduce((bits, limit) => bits | closedBy(permissionsOf(now, file), limit), 0)
      if (closed !== 0) this.closings.push([file, closed])
    }
  }

  #isUntouched(file: Inode): boolean {
    const { now, wasSeen } = this.#host
    return wasSeen(file.version) && namesOf(now, file).every(({ op }) => wasSeen(op))
  }

  /** The same inode in the present tree. The history may keep it after its removal. */
  #counterpartOf(ino: number): Inode | undefined {
    const { old, now, changes } = this.#host
    return changes.touched.get(ino)?.isCreated ? undefined : now.get(old.number(ino) ?? 0)
  }

  /** The file that the others have put at the place of a former one. */
  #successorOf(was: Inode): Inode | undefined {
    const { old, now, changes, directoryNow, wasSeen } = this.#host
    const place = changes.touched.get(was.ino)?.origin ?? namesOf(old.tree, was).at(0)
    const dir = place && directoryNow(place.parent)
    const file = dir && fileAt(now, { parent: dir.ino, name: place.name })
    return file && namesOf(now, file).some(({ op }) => !wasSeen(op)) ? file : undefined
  }

  #theirs(inode: Inode): Permissions {
    return permissionsOf(this.#host.now, inode)
  }
}
