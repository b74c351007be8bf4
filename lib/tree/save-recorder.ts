/**
 * The one place that decides whether a new file is a save of another (docs/internals/merging.md, "What counts as a save"). It
 * watches the calls of programs, and records its decision in the op that gives the new file its name. It goes by what
 * programs do, and never by how they name their temporary files and backups.
 */
import type { Time } from '../clock.js'
import type { Succession } from '../log/facts.js'
import type { ContentOp, CreateOp, LinkOp, RenameOp, UnlinkOp } from '../log/ops.js'
import { RecentMap } from '../util/recent-map.js'
import { S_IFMT, S_IFREG, type Inode } from './inode.js'

/** "At once": the longest time between freeing a name, or last writing to a new file, and giving it that name. */
export const SAVE_GAP_SECONDS = 10
const MAX_NEW_FILES = 8192
const MAX_FREE_NAMES = 8192
const MAX_OPENED_FILES = 16_384

/** A process with all its threads, or all callers of the API. */
export class Program {
  readonly #opened = new RecentMap<number, true>(MAX_OPENED_FILES)

  /** Call it when the program opens a file for reading. */
  opened(ino: number): void {
    this.#opened.set(ino, true)
  }

  hasOpened(ino: number): boolean {
    return this.#opened.has(ino)
  }
}

const reuses = new WeakSet<Succession>()

/** Whether the two files of a succession that was just recorded have only shared a temporary name. */
export function reusesTemporaryName(succession: Succession): boolean {
  return reuses.has(succession)
}

type NamingOp = CreateOp | LinkOp | RenameOp

/** A file that has not been renamed since its creation. */
interface NewFile {
  creator: Program | undefined
  /** Later files have higher numbers. */
  serial: number
  createdSec: number
  /** A program has set its modification time. */
  isDated?: boolean
  /** The file whose name it has taken. */
  predecessor?: number
  /** That name was a temporary one. */
  isAtTemporaryName?: boolean
}

/** The file that has lost a name, as it was at that moment. */
interface Former {
  ino: number
  sec: number
  isRenamed: boolean
  /** It was renamed as soon as it was written, and had not taken this name from a document. */
  isTemporary: boolean
  /** It has other names, under which it may be saved too. */
  isLinked: boolean
  /** The program that has created it under this name, and written to it. */
  author: Program | undefined
}

/** Call its methods before their op is submitted. A program is undefined if the caller is not known. */
export class SaveRecorder {
  readonly #newFiles = new RecentMap<number, NewFile>(MAX_NEW_FILES)
  readonly #freeNames = new RecentMap<string, Former>(MAX_FREE_NAMES)
  /** The files that a save has replaced. They are backups now, and a file that takes a backup's name succeeds nothing. */
  readonly #superseded = new RecentMap<number, true>(MAX_FREE_NAMES)
  /** The files that a program has emptied without opening their contents, each with its time until then. */
  readonly #overwritten = new RecentMap<number, Time>(MAX_NEW_FILES)
  #lastFreedSec = -Infinity
  #serial = 0

  /** A program has created a file without a name. */
  created(ino: number, createdSec: number, creator: Program | undefined): void {
    this.#newFiles.set(ino, { creator, createdSec, serial: this.#serial++ })
  }

  /** A program sets the modification time of a file. */
  dating(ino: number): void {
    const file = this.#newFiles.get(ino)
    if (file) file.isDated = true
  }

