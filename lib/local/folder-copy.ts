/**
 * Copies a folder between the shared drive and the local store, with all that `cp -a` preserves, and then removes the
 * originals. The folder may be in use meanwhile.
 *
 * Invariant: an original is removed only if it is exactly as it was when the folder was surveyed, and so equals its copy.
 */
import type { OnProgress } from '../api/basics.js'
import { slicer } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import { allDone } from '../history/snapshots/batches.js'
import { entriesOf } from '../tree/walk.js'
import { knob } from '../knobs.js'
import type { Inode } from '../tree/inode.js'
import { isReservedXattr } from '../tree/settings.js'
import { announce, inodeAt, must, type Place, type Side } from './side.js'

/** Entries that are handled at once, to overlap the waits for other devices. */
const BATCH_ENTRIES = knob('folder-copy.BATCH_ENTRIES', 16)
const READ_BYTES = 1 << 20

export interface Job {
  /** The folder's path, for messages. */
  readonly path: string
  isCanceled(): boolean
  readonly onProgress?: OnProgress | undefined
}

interface Entry {
  place: Place
  readonly parent: Entry | undefined
  readonly ino: number
  readonly isDir: boolean
  /** The inode as it was surveyed. */
  readonly state: string
  /** Undefined for a file with several names, whose ctime changes when the first of them is removed. */
  readonly ctime: string | undefined
}

export class FolderCopy {
  files = 0
  bytes = 0
  readonly #from: Side
  readonly #job: Job
  /** Parents come before their entries. */
  readonly #entries: Entry[] = []
  /** The inode number of each copy, by that of its original. */
  readonly #copies = new Map<number, number>()
  readonly #pause = slicer()
  #copiedBytes = 0

  private constructor(from: Side, job: Job) {
    this.#from = from
    this.#job = job
  }

  /** Records the current state of the folder at `place`. Throws EBUSY if a file in it is open for writing. */
  static async survey(from: Side, place: Place, job: Job): Promise<FolderCopy> {
    const copy = new FolderCopy(from, job)
    await from.posix.flushAll()
    await copy.#survey(place)
    return copy
  }

  /** The inode numbers of all directories and of their copies. */
  get directories(): { original: number; copy: number }[] {
    return this.#entries.flatMap(({ ino, isDir }) => (isDir ? { original: ino, copy: this.#copies.get(ino)! } : []))
  }

  /** Whether the folder is still at the place where it was surveyed. */
  get isInPlace(): boolean {
    return this.#isNamed(this.#entries[0])
  }

