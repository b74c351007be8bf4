/**
 * The folder below a mount. A descriptor that was opened before the mount still leads there, so the daemon can protect the
 * folder and find strays: files that programs have written there since the drive was first mounted on it.
 */
import { closeSync, constants, openSync } from 'node:fs'
import { join } from 'node:path'
import type { Hidden } from '../lib/client/mounting.js'
import { answered } from '../lib/service/mountpoint.js'
import { readNote, writeNote } from '../lib/util/note-file.js'
import { orElse } from '../lib/util/processes.js'
import { countChangedFiles } from './hidden.js'
import type { MountOptions } from './options.js'
import { protectFolder, unprotectFolder } from './write-protection.js'

const NOTES_FILE = 'mountpoints.json'
const RESERVED_BYTES = 4096
/** The store remembers this many of the latest mount points. */
const MAX_NOTES = 32

interface Note {
  dir: string
  /** Files from before this time are no strays. 0 once the folder has been seen empty. */
  sinceMs: number
  /** For a mount that replaces a dead one without uncovering the folder. */
  strays: number
}

/** Whether the drive of a store has ever been mounted. */
export function wasMounted(store: string): boolean {
  return readNote(join(store, NOTES_FILE)) !== ''
}

export class CoveredFolder {
  readonly #dir: string
  readonly #notesPath: string
  #note: Note | undefined
  #fd: number | undefined
  #wasProtected = false
  #staysProtected = false
  #checking: Promise<void> | undefined

  constructor(store: string, dir: string) {
    this.#dir = dir
    this.#notesPath = join(store, NOTES_FILE)
    this.#note = this.#notes().find((note) => note.dir === dir)
  }

  /** As of the last check. */
  get strays(): number {
    return this.#note?.strays ?? 0
  }

  get fd(): number | undefined {
    return this.#fd
  }

  /** Takes ownership of the descriptor that an earlier daemon has opened. */
  adopt(fd: number): void {
    this.#fd = fd
  }

  get #path(): string {
    return `/proc/self/fd/${this.#fd}`
  }

  /** Call it right before mounting, because fusermount3 needs the folder to be writable. */
  open(path: string): void {
    if (process.platform !== 'linux') return
    this.#fd = orElse(undefined, () => openSync(path, constants.O_RDONLY | constants.O_DIRECTORY))
    this.#wasProtected = this.#fd !== undefined && unprotectFolder(this.#path)
  }

  /** A folder in which the user already had files is not protected. */
  async mounted(hidden: Hidden, { noProtect }: Pick<MountOptions, 'noProtect'>): Promise<void> {
    if (this.#fd === undefined) return
    // The times of files have fractions of a millisecond.
    const sinceMs = hidden.count === 0 ? 0 : (this.#note?.sinceMs ?? Date.now() + 1)
    if (sinceMs === 0 && !noProtect) protectFolder(this.#path)
    this.#save({ dir: this.#dir, sinceMs, strays: 0 })
    await this.check()
  }

  async mountFailed(): Promise<void> {
    if (this.#wasProtected) protectFolder(this.#path)
    this.keepProtected()
    await this.close()
  }

  /** Counts again: a program whose working directory is below the mount can add files at any time. */
  async check(): Promise<void> {
    const note = this.#note
    if (this.#fd === undefined || !note) return
    this.#checking ??= countChangedFiles(this.#path, note.sinceMs)
      .then((strays) => {
        if (strays !== note.strays) this.#save({ ...note, strays })
      })
      .finally(() => (this.#checking = undefined))
    await answered(this.#checking)
  }

  /** The mount is ending, but is expected back. */
  keepProtected(isKept = true): void {
    this.#staysProtected = isKept
  }

  /** Call it when the drive has been unmounted. May be called twice. */
  async close(): Promise<void> {
    if (!this.#staysProtected && this.#fd !== undefined) unprotectFolder(this.#path)
    const fd = this.#fd
    this.#fd = undefined
    if (this.#checking) await this.#checking
    if (fd !== undefined) orElse(undefined, () => closeSync(fd))
  }

  #notes(): Note[] {
    return orElse([], () => (JSON.parse(readNote(this.#notesPath)) as Note[]).filter(({ sinceMs }) => sinceMs >= 0))
  }

  #save(note: Note): void {
    this.#note = note
    const notes = [...this.#notes().filter(({ dir }) => dir !== note.dir), note]
    writeNote(this.#notesPath, JSON.stringify(notes.slice(-MAX_NOTES)), RESERVED_BYTES)
  }
}