  /** A program opens a file with O_TRUNC, as an editor does to save it, and `cp` to put another document in its place. */
  emptying({ ino, size, mtime: sec, mtimeNs: nsec }: Inode, program: Program | undefined): void {
    if (size > 0 && !program?.hasOpened(ino) && !this.#overwritten.has(ino)) this.#overwritten.set(ino, { sec, nsec })
  }

  writing(op: ContentOp): void {
    const overwritten = op.cut === 0 ? this.#overwritten.get(op.ino) : undefined
    if (!overwritten) return
    this.#overwritten.delete(op.ino)
    op.facts = { ...op.facts, overwritten }
  }

  creating(op: CreateOp, program: Program | undefined): void {
    if ((op.mode & S_IFMT) !== S_IFREG) return
    this.created(op.ino, op.time.sec, program)
    this.#record(op, { ino: op.ino, mtime: op.time.sec }, this.#take(op.parent, op.name, op.time.sec), program)
  }

  linking(op: LinkOp, inode: Inode, program: Program | undefined): void {
    const former = this.#take(op.parent, op.name, op.time.sec)
    if (this.#isNew(inode, op.time.sec)) this.#record(op, inode, former, program)
  }

  unlinking(op: UnlinkOp, inode: Inode): void {
    this.#free(op, inode, false)
  }

  /** `over` is the file that has the new name. */
  renaming(op: RenameOp, inode: Inode, over: Inode | undefined, program: Program | undefined): void {
    const { sec } = op.time
    // Of two files that are exchanged, the later one is the new version.
    const [file, old] = op.exchange && this.#serialOf(over!) > this.#serialOf(inode) ? [over!, inode] : [inode, over]
    // An editor moves the backup into place again if its save fails.
    this.#superseded.delete(file.ino)
    const former = old ? this.#formerOf(old, sec, false) : this.#take(op.newParent, op.newName, sec)
    if (this.#isNew(file, sec)) this.#record(op, file, former, program)
    if (!op.exchange) this.#free(op, inode, true)
    for (const one of [file, old]) if (one) this.#newFiles.delete(one.ino)
  }

  /** Forgets the calls so far, as a restart does. */
  forget(): void {
    this.#newFiles.clear()
    this.#freeNames.clear()
    this.#superseded.clear()
    this.#overwritten.clear()
  }

  /** `caller` makes the op. It is not the creator of the file if, for example, a script finishes a save with `mv`. */
  #record(
    op: NamingOp,
    { ino, mtime }: Pick<Inode, 'ino' | 'mtime'>,
    former: Former | undefined,
    caller?: Program,
  ): void {
    if (!former || former.ino === ino || this.#superseded.has(former.ino)) return
    const file = this.#newFiles.get(ino)!
    // It is moved to the backup name that its predecessor has got.
    if (file.predecessor === former.ino) return
    const { creator, createdSec, isDated } = file
    const isOneProgram = creator !== undefined && creator === caller
    const isKnown = creator?.hasOpened(former.ino) === true || (isOneProgram && former.author === creator)
    // A file with a date of its own is a copy from elsewhere. rsync opens the old file only to transfer less.
    const isSave = isKnown && !isDated && mtime >= createdSec
    // Nothing connects the two files if somebody merely renames one after the other, as in renumbering them.
    if (!isSave && former.isRenamed && op.type !== 'create' && !isOneProgram) return
    if (isSave) creator.opened(ino)
    if (isSave && !former.isLinked) this.#superseded.set(former.ino, true)
    file.predecessor = former.ino
    const succession: Succession = { ino, predecessor: former.ino, isSave }
    file.isAtTemporaryName = former.isTemporary && !isSave
    if (file.isAtTemporaryName) reuses.add(succession)
    op.facts = { ...op.facts, succession }
  }

  #isNew(inode: Inode, sec: number): boolean {
    return this.#newFiles.has(inode.ino) && sec - inode.ctime <= SAVE_GAP_SECONDS
  }

  #serialOf({ ino }: Inode): number {
    return this.#newFiles.get(ino)?.serial ?? -1
  }

  #formerOf(inode: Inode, sec: number, isRenamed: boolean): Former | undefined {
    if (!inode.isFile) return undefined
    // A browser reserves the name of a download with an empty file, which is no document.
    // Nor is a file that is renamed as soon as it is written: an exporter may use that name for its next file.
    const isDocument = inode.size > 0 && !(isRenamed && this.#isNew(inode, sec))
    const isTemporary =
      isRenamed && this.#isNew(inode, sec) && (this.#newFiles.get(inode.ino)!.isAtTemporaryName ?? true)
    const author = isDocument ? this.#newFiles.get(inode.ino)?.creator : undefined
    return { ino: inode.ino, sec, isRenamed, isTemporary, isLinked: inode.nlink > 1, author }
  }

  #free({ parent, name, time, facts }: UnlinkOp | RenameOp, inode: Inode, isRenamed: boolean): void {
    const former = this.#formerOf(inode, time.sec, isRenamed)
    // A downloader deletes the file that it wrote earlier, and has never read.
    if (former && !isRenamed) former.author = undefined
    // If the file has left the name to replace another, that was a temporary name, which the next save may use again.
    if (!former || facts?.succession) return
    this.#freeNames.set(keyOf(parent, name), former)
    this.#lastFreedSec = time.sec
  }

  #take(parent: number, name: Buffer, sec: number): Former | undefined {
    if (sec - this.#lastFreedSec > SAVE_GAP_SECONDS) return undefined
    const key = keyOf(parent, name)
    const former = this.#freeNames.get(key)
    if (former) this.#freeNames.delete(key)
    return former && sec - former.sec <= SAVE_GAP_SECONDS ? former : undefined
  }
}

function keyOf(parent: number, name: Buffer): string {
  return `${parent}/${name.toString('latin1')}`
}
