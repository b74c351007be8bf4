/**
 * Bridges the time from opening a store until the mounts of the previous daemon are served again
 * (docs/internals/mount.md#keeping-the-mount). Their kernel still has files open, and names cached.
 *
 * Invariant: the file `mounts.kept` has a mark only while the mounts of its writer know of every change to the store.
 * Each open clears it, and only a mount sets it.
 */
import { join } from 'node:path'
import type { Replica } from '../replica/replica.js'
import { readNote, writeNote } from '../util/note-file.js'
import type { Posix } from './posix.js'
import type { Entry } from './tree-events.js'

const KEPT_FILE = 'mounts.kept'
const RESERVED_BYTES = 128

export interface InterimHost {
  readonly dir: string
  readonly replica: Replica
  readonly posix: Pick<Posix, 'holders' | 'watchers' | 'forget'>
  /** Set if the index is a copy or a restored backup. */
  readonly replaced: unknown
}

export class Interim {
  /** The names that have changed since the store was opened. */
  readonly changedNames: Entry[] = []
  readonly #host: InterimHost
  readonly #holdsAll = (): boolean => true
  #unwatch: (() => void) | undefined

  constructor(host: InterimHost) {
    this.#host = host
  }

  /** Whether the store is exactly as the previous daemon's mounts have left it. False after `end`. */
  get isUnbroken(): boolean {
    return this.#unwatch !== undefined
  }

  /** Call it after the replay, and before anything else changes the tree. */
  start(): void {
    const { posix, replica, replaced } = this.#host
    const mark = readNote(this.#path).trim()
    if (mark === '') return
    writeNote(this.#path, '')
    if (mark !== this.#mark || replaced !== undefined || !replica.journal.intents.isReplayComplete) return
    posix.holders.add(this.#holdsAll)
    this.#unwatch = posix.watchers.add({
      entryChanged: (dir, name) => void this.changedNames.push({ dir, name: Buffer.from(name) }),
      inodeChanged() {},
    })
  }

  /** A mount that can outlive this process follows the store from now on. */
  mark(): void {
    writeNote(this.#path, this.#mark, RESERVED_BYTES)
  }

  /** Deletes the unlinked files that no mount has claimed. May be called twice. */
  end(): void {
    const { posix, replica } = this.#host
    if (!this.#unwatch) return
    this.#unwatch()
    this.#unwatch = undefined
    this.changedNames.length = 0
    posix.holders.delete(this.#holdsAll)
    for (const ino of replica.tree.rows.orphans()) posix.forget(ino)
  }

  get #path(): string {
    return join(this.#host.dir, KEPT_FILE)
  }

  /** Only a daemon with the same parent can have the mounts. A resync changes the index, and with it all inode numbers. */
  get #mark(): string {
    return `${process.ppid} ${this.#host.replica.db.getMeta('index_at')}`
  }
}