  /** Makes a durable copy at `place`. Throws EBUSY if the folder has changed since the survey. */
  async copyTo(to: Side, place: Place): Promise<void> {
    const placeOf = ({ parent, place: { name } }: Entry): Place =>
      parent ? { dir: this.#copies.get(parent.ino)!, name } : place
    const directories = this.#entries.filter(({ isDir }) => isDir)
    const firstNames = new Map(this.#entries.flatMap((entry) => (entry.isDir ? [] : [[entry.ino, entry] as const])))
    const links = this.#entries.filter((entry) => !entry.isDir && firstNames.get(entry.ino) !== entry)
    for (const entry of directories) {
      await this.#goOn()
      await this.#create(entry, to, placeOf(entry))
    }
    await this.#inBatches([...firstNames.values()], async (entry) => {
      await this.#create(entry, to, placeOf(entry))
      await this.#copyContent(entry, to)
      await this.#copyAttributes(entry, to)
    })
    await this.#inBatches(links, async (entry) => {
      const { dir, name } = placeOf(entry)
      await must(to.posix.link(this.#copies.get(entry.ino)!, dir, name), name)
      announce(to, { dir, name })
    })
    // Last, because new entries change a directory's times and inherit its ACL.
    await this.#inBatches(directories, (entry) => this.#copyAttributes(entry, to))
    await to.posix.sync()
    for (const entry of this.#entries) {
      await this.#goOn()
      const copy = inodeAt(to, placeOf(entry))
      const original = this.#original(entry)
      if (!copy || copy.ino !== this.#copies.get(entry.ino) || copy.pending) throw this.#changed(entry)
      if (copy.isFile && copy.size !== original.size) throw this.#changed(entry)
    }
  }

  /**
   * Removes the originals that have not changed, and returns whether that was all of them. `place` is where the folder
   * is now. Directories for which `isKept` returns true stay, too.
   */
  async removeOriginals(place: Place, isKept: (dir: number) => boolean = () => false): Promise<boolean> {
    const { tree, posix } = this.#from
    const [top] = this.#entries
    top.place = place
    const remove = async (entry: Entry): Promise<void> => {
      const { dir, name } = entry.place
      if (!this.isInPlace || !this.#isNamed(entry)) return
      if (entry !== top && !tree.isWithin(tree.get(dir)!, tree.get(top.ino)!)) return
      if (entry.isDir ? isKept(entry.ino) : !this.#isUnchanged(entry)) return
      if ((await posix.unlink(dir, name, entry.isDir)) !== '') return
      announce(this.#from, entry.place)
      posix.watchers.tell(null, (watcher) => watcher.inodeChanged(entry.ino, -1, 0))
    }
    const others = this.#entries.filter(({ isDir }) => !isDir)
    await this.#inBatches(others, remove, this.#pause)
    for (const entry of this.#entries.filter(({ isDir }) => isDir).reverse()) {
      await this.#pause()
      await remove(entry)
    }
    return !tree.get(top.ino)?.nlink
  }

  async #survey(place: Place): Promise<void> {
    const { tree, files } = this.#from
    const counted = new Set<number>()
    const add = (at: Place, inode: Inode | undefined, parent?: Entry): void => {
      if (!inode) throw this.#changed(parent)
      const { ino, isDir } = inode
      const ctime = isDir || inode.nlink === 1 ? ctimeOf(inode) : undefined
      const entry = { place: at, parent, ino, isDir, state: stateOf(inode), ctime }
      if (files.find(ino)?.writers)
        throw fail('EBUSY', `a program has ${this.#pathOf(entry)} open for writing; close it, and try again`)
      this.#entries.push(entry)
      if (!inode.isFile || counted.has(ino)) return
      if (inode.nlink > 1) counted.add(ino)
      this.files++
      this.bytes += inode.size
    }
    add(place, inodeAt(this.#from, place))
    // The loop appends to the entries while it iterates.
    for (const entry of this.#entries) {
      for (const { name, ino } of entry.isDir ? entriesOf(tree, entry.ino) : []) {
        add({ dir: entry.ino, name }, tree.get(ino), entry)
        await this.#goOn()
      }
    }
  }

  async #create(entry: Entry, to: Side, place: Place): Promise<void> {
    const original = this.#original(entry)
    const extra = { rdev: original.rdev, ...(original.isLink && { target: this.#from.tree.readlink(original) }) }
    const copy = await must(to.posix.make(place.dir, place.name, original.mode, 0, original, extra), place.name)
    this.#copies.set(entry.ino, copy.ino)
    announce(to, place)
  }

  async #copyContent(entry: Entry, to: Side): Promise<void> {
    const original = this.#original(entry)
    if (!original.isFile || original.size === 0) return
    const { size } = original
    const source = this.#from.files.open(original, false)
    const target = to.files.open(this.#copyOf(entry, to), true)
    try {
      for await (const { start, end } of dataRanges(this.#from, original)) {
        for (let at = start; at < end; at += READ_BYTES) {
          await this.#goOn()
          const length = Math.min(READ_BYTES, end - at)
          const data = Buffer.concat(await this.#from.reader.read(source.inode, at, length))
          if (data.length !== length) throw this.#changed(entry)
          await to.files.write(target.inode, at, data)
          this.#copiedBytes += length
          this.#job.onProgress?.({ phase: 'copying', done: this.#copiedBytes, total: this.bytes, unit: 'bytes' })
        }
      }
      if (target.inode.size < size) await to.files.truncate(target.inode, size)
    } catch (error) {
      throw isDfsError(error, 'EIO')
        ? fail('EIO', `cannot copy ${this.#pathOf(entry)}: ${error.message}`, error)
        : error
    } finally {
      this.#from.posix.release(source, false)
      to.posix.release(target, true)
    }
  }

  async #copyAttributes(entry: Entry, to: Side): Promise<void> {
    const { tree } = this.#from
    const { name } = entry.place
    const [original, copy] = [this.#original(entry), this.#copyOf(entry, to)]
    const { ino } = copy
    const { uid, gid, mode } = original
    if (copy.uid !== uid || copy.gid !== gid) await must(to.posix.setattr(ino, { uid, gid }), name)
    // An attribute that only the copy has was inherited from its new parent.
    for (const xattr of [...to.tree.xattrNames(copy), ...tree.xattrNames(original)])
      if (!isReservedXattr(xattr))
        await must(to.posix.setXattr(ino, xattr, tree.getXattr(original, xattr) ?? null, 0, false), name)
    const atime = { sec: original.atime, nsec: original.atimeNs }
    const mtime = { sec: original.mtime, nsec: original.mtimeNs }
    await must(to.posix.setattr(ino, { atime, mtime, ...(!original.isLink && { mode }) }), name)
    to.posix.watchers.tell(null, (watcher) => watcher.inodeChanged(ino, 0, 0))
  }

  /** Throws EBUSY if it has changed. */
  #original(entry: Entry): Inode {
    if (!this.#isNamed(entry) || !this.#isUnchanged(entry)) throw this.#changed(entry)
    return this.#from.tree.get(entry.ino)!
  }

  #copyOf(entry: Entry, to: Side): Inode {
    const copy = to.tree.get(this.#copies.get(entry.ino)!)
    if (!copy) throw this.#changed(entry)
    return copy
  }

  #isNamed({ place, ino }: Entry): boolean {
    return inodeAt(this.#from, place)?.ino === ino
  }

  #isUnchanged({ ino, state, ctime }: Entry): boolean {
    const inode = this.#from.tree.get(ino)!
    if (inode.pending || this.#from.files.find(ino)?.writers) return false
    return stateOf(inode) === state && (ctime === undefined || ctimeOf(inode) === ctime)
  }

  #changed(entry: Entry | undefined): Error {
    const path = entry ? this.#pathOf(entry) : this.#job.path
    return fail('EBUSY', `${path} changed while it was being copied; stop the programs that use it, and try again`)
  }

  #pathOf(entry: Entry): string {
    const names: string[] = []
    for (let at = entry; at.parent; at = at.parent) names.unshift(at.place.name.toString())
    return [this.#job.path, ...names].join('/')
  }

  async #inBatches(
    entries: readonly Entry[],
    handle: (entry: Entry) => Promise<void>,
    between = (): Promise<void> | undefined => this.#goOn(),
  ): Promise<void> {
    for (let at = 0; at < entries.length; at += BATCH_ENTRIES.value) {
      await between()
      await allDone(entries.slice(at, at + BATCH_ENTRIES.value).map(handle))
    }
  }

  #goOn(): Promise<void> | undefined {
    if (this.#job.isCanceled()) throw fail('EINTR', `interrupted; ${this.#job.path} was not changed`)
    return this.#pause()
  }
}

function stateOf({ version, size, mtime, mtimeNs, mode, uid, gid }: Inode): string {
  return [version, size, mtime, mtimeNs, mode, uid, gid].join()
}

function ctimeOf({ ctime, ctimeNs }: Inode): string {
  return `${ctime},${ctimeNs}`
}

/** The parts of a file that are not holes. */
async function* dataRanges({ posix }: Side, file: Inode): AsyncGenerator<{ start: number; end: number }> {
  for (let end = 0; end < file.size;) {
    const start = await posix.seek(file, end, true).catch((error: unknown) => {
      if (!isDfsError(error, 'ENXIO')) throw error
    })
    if (start === undefined) return
    end = await posix.seek(file, start, false)
    yield { start, end }
  }
}
