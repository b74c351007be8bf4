/**
 * Copies the tree of an instant into a new folder, with ordinary ops that refer to the same chunks. The tree is walked
 * breadth first, so that a batch of ops can span many small folders.
 */
import { slicer, type Clock, type Time } from '../../clock.js'
import { fail } from '../../errors.js'
import type { Files } from '../../file/files.js'
import { MAX_CREATE_XATTRS } from '../../limits.js'
import type { Journal } from '../../log/journal.js'
import type { CreateOp, LocalChunk } from '../../log/ops.js'
import type { ChunkTable } from '../../store/chunk-table.js'
import { wholeContent } from '../../tree/clone-content.js'
import { ROOT_INO, type Inode } from '../../tree/inode.js'
import { isReservedXattr, Settings } from '../../tree/settings.js'
import type { Tree } from '../../tree/tree.js'
import type { Posix } from '../../vfs/posix.js'
import { FormerAvailability, type FormerAvailabilityHost } from '../former-availability.js'
import { allDone, batchesOf, submit, type SubmitHost } from './batches.js'
import type { Instant, Named } from './instant.js'

export interface CloneHost extends SubmitHost, FormerAvailabilityHost {
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly journal: Pick<Journal, 'check' | 'newIno'>
  readonly files: Pick<Files, 'write' | 'punch' | 'find' | 'flush'>
  readonly posix: Pick<Posix, 'systemFolder'>
  readonly clock: Clock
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
  /** For files with several names: the op that creates the copy. */
  readonly #linked = new Map<number, CreateOp>()

  /** `way` leads from `top` to the file or folder to copy. The folders on the way get no other entries. */
  constructor(host: CloneHost, instant: Instant, way: readonly Named[], top = ROOT_INO) {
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
    const creates: CreateOp[] = []
    const rest = entries.map((entry): (() => Promise<void>) => {
      const inode = this.#instant.inode(entry.ino)
      if (!inode.isDir) this.files++
      const first = this.#linked.get(inode.ino)
      const { parent, name } = entry
      if (first) return () => submit(this.#p, { type: 'link', ino: first.ino, parent, name, time: this.#p.clock.now() })
      const xattrs = this.#xattrsOf(inode)
      const op = this.#createOp(entry, inode, xattrs.splice(0, MAX_CREATE_XATTRS))
      creates.push(op)
      if (!inode.isDir && inode.nlink > 1) this.#linked.set(inode.ino, op)
      return () => this.#complete(inode, op, xattrs, depth)
    })
    await allDone(creates.map((op) => submit(this.#p, op)))
    await allDone(rest.map((run) => run()))
  }

  /** A folder keeps its replication factor, so that its deleted files keep their number of copies. */
  #xattrsOf(inode: Inode): [Buffer, Buffer][] {
    const isKept = (name: Buffer): boolean =>
      !isReservedXattr(name) || (name.equals(Settings.REPLICATION) && inode.ino !== ROOT_INO)
    return this.#instant.xattrs(inode).filter(([name]) => isKept(name))
  }

  #createOp({ parent, name }: Entry, inode: Inode, xattrs: [Buffer, Buffer][]): CreateOp {
    const { journal, clock } = this.#p
    const { mode, uid, gid, rdev } = inode
    const op: CreateOp = {
      type: 'create',
      parent,
      name,
      ino: journal.newIno(),
      mode,
      uid,
      gid,
      rdev,
      time: clock.now(),
    }
    if (inode.isLink) op.target = this.#instant.readlink(inode)
    if (xattrs.length > 0) op.xattrs = xattrs
    return op
  }

  /** Gives a new inode everything that its create op could not. */
  async #complete(inode: Inode, { ino, name }: CreateOp, xattrs: [Buffer, Buffer][], depth: number): Promise<void> {
    const mtime = { sec: inode.mtime, nsec: inode.mtimeNs }
    for (const [name, value] of xattrs)
      await submit(this.#p, { type: 'xattr', ino, name, value, ctime: this.#p.clock.now() })
    if (inode.isDir) this.#folders.push({ from: inode.ino, to: ino, mtime, depth })
    else if (inode.isFile && inode.size > 0) await this.#fill(inode, ino, name, mtime)
    else await this.#setTime(ino, mtime)
  }

  async #fill(inode: Inode, ino: number, name: Buffer, mtime: Time): Promise<void> {
    const { tree, chunks, clock } = this.#p
    const { size } = inode
    const extents = this.#instant.extents(inode)
    const chunk = (num: number): LocalChunk => {
      const known = chunks.identity(num)
      if (!known) throw fail('EIO', `chunk ${num} is not in the index; run dfs fsck`)
      return { ...known, num, seg: 0, off: 0 }
    }
    const base = (): number => tree.get(ino)?.version ?? 0
    for (const op of wholeContent({ ino, base, size, extents, chunk, mtime, ctime: clock.now() })) {
      if (!this.#instant.isAvailable(inode, extents)) {
        throw fail(
          'EBUSY',
          `${name.toString()} changed while the snapshot was being created, and this device does not have its previous contents; ` +
            'try again, or create the snapshot on a device that has the data',
        )
      }
      await submit(this.#p, op)
    }
    this.bytes += size
    if ((await this.#availability.unavailable(extents.map(({ chunk }) => chunk))).size > 0) this.missingFiles++
    if (this.#instant.writes(inode).length > 0) await this.#repeatWrites(inode, ino, mtime)
  }

  async #repeatWrites(inode: Inode, ino: number, mtime: Time): Promise<void> {
    const { tree, files } = this.#p
    for (const { off, len, data } of this.#instant.writes(inode)) {
      const copy = tree.get(ino)!
      if (data) await files.write(copy, off, data)
      else files.punch(copy, off, off + len)
    }
    const file = files.find(ino)
    if (file) await files.flush(file)
    await this.#setTime(ino, mtime)
  }

  #setTime(ino: number, mtime: Time): Promise<void> {
    return submit(this.#p, { type: 'setattr', ino, mtime, ctime: this.#p.clock.now() })
  }
}
