/**
 * With strong order, keeps the writes that no majority has accepted when the drive is closed. Each such file goes into a
 * clone without a name. Once the quorum answers again, the clone's content is written to the file if nobody has changed
 * it, and otherwise becomes a copy beside it.
 */
import type { OpenFile } from '../file/file.js'
import type { QuorumEngine } from '../order/quorum/engine.js'
import { cloneUnlinked } from '../tree/clone.js'
import type { Inode } from '../tree/inode.js'
import { hasSameContent } from '../tree/seen-file.js'
import { contentOf } from '../tree/writer/original.js'
import { KeptClones, placeOf, type KeptClone } from '../vfs/kept-clones.js'
import { posixWriter } from '../vfs/posix-writer.js'
import type { OrderHost } from './order-services.js'

export class UnsentWrites {
  readonly #host: OrderHost
  readonly #engine: QuorumEngine
  readonly #clones: KeptClones
  /** The files that were locked when the drive began to close. */
  #locked: number[] = []

  constructor(host: OrderHost, engine: QuorumEngine) {
    const { life } = host
    this.#host = host
    this.#engine = engine
    this.#clones = new KeptClones(host, 'unsent_writes', (kept, clone) => this.#giveBack(kept, clone))
    life.closing.on(() => (this.#locked = engine.lockedFiles()))
    life.defer('flush', () => host.replica.journal.stopped ?? this.#keepAll())
  }

  /** Call it once the device follows the quorum. */
  start(): void {
    this.#clones.start()
  }

  async #keepAll(): Promise<void> {
    const { files, posix } = this.#host
    // Whatever the quorum refuses stays unflushed.
    await posix.sync().catch(() => {})
    await Promise.all([...files.dirtyFiles()].flatMap((file) => file.flushes.map((flush) => flush.done)))
    const refused = [...files.dirtyFiles()].filter(({ inode }) => inode.nlink > 0)
    const results = await Promise.allSettled(refused.map((file) => this.#keep(file)))
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  async #keep(file: OpenFile): Promise<void> {
    const { files, replica } = this.#host
    const { tree } = replica
    const { inode } = file
    const clone = cloneUnlinked(replica, inode, contentOf(tree, inode))
    // Another device may get the lock of a locked file.
    const version = this.#locked.includes(inode.ino) ? undefined : inode.version
    const kept = { ...placeOf(tree, inode), clone: clone.ino, version }
    files.renumbered(inode.ino, clone)
    // A handle keeps the clone until it is listed.
    files.open(clone, false)
    await files.flush(file)
    this.#clones.add(kept)
  }

  async #giveBack(kept: KeptClone, clone: Inode): Promise<boolean> {
    const { replica, posix, clock, warnings } = this.#host
    const { tree } = replica
    if (!this.#engine.answersSoon || this.#engine.defersUpkeep) return false
    const file = this.#clones.fileOf(kept)
    // A call that got no answer may have taken effect.
    if (file && !file.pending && hasSameContent(tree, file, clone)) return true
    if (file && file.version === kept.version && !file.pending && !this.#engine.isLocked(file.ino))
      return (await posixWriter({ tree, posix, clock }, 'recovery').write(file, contentOf(tree, clone))) === ''
    const copy = await this.#clones.copy(kept, clone)
    if (copy === undefined) return false
    warnings.set(`unsent ${clone.ino}`, `the last writes to a file had found no majority, and are now in ${copy}`)
    return true
  }
}
