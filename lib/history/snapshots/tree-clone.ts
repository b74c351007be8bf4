/**
 * Copies the tree of an instant into a new folder, with ordinary ops that refer to the same chunks. The tree is walked
 * breadth first, so that a batch of ops can span many small folders.
 */
import { slicer, type Time } from '../../clock.js'
import { fail } from '../../errors.js'
import type { Files } from '../../file/files.js'
import type { Reason } from '../../log/facts.js'
import type { ChunkTable } from '../../store/chunk-table.js'
import { ROOT_INO, type Inode } from '../../tree/inode.js'
import type { Outcome, Tree } from '../../tree/tree.js'
import { chunksIn, originalOf, type Content, type Original } from '../../tree/writer/original.js'
import type { TreeWriter } from '../../tree/writer/tree-writer.js'
import type { Posix } from '../../vfs/posix.js'
import { FormerAvailability, type FormerAvailabilityHost } from '../former-availability.js'
import { allDone, batchesOf, batchWriter, checkOutcome, type SubmitHost } from './batches.js'
import type { Instant, Named } from './instant.js'

export interface CloneHost extends SubmitHost, FormerAvailabilityHost {
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly files: Pick<Files, 'write' | 'punch' | 'find' | 'flush'>
  readonly posix: Pick<Posix, 'systemFolder'>
}

/** An entry of the instant, and the new folder into which it goes. */
interface Entry extends Named {
  parent: number
}

/** A folder of the instant, and its copy. */
interface Folder {
  from: number
  to: number
  mtime: Time
  /** The number of names in its path. */
  depth: number
}

export class TreeClone {
  /** The number of entries other than folders that were copied so far, and the total size of the files. */
  files = 0
  bytes = 0
  /** The number of files whose contents may exist only on a device that is set aside. */
  missingFiles = 0
  readonly #p: CloneHost
  readonly #availability: FormerAvailability
  readonly #instant: Instant
  readonly #top: number
  readonly #way: readonly Named[]
  readonly #folders: Folder[] = []
  readonly #writer: TreeWriter<Promise<Outcome>>

  /** `way` leads from `top` to the file or folder to copy. The folders on the way get no other entries. */
  constructor(host: CloneHost, instant: Instant, way: readonly Named[], top = ROOT_INO, reason: Reason = 'snapshot') {
    this.#writer = batchWriter(host, reason)
    this.#top = top
    this.#p = host
    this.#availability = new FormerAvailability(host)
    this.#instant = instant
    this.#way = way
  }

  /** Creates the copy of `top` as `name` in `parent`, and returns its inode number. `onBatch` may throw to stop. */
  async run(parent: number, name: Buffer, onBatch: () => void): Promise<number> {
    const pause = slicer()
    await this.#copy([{ parent, name, ino: this.#top }], 0)
    for (let from = 0, depth = 1; from < this.#folders.length; depth++) {
      const level = this.#folders.slice(from)
      from = this.#folders.length
      for (const batch of batchesOf(this.#entriesOf(level))) {
        await this.#copy(batch, depth)
        await pause()
        onBatch()
      }
    }
    // Adding an entry changes the time of its folder, so these come last.
    for (const batch of batchesOf(this.#folders)) {
      await allDone(batch.map(({ to, mtime }) => this.#setTime(to, mtime)))
      await pause()
      onBatch()
    }
    return this.#folders[0].to
  }

  *#entriesOf(folders: readonly Folder[]): Generator<Entry> {
    for (const { from, to, depth } of folders) {
      for (const { name, ino } of depth < this.#way.length ? [this.#way[depth]] : this.#instant.entries(from)) {
        if (depth > 0 || ino !== this.#p.posix.systemFolder.ino) yield { parent: to, name, ino }
      }
    }
  }

  async #copy(entries: readonly Entry[], depth: number): Promise<void> {
    const copies: Promise<void>[] = []
    const links: (() => Promise<void>)[] = []
    for (const entry of entries) {
      const inode = this.#instant.inode(entry.ino)
      const original = originalOf(this.#instant, inode, [])
      if (!inode.isDir) this.files++
      if (this.#writer.isCopied(original)) links.push(() => this.#link(original, entry))
      else copies.push(this.#create(inode, original, entry, depth))
    }
    // A link needs the file, which may still be waiting for the quorum.
    await allDone(copies)
    await allDone(links.map((link) => link()))
  }

  async #link(original: Original, entry: Entry): Promise<void> {
    const made = await this.#writer.copy(original, entry)
    if (typeof made === 'string') checkOutcome(made)
  }

  async #create(inode: Inode, original: Original, entry: Entry, depth: number): Promise<void> {
    const content = inode.isFile && inode.size > 0 ? this.#contentOf(inode, original.mtime, entry.name) : undefined
    const ino = await this.#writer.copy(original, entry, content)
    if (typeof ino === 'string') return checkOutcome(ino)
    if (inode.isDir) this.#folders.push({ from: inode.ino, to: ino, mtime: original.mtime, depth })
    if (!content) return
    this.bytes += content.size
    if ((await this.#availability.unavailable(content.extents.map(({ chunk }) => chunk))).size > 0) this.missingFiles++
    if (this.#instant.writes(inode).length > 0) await this.#repeatWrites(inode, ino, original.mtime)
  }

  #contentOf(inode: Inode, mtime: Time, name: Buffer): Content {
    const extents = this.#instant.extents(inode)
    const verify = (): void => {
      if (this.#instant.isAvailable(inode, extents)) return
      throw fail(
        'EBUSY',
        `${name.toString()} changed while the snapshot was being created, and this device does not have its previous contents; ` +
          'try again, or create the snapshot on a device that has the data',
      )
    }
    return { size: inode.size, mtime, extents, chunk: chunksIn(this.#p.tree), verify }
  }

  async #repeatWrites(inode: Inode, ino: number, mtime: Time): Promise<void> {
    const { tree, files } = this.#p
    for (const { off, len, data } of this.#instant.writes(inode)) {
      const copy = tree.get(ino)!
      if (data) await files.write(copy, off, data)
      else await files.punch(copy, off, off + len)
    }
    const file = files.find(ino)
    if (file) await files.flush(file)
    await this.#setTime(ino, mtime)
  }

  async #setTime(ino: number, mtime: Time): Promise<void> {
    await this.#writer.setTime(ino, mtime)
  }
}
