/**
 * Removes conflict copies that merging cannot know to be redundant, because it never reads content (docs/internals/merging.md):
 *
 * - a copy with the same bytes as its file, but in other chunks, as after a download that two devices resumed;
 * - a log that was joined with another device's while a program here had it open, and so kept a name of its own.
 *
 * Only the device that wrote a copy looks at it, and it changes the tree by ordinary ops.
 */
import { slicer, type Clock } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import type { Reason } from '../log/facts.js'
import type { LocalChunk } from '../log/ops.js'
import { tidyingOf, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import { writing } from '../tree/clone-content.js'
import { isUnchanged, markContent } from '../tree/content-mark.js'
import { authorOf, INO_HIGH, WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import { rootOf, sizeOf, slice } from '../tree/seen-file.js'
import { fileUnit } from '../tree/tree-units.js'
import type { Posix } from './posix.js'

const COMPARED_BYTES = 1 << 20
/** The lines of a log move in a single append, so that those of other devices cannot come between them. */
const MAX_MOVED_BYTES = 4 << 20
const NEWLINE = 0x0a

export interface RedundantCopiesHost extends TidyingHost {
  readonly device: { readonly publicKey: Buffer }
  readonly clock: Clock
  readonly files: Files
  readonly reader: Pick<ReadEngine, 'read'>
  readonly replica: Replica
  readonly posix: Pick<Posix, 'content' | 'watchers'>
  readonly life: { readonly isClosing: boolean }
}

export class RedundantCopies {
  readonly #host: RedundantCopiesHost
  readonly #isNeeded: (copy: Inode) => boolean
  /** For each joined log that is still open, the number of bytes that the other file has taken over. */
  readonly #joined = new Map<number, number>()
  readonly #due = new Set<number>()
  #isWorking = false

  /** `isNeeded` selects the copies that stay although they are equal. */
  constructor(host: RedundantCopiesHost, isNeeded: (copy: Inode) => boolean) {
    this.#host = host
    this.#isNeeded = isNeeded
  }

  /** Call this when ops of other devices were applied, before open copies get their names back. */
  received(changes: ChangeSet): void {
    const {
      files,
      keys,
      replica: { tree },
    } = this.#host
    const { rows } = tree
    if (rows.conflicts.size === 0 || !keys.canWrite) return
    for (const ino of changes.inodes.keys()) {
      const log = rows.conflicts.has(ino) && !isCopyNumber(ino) ? files.find(ino)?.inode : undefined
      if (log && tree.isPutAway(log) && rootOf(rows, log) === 0) this.#joined.set(ino, sizeOf(log))
      else if (log && this.#joined.has(ino)) this.#recount(log)
      this.#check([ino, ...(rows.conflictsOf(ino) ?? [])])
    }
  }

  /** Late entries of a third device can add lines to the part of a log that the other file has taken over. */
  #recount(log: Inode): void {
    const { tree } = this.#host.replica
    const { appended, conflicts } = tree.rows
    const file = tree.get(conflicts.get(log.ino)!.of)
    const taken = new Set(file ? appended.of(file.ino).map(({ op }) => op) : [])
    let from = this.#joined.get(log.ino)!
    for (const { op, off, len } of appended.of(log.ino)) {
      if (!taken.has(op)) break
      from = off + len
    }
    // This cannot wait until the log is closed, because the tree forgets who appended a line once it is final.
    if (file && this.#areOwnLines(log, from, file)) this.#joined.set(log.ino, from)
    else this.#joined.delete(log.ino)
  }

  /** The last program that could write to the file has closed it. */
  closed(ino: number): void {
    const { rows } = this.#host.replica.tree
    if (rows.conflicts.size > 0) this.#check([ino, ...(rows.conflictsOf(ino) ?? [])])
    if (!rows.conflicts.has(ino)) this.#joined.delete(ino)
  }

  #check(inos: number[]): void {
    for (const ino of inos) if (this.#host.replica.tree.rows.conflicts.has(ino)) this.#due.add(ino)
    if (this.#due.size === 0 || this.#isWorking) return
    this.#isWorking = true
    queueMicrotask(() => void this.#work())
  }

  async #work(): Promise<void> {
    for (const ino of this.#due) {
      this.#due.delete(ino)
      try {
        if (!this.#isOver) await this.#tidy(ino)
      } catch (error) {
        // If content is missing or the disk is full, the copy stays, and `dfs conflicts` lists it.
        if (!isDfsError(error) && !this.#isOver)
          process.emitWarning(`cannot compare a conflict copy with its original: ${String(error)}`)
      }
    }
    this.#isWorking = false
  }

  get #isOver(): boolean {
    return this.#host.life.isClosing || tidyingOf(this.#host) === 'never'
  }

  async #tidy(ino: number): Promise<void> {
    const {
      device,
      files,
      replica: { tree, log },
    } = this.#host
    const open = files.find(ino)
    if (open?.writers) return
    if (open?.isDirty) await files.flush(open)
    const joinedBytes = this.#joined.get(ino)
    this.#joined.delete(ino)
    const [copy, file] = [tree.get(ino), tree.get(tree.rows.conflicts.get(ino)?.of ?? 0)]
    if (!copy?.isFile || !file?.isFile || !log.deviceOf(authorOf(copy)).equals(device.publicKey)) return
    if (this.#isNeeded(copy)) return
    const isSteady = this.#watch(copy)
    if (!isSteady() || file.nlink === 0) return
    const isRedundant =
      joinedBytes === undefined
        ? await this.#areEqual(copy, file, isSteady)
        : await this.#moveLines(copy, joinedBytes, file, isSteady)
    if (isRedundant && isSteady()) this.#remove(copy, joinedBytes === undefined ? 'equal-copy' : 'joined-log')
  }

  /** Returns a function that tests whether the inode still has one name, its current content, and no writer. */
  #watch(inode: Inode): () => boolean {
    const {
      files,
      replica: { tree },
    } = this.#host
    const { ino } = inode
    const mark = markContent(inode)
    return () =>
      !this.#isOver &&
      tidyingOf(this.#host) === 'now' &&
      tree.get(ino) === inode &&
      inode.nlink === 1 &&
      isUnchanged(mark) &&
      !inode.pending &&
      !files.find(ino)?.writers
  }

  async #areEqual(copy: Inode, file: Inode, isCopySteady: () => boolean): Promise<boolean> {
    if (copy.size !== file.size) return false
    const { rows } = this.#host.replica.tree
    const isFileSteady = this.#watch(file)
    const isSteady = () => isCopySteady() && isFileSteady()
    const dataFrom = (at: number) =>
      Math.max(at, Math.min(...[copy, file].map(({ ino }) => rows.extents(ino, at, Infinity, 1)[0]?.off ?? Infinity)))
    const pause = slicer()
    for (let from = dataFrom(0); from < copy.size; from = dataFrom(from + COMPARED_BYTES)) {
      await pause()
      if (!isSteady()) return false
      const to = Math.min(from + COMPARED_BYTES, copy.size)
      const [ours, theirs] = [copy, file].map(({ ino }) => slice(rows.extentsBetween(ino, from, to), from, to))
      if (JSON.stringify(ours) === JSON.stringify(theirs)) continue
      if (!(await this.#read(copy, from, to)).equals(await this.#read(file, from, to))) return false
    }
    return isSteady()
  }

  /** Appends the bytes of `log` after offset `from` to `file`. Returns whether `file` then contains all of `log`. */
  async #moveLines(log: Inode, from: number, file: Inode, isSteady: () => boolean): Promise<boolean> {
    const {
      clock,
      files,
      posix,
      replica: { tree, applier },
    } = this.#host
    const bytes = log.size - from
    if (!(log.flags & file.flags & WAS_APPENDED_TO) || bytes < 0 || bytes > MAX_MOVED_BYTES) return false
    const lines = await this.#read(log, from, log.size)
    if (lines.includes(0) || (lines.at(-1) ?? NEWLINE) !== NEWLINE) return false
    const open = files.find(file.ino)
    if (open?.isDirty) await files.flush(open)
    if (!isSteady() || file.nlink === 0 || file.pending) return false
    // The join may have been undone, or the file emptied.
    const chunks = new Set(tree.rows.allExtents(file.ino).map((e) => e.chunk))
    if (!slice(tree.rows.allExtents(log.ino), 0, from).every((e) => chunks.has(e.chunk))) return false
    if (!this.#areOwnLines(log, from, file)) return false
    // The op refers to the chunks of the log. A new chunk would be on this device alone when the log is removed.
    const time = clock.now()
    const ops = [
      ...writing({
        ino: file.ino,
        base: () => file.version,
        size: bytes,
        extents: slice(tree.rows.allExtents(log.ino), from, log.size, 0),
        chunk: (num): LocalChunk => ({ ...tree.rows.chunks.identity(num)!, num, seg: 0, off: 0 }),
        mtime: time,
        ctime: time,
      }),
    ]
    if (ops.length !== 1) return ops.length === 0
    // A third device may have started the log too. A merge then takes the lines from `log`, and must not add them again.
    const [end, moved] = [file.size, applier.linesFrom(log, from)]
    if ((await posix.content({ ...ops[0], appends: true, moved })) !== '') return false
    posix.watchers.tell(null, (w) => w.inodeChanged(file.ino, end, 0))
    posix.watchers.events.written(file.ino)
    return file.nlink > 0
  }

  /** Whether this device has appended the bytes after `from`, and `file` lacks them. Another device would move its own too. */
  #areOwnLines(log: Inode, from: number, file: Inode): boolean {
    const { device, replica } = this.#host
    const { appended } = replica.tree.rows
    const isOwn = (op: number): boolean => replica.log.deviceOf(Math.floor(op / INO_HIGH)).equals(device.publicKey)
    return appended.of(log.ino).every(({ op, off }) => off < from || (isOwn(op) && !appended.has(file.ino, op)))
  }

  async #read(inode: Inode, from: number, to: number): Promise<Buffer> {
    return Buffer.concat(await this.#host.reader.read(inode, from, to - from))
  }

  #remove(copy: Inode, reason: Reason): void {
    const {
      clock,
      posix,
      replica: { tree, engine },
    } = this.#host
    if (!tree.rows.conflicts.has(copy.ino)) return
    const place = tree.rows.findName(copy.parent, copy.ino)!
    const name = tree.openName(place.key, place.name)
    // A database and its journals form one version, so they cannot be compared separately.
    if (fileUnit(tree, place.parent, name).kind !== 'file' || tree.rows.pairs.needsJournal(copy)) return
    engine.ownLog!.submitNow({
      type: 'unlink',
      parent: place.parent,
      name,
      ino: copy.ino,
      dir: false,
      time: clock.now(),
      facts: { reason },
    })
    posix.watchers.tell(null, (w) => w.entryChanged(place.parent, name))
    posix.watchers.events.removed(place.parent, name, copy.ino, false)
  }
}
