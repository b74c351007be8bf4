/**
 * Remembers the names under which programs opened files that a merge has since moved to a conflict name. SQLite takes
 * its first lock at the first statement, which may be long after it opened the file, and it looks for its journals
 * under the name that it opened.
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
    const {
      replica: { tree },
      posix,
    } = this.#host
    if (tree.rows.conflicts.size === 0) return
    const displaced: number[] = []
    for (const [dir, names] of changes.dentries) {
      for (const [key, old] of names) {
        if (!old || !tree.rows.conflicts.has(old.ino) || this.#from.has(old.ino)) continue
        this.#from.set(old.ino, { dir, name: tree.openName(Buffer.from(key, 'latin1'), old.name) })
        displaced.push(old.ino)
      }
    }
    // Until a kernel has dropped the old name from its cache, a program can still open the file by it.
    if (displaced.length > 0) void posix.watchers.told().then(() => displaced.forEach((ino) => this.released(ino)))
  }

  /** Forgets the former name of a file if it is not open. */
  released(ino: number): void {
    if (this.#from.has(ino) && !this.#host.files.find(ino)?.opens) this.#from.delete(ino)
  }

  /** Returns the former name of a file, once. */
  take(ino: number): Place | undefined {
    const place = this.#from.get(ino)
    this.#from.delete(ino)
    return place
  }
}
