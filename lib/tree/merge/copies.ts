/** The steps by which a merge creates conflict copies, and removes those that equal their file. */
import type { Time } from '../../clock.js'
import { S_IFREG } from '../../log/fields.js'
import type { MergeNames } from './names.js'
import { COPY_INO, copyNumber, isCopyNumber } from './numbers.js'
import { authorOf, ROOT_INO, WAS_APPENDED_TO, type MergeInode, type MergeState, type Outcome } from './state.js'
import { writtenName } from './written-name.js'

export class MergeCopies {
  readonly #state: MergeState
  readonly #names: MergeNames

  constructor(state: MergeState, names: MergeNames) {
    this.#state = state
    this.#names = names
  }

  /** Copies the file's current content into a conflict copy beside it. */
  copy(inode: MergeInode, id: number, ino = copyNumber(inode.version, id)): void {
    const view = inode.stored
    const place = writtenName(this.#state, inode, [inode.version, id])
    const dir = place && this.#state.get(place.parent)
    if (!place || !dir || this.#state.get(ino) || view.size === 0) return
    const name = this.#names.conflictName(dir, place.name, authorOf(inode), {
      sec: view.mtime,
      nsec: 0,
    })
    const copy = this.duplicate(inode, ino)
    copy.stored.size = view.size
    copy.version = inode.version
    copy.nlink = 1
    copy.parent = dir.ino
    copy.flags |= inode.flags & WAS_APPENDED_TO
    for (const e of this.#state.extents(inode)) this.#state.addExtent(copy, e.off, e.len, e.chunk, e.coff)
    this.#state.copyRuns(inode, copy)
    this.#state.put(dir, name, ino, id, null)
    this.#state.touchNames(dir, 0)
    this.#state.setConflict(ino, { of: inode.ino, op: id })
  }

  /**
   * Makes a copy that an op refers to, and that this order does not have. A write to it must not go to the file itself,
   * because a device that removes or overwrites the file believes that the data is safe in the copy.
   */
  late(ino: number, id: number, time: Time, isNamed: boolean): MergeInode | undefined {
    if (!isCopyNumber(ino)) return undefined
    const version = ino - COPY_INO
    const write = this.#state.opOf(version)
    const original = write?.type === 'content' ? this.#state.get(write.ino) : undefined
    return this.ofVersion(ino, original, version, id, time, isNamed)
  }

  /**
   * Makes the copy `ino` of an earlier version of a file. So the content of an inode at a version is the same in every
   * order, and a removal that has seen the version removes exactly what it saw. If the version is not known, the copy
   * begins empty. It counts as removed unless `isNamed` is set and the file has a name.
   */
  ofVersion(
    ino: number,
    file: MergeInode | undefined,
    version: number,
    id: number,
    time: Time,
    isNamed: boolean,
  ): MergeInode {
    const state = this.#state
    const before = file?.isFile ? state.rewind(file, { version }) : undefined
    const original = before && file
    const like = original ?? state.get(ROOT_INO)!
    const copy = state.add(ino, time)
    copy.mode = original?.mode ?? S_IFREG | 0o600
    copy.uid = like.uid
    copy.gid = like.gid
    // Without its ACL, the group would get the permissions of the ACL's mask.
    if (original && state.keepsPrivate) state.copyXattrs(original, copy)
    // The copy depends on this inode, so it belongs to the op's footprint.
    state.touch(like)
    if (before) {
      copy.stored.size = before.size
      copy.version = version
      copy.flags |= like.flags & WAS_APPENDED_TO
      for (const e of before.extents) state.addExtent(copy, e.off, e.len, e.chunk, e.coff)
      state.copyRuns(before, copy)
    }
    const place = isNamed && original ? writtenName(state, original, [version, id]) : undefined
    const dir = place && state.get(place.parent)
    if (dir) {
      state.name(copy, dir, this.#names.conflictName(dir, place.name, authorOf(copy), time), id, time)
      state.setConflict(ino, { of: like.ino, op: id })
    } else state.bury(copy, original)
    return copy
  }

  /** A new inode with the attributes of `inode`, without content or name. */
  duplicate(inode: MergeInode, ino: number): MergeInode {
    const view = inode.stored
    const copy = this.#state.add(ino, { sec: view.mtime, nsec: view.mtimeNs })
    copy.mode = inode.mode
    copy.uid = inode.uid
    copy.gid = inode.gid
    copy.stored.ctime = view.ctime
    copy.stored.ctimeNs = view.ctimeNs
    this.#state.copyXattrs(inode, copy)
    return copy
  }

  /**
   * Removes the name of a copy that is no longer needed. It stays registered as a copy: if a program can still write to
   * it, it gets its name back at once (lib/vfs/conflict-copies.ts).
   */
  discard(copy: MergeInode, id: number, time: Time): void {
    const place = this.#state.placeOf(copy)
    const dir = place && this.#state.get(place.parent)
    if (!place || !dir || copy.nlink !== 1) return
    const known = this.#state.conflictOf(copy.ino)
    this.#state.unname(dir, place.name, copy, id, time)
    if (known) this.#state.setConflict(copy.ino, known)
  }

  /**
   * Discards the copies that equal this file, and the file itself if it is a copy that equals its original. This runs
   * after each write, and `writtenAt` lets it find a difference without reading all extents.
   */
  drop(inode: MergeInode, id: number, time: Time, writtenAt = 0): void {
    const state = this.#state
    for (const copy of state.conflictsOf(inode.ino)) {
      if (state.hasSameContent(inode, copy, writtenAt)) this.discard(copy, id, time)
    }
    const conflict = state.conflictOf(inode.ino)
    const original = conflict && state.linked(conflict.of)
    if (original && state.hasSameContent(inode, original, writtenAt)) this.discard(inode, id, time)
  }

  removeCopy(copy: MergeInode, id: number, time: Time): Outcome {
    const place = this.#state.placeOf(copy)
    const dir = place && this.#state.get(place.parent)
    if (!dir) return 'ENOENT'
    this.#state.unname(dir, place.name, copy, id, time)
    this.#state.stamp(dir, time)
    return ''
  }

  /** The conflict copies that hold versions of this file, as opposed to other files that it displaced. */
  copiesOf(file: number): MergeInode[] {
    return this.#state.conflictsOf(file).filter(({ ino }) => isCopyNumber(ino))
  }
}
