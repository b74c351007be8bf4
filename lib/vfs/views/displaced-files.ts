/**
 * Remembers the names under which programs opened files that a merge has since moved to a conflict name. SQLite takes
 * its first lock at the first statement, which may be long after it opened the file, and it looks for its journals
 * under the name that it opened. A lock file, too, stands for the name under which it was opened.
 */
import type { Files } from '../../file/files.js'
import type { ChangeSet } from '../../tree/changes.js'
import type { Tree } from '../../tree/tree.js'
import type { Watchers } from '../watchers.js'
import type { Place } from './view-tree.js'

export interface DisplacedFilesHost {
  readonly files: Files
  readonly replica: { readonly tree: Tree }
  readonly posix: { readonly watchers: Pick<Watchers, 'told'> }
}

export class DisplacedFiles {
  readonly #host: DisplacedFilesHost
  readonly #from = new Map<number, Place>()

  constructor(host: DisplacedFilesHost) {
    this.#host = host
  }

  /** Ops of other devices were applied, and the mounts have been sent the changes. */
  received(changes: ChangeSet): void {
    const { tree } = this.#host.replica
    if (tree.rows.conflicts.size === 0) return
    const displaced: number[] = []
    for (const [dir, names] of changes.dentries) {
      for (const [key, old] of names) {
        if (!old || !tree.rows.conflicts.has(old.ino) || this.#from.has(old.ino)) continue
        this.#from.set(old.ino, { dir, name: tree.openName(Buffer.from(key, 'latin1'), old.name) })
        displaced.push(old.ino)
      }
    }
    if (displaced.length > 0) void this.#forgetClosed(displaced)
  }

  /** This device has published a view. If that has made a conflict copy of an open file, the file was opened at `place`. */
  note(ino: number, place: Place): void {
    const isDisplaced = this.#host.replica.tree.rows.conflicts.has(ino)
    if (isDisplaced && this.#isOpen(ino) && !this.#from.has(ino)) this.#from.set(ino, place)
  }

  /** A handle of the file was closed. */
  released(ino: number): void {
    if (this.#from.has(ino) && !this.#isOpen(ino)) void this.#forgetClosed([ino])
  }

  /** Until a kernel has dropped the former name from its cache, a program can still open the file by it. */
  async #forgetClosed(inos: readonly number[]): Promise<void> {
    await this.#host.posix.watchers.told()
    for (const ino of inos) if (!this.#isOpen(ino)) this.#from.delete(ino)
  }

  #isOpen(ino: number): boolean {
    return (this.#host.files.find(ino)?.opens ?? 0) > 0
  }

  /** Returns the former name of a file. */
  get(ino: number): Place | undefined {
    return this.#from.get(ino)
  }

  /** Returns the former name of a file, once. */
  take(ino: number): Place | undefined {
    const place = this.#from.get(ino)
    this.#from.delete(ino)
    return place
  }
}
