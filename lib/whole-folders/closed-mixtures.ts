/**
 * The whole folders into which this device has merged concurrent changes without having a version of its own: it has
 * deleted the folder, has not changed it, or cannot write. Programs cannot look into such a mixture. The devices that
 * made the changes put it aside as soon as they hear of each other.
 */
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import { folderName } from '../tree/tree-units.js'
import { isPutAside } from '../tree/whole-folders.js'
import type { Posix } from '../vfs/posix.js'

export interface ClosedMixturesHost {
  readonly replica: Replica
  readonly posix: Pick<Posix, 'watchers'>
}

interface Mixture {
  /** The op that has mixed the folder. Once that is final, every device has had its chance to save a version. */
  op: number
  /** The keys in hex of the other devices that have changed it. */
  devices: string[]
}

export class ClosedMixtures {
  readonly #host: ClosedMixturesHost
  readonly #all: Map<number, Mixture>

  constructor(host: ClosedMixturesHost) {
    this.#host = host
    this.#all = new Map(JSON.parse(host.replica.db.getMeta('mixed_folders') ?? '[]') as [number, Mixture][])
  }

  list(): { folder: Inode; devices: readonly string[] }[] {
    return [...this.#all].flatMap(([ino, { devices }]) => {
      const folder = this.#host.replica.tree.get(ino)
      return folder && this.has(folder) ? { folder, devices } : []
    })
  }

  has(dir: Inode): boolean {
    if (this.#all.size === 0 || dir.nlink === 0) return false
    const { tree } = this.#host.replica
    for (const [ino, mixture] of this.#all)
      if (tree.rows.resolve(ino) === dir.ino && !this.#isOver(mixture)) return !isPutAside(folderName(tree, dir))
    return false
  }

  /** Call it when the op has been applied. */
  add(ino: number, mixture: Mixture): void {
    const { replica, posix } = this.#host
    for (const [other, known] of this.#all) if (this.#isOver(known)) this.#all.delete(other)
    const isNew = !this.#all.has(ino)
    this.#all.set(ino, mixture)
    this.#save()
    const folder = replica.tree.get(ino)
    if (!isNew || !folder?.nlink) return
    // The kernel drops the names below a folder together with the folder's own.
    posix.watchers.tell(null, (watcher) => {
      watcher.entryChanged(folder.parent, folderName(replica.tree, folder))
      watcher.inodeChanged(folder.ino, 0, 0)
    })
  }

  /** Lets programs use the mixture. */
  open(folder: Inode): void {
    for (const ino of this.#all.keys())
      if (this.#host.replica.tree.rows.resolve(ino) === folder.ino) this.#all.delete(ino)
    this.#save()
  }

  #isOver({ op }: Mixture): boolean {
    return this.#host.replica.applier.order.to.unsettled.isFinal(op)
  }

  #save(): void {
    const { db, journal } = this.#host.replica
    db.setMeta('mixed_folders', JSON.stringify([...this.#all]))
    journal.touched('derived')
  }
}
