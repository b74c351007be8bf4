/**
 * With strong order, keeps the writes that no majority has accepted when the drive is closed. Each such file goes into a
 * clone without a name. Once the quorum answers again, the clone's content is written to the file if nobody has changed
 * it, and otherwise becomes a copy beside it.
 *
 * Invariant: a clone is not reaped until the quorum has its content.
 */
import type { OpenFile } from '../file/file.js'
import type { QuorumEngine } from '../order/quorum/engine.js'
import { EntrySealer } from '../seal/entry.js'
import { cloneUnlinked } from '../tree/clone.js'
import { NEVER_LINKED, ROOT_INO, type Inode } from '../tree/inode.js'
import { hasSameContent } from '../tree/seen-file.js'
import { contentOf, originalOf } from '../tree/writer/original.js'
import { Alarm } from '../util/alarm.js'
import { NameFinder } from '../vfs/name-finder.js'
import { posixWriter } from '../vfs/posix-writer.js'
import { noteSkipped } from '../vfs/skipped-changes.js'
import type { OrderHost } from './order-services.js'

const AAD = Buffer.from('dfs unsent writes')
const RETRY_MS = 500

/** Stored in `meta.unsent_writes`, as sealed JSON. */
interface Unsent {
  clone: number
  /** The clone's global id in hex. A resync drops the clone, and gives its number another meaning. */
  id: string
  ino: number
  /** The file's version before the writes. Undefined if it was locked: another device may have had the lock since. */
  version: number | undefined
  dir: number
  /** In latin1. */
  name: string
  /** For messages. */
  path: string
}

export class UnsentWrites {
  readonly #host: OrderHost
  readonly #engine: QuorumEngine
  readonly #retry: Alarm
  readonly #unsent: Unsent[]
  /** The files that were locked when the drive began to close. */
  #locked: number[] = []

  constructor(host: OrderHost, engine: QuorumEngine) {
    const { db, keys, life, posix, timers } = host
    this.#host = host
    this.#engine = engine
    this.#retry = life.own('intake', new Alarm(timers))
    const sealed = db.getMeta('unsent_writes')
    this.#unsent = sealed ? (JSON.parse(new EntrySealer(keys).openOps(sealed, AAD).toString()) as Unsent[]) : []
    posix.holders.add((ino) => this.#unsent.some(({ clone }) => clone === ino))
    life.closing.on(() => (this.#locked = engine.lockedFiles()))
    life.defer('flush', () => host.replica.journal.stopped ?? this.#keepAll())
  }

  /** Call it once the device follows the quorum. */
  start(): void {
    if (this.#unsent.length === 0) return
    this.#retry.after(RETRY_MS, () => {
      // After a refusal or a full disk, it is tried again.
      void this.#returnAll()
        .catch(() => {})
        .then(() => this.start())
    })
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
    const { dir, name } = new NameFinder(tree).entryOf(inode)!
    const clone = cloneUnlinked(replica, inode, contentOf(tree, inode))
    const unsent: Unsent = {
      clone: clone.ino,
      id: tree.globalId(clone).toString('hex'),
      ino: inode.ino,
      version: this.#locked.includes(inode.ino) ? undefined : inode.version,
      dir,
      name: name.toString('latin1'),
      path: `${tree.dirPath(tree.get(dir)!).replace(/\/$/, '')}/${name.toString()}`,
    }
    files.move(inode, clone)
    // A handle keeps the clone until it is listed.
    files.open(clone, false)
    await files.flush(file)
    this.#unsent.push(unsent)
    this.#save()
  }

  async #returnAll(): Promise<void> {
    const { replica, posix, life } = this.#host
    for (const unsent of [...this.#unsent]) {
      if (!this.#engine.answersSoon || this.#engine.defersUpkeep || life.isClosing) return
      const clone = replica.tree.get(unsent.clone)
      const isThere = clone && clone.flags & NEVER_LINKED && replica.tree.globalId(clone).toString('hex') === unsent.id
      if (!isThere) noteSkipped(this.#host, unsent.path)
      else if (!(await this.#return(unsent, clone))) continue
      this.#unsent.splice(this.#unsent.indexOf(unsent), 1)
      this.#save()
      if (isThere) posix.forget(clone.ino)
    }
  }

  /** Returns whether the drive has the clone's content now. */
  async #return({ ino, version, dir, name, path }: Unsent, clone: Inode): Promise<boolean> {
    const { replica, posix, clock, warnings } = this.#host
    const { tree } = replica
    const writer = posixWriter({ tree, posix, clock }, 'recovery')
    const content = contentOf(tree, clone)
    const file = tree.get(ino)?.nlink ? tree.get(ino) : undefined
    // A call that got no answer may have taken effect.
    if (file && !file.pending && hasSameContent(tree, file, clone)) return true
    if (file && file.version === version && !file.pending && !this.#engine.isLocked(ino))
      return (await writer.write(file, content)) === ''
    const entry = file && new NameFinder(tree).entryOf(file)
    const isDirThere = entry !== undefined || (tree.get(dir)?.nlink ?? 0) > 0
    const wanted = {
      parent: entry?.dir ?? (isDirThere ? dir : ROOT_INO),
      name: entry?.name ?? Buffer.from(name, 'latin1'),
    }
    const to = writer.conflictPlace(wanted, replica.deviceName, clone.mtime)
    // The file may have been made private since, and a folder that is gone may have been its only protection.
    const original = { ...originalOf(tree, file ?? clone, []), mtime: content.mtime, linkKey: undefined }
    if (typeof (await writer.copy(original, to, content, { isPrivate: !isDirThere })) === 'string') return false
    const copy = `${tree.dirPath(tree.get(to.parent)!).replace(/\/$/, '')}/${to.name.toString()}`
    warnings.set(`unsent ${clone.ino}`, `the last writes to ${path} had found no majority, and are now in ${copy}`)
    return true
  }

  #save(): void {
    const { db, keys, replica } = this.#host
    db.setMeta('unsent_writes', new EntrySealer(keys).sealOps(Buffer.from(JSON.stringify(this.#unsent)), AAD))
    replica.journal.touched()
  }
}
