/** The steps by which a merge restores removed files and directories, and moves files aside. */
import type { Time } from '../../clock.js'
import { conflictName } from '../conflict-name.js'
import { leaveDirectory, uniteDirectories } from './privacy.js'
import { authorOf, ROOT_INO, type MergeInode, type MergeState } from './state.js'

/** Maximum number of ancestor directories that are restored. */
const MAX_RESURRECTED = 4096

export class MergeNames {
  readonly #state: MergeState

  constructor(state: MergeState) {
    this.#state = state
  }

  /** Returns a directory, and restores it if it was removed. */
  dir(ino: number, id: number, time: Time): MergeInode | undefined {
    const dir = this.#state.get(ino)
    if (!dir?.isDir) return undefined
    if (dir.nlink > 0) return dir
    this.resurrect(dir, id, time)
    // The number may now be an alias of another directory.
    return this.#state.get(ino)
  }

  /** Restores the last name of an orphan, or gives it a similar one. */
  resurrect(inode: MergeInode, id: number, time: Time, depth = 0): void {
    const grave = this.#state.graveOf(inode)
    let dir = grave && grave.name.length > 0 && depth < MAX_RESURRECTED ? this.#state.get(grave.parent) : undefined
    let name = dir ? grave!.name : Buffer.from('recovered')
    if (!dir?.isDir || (inode.isDir && this.#state.isWithin(dir, inode))) {
      dir = this.#state.get(ROOT_INO)!
      leaveDirectory(this.#state, inode, undefined, dir)
    }
    if (dir.nlink === 0) {
      this.resurrect(dir, id, time, depth + 1)
      dir = this.#state.get(dir.ino)!
    }
    const there = this.#state.at(dir, name)
    let beside = false
    if (there) {
      const other = this.#state.get(there.ino)!
      if (inode.isDir && other.isDir && uniteDirectories(this.#state, other, this.#state.permissionsOf(inode), name)) {
        // The directory was created again meanwhile, so the old number becomes an alias of the new one.
        this.#state.setAlias(inode.ino, other.ino)
        return
      }
      if (other.isDir) {
        name = this.conflictName(dir, name, authorOf(inode), time)
        beside = true
      } else {
        this.displace(dir, name, other, inode.ino, id)
      }
    }
    this.#state.name(inode, dir, name, -id, time)
    if (beside) this.#state.setConflict(inode.ino, { of: there!.ino, op: id })
  }

  /** Moves the file under `name` to a conflict name, to make room for `winner`. */
  displace(dir: MergeInode, name: Buffer, other: MergeInode, winner: number, id: number): void {
    const aside = this.conflictName(dir, name, authorOf(other), { sec: other.stored.mtime, nsec: 0 })
    this.#state.take(dir, name)
    this.#state.put(dir, aside, other.ino, -id, null)
    this.#state.touchNames(dir, 0)
    this.#state.touch(other)
    other.parent = dir.ino
    this.#state.setConflict(other.ino, { of: winner, op: id })
  }

  /** Returns a name of the form `name (conflict, DEVICE, DATE).ext` that is free in `dir`. */
  conflictName(dir: MergeInode, name: Buffer, author: number, time: Time): Buffer {
    return conflictName(name, this.#state.author(author), time.sec, (free) => this.#state.at(dir, free) !== undefined)
  }
}
