/**
 * A logging program. It appends numbered lines to files that other devices also append to, and sometimes renames them.
 */
import { mkdir, open, readdir, readFile, rename, type FileHandle } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import type { Member } from '../helpers/member.js'
import { sleep } from '../helpers/run.js'

/** The lines that have been fsynced, each with the device that wrote it, and the counter that numbers all lines. */
export interface Book {
  written: Map<string, Member>
  lines: number
}

const LOGS = ['log', 'notes.txt', 'jobs/daily.log']
/** Errors from a mount whose daemon has ended or is ending. */
const GONE = new Set(['ENOTCONN', 'ECONNABORTED', 'EIO', 'ENODEV', 'ESTALE', 'EBADF'])
/** Errors that are expected when other devices change the same names. */
const ORDINARY = new Set(['ENOENT', 'EEXIST'])
const MOST_PAUSE_MS = 40

export class Scribe {
  #lines = 0
  readonly #open = new Map<string, FileHandle>()

  constructor(
    readonly member: Member,
    readonly name: string,
    readonly random: () => number,
    readonly book: Book,
  ) {}

  #pick<T>(all: readonly T[]): T {
    return all[Math.floor(this.random() * all.length)]!
  }

  /** Writes until `lines` lines are written or the mount is gone. */
  async work(lines: number): Promise<void> {
    try {
      while (this.#lines < lines) {
        await sleep(this.random() * MOST_PAUSE_MS)
        await this.#step().catch((e: NodeJS.ErrnoException) => {
          if (!ORDINARY.has(e.code ?? '')) throw e
        })
      }
    } catch (e) {
      if (!GONE.has((e as NodeJS.ErrnoException).code ?? '')) throw e
    } finally {
      for (const file of this.#open.values()) await file.close().catch(() => {})
    }
  }

  async #step(): Promise<void> {
    const path = this.member.at(this.#pick(LOGS))
    if (this.random() < 0.03) return rename(path, `${path}.${this.name}-${++this.book.lines}`)
    const file = await this.#file(path)
    // The shared counter keeps lines unique when a device runs several scribes in one phase.
    const line = `${this.name} ${++this.book.lines}`
    this.#lines++
    await file.appendFile(`${line}\n`)
    if (this.random() < 0.6) {
      await file.sync()
      this.book.written.set(line, this.member)
    }
    // Some programs keep their log open, and others open it for each line.
    if (this.random() < 0.5) {
      this.#open.delete(path)
      await file.close()
    }
  }

  async #file(path: string): Promise<FileHandle> {
    const known = this.#open.get(path)
    if (known) return known
    await mkdir(dirname(path), { recursive: true })
    const file = await open(path, 'a')
    this.#open.set(path, file)
    return file
  }
}

/** The lines of every file below `dir`, by path. */
export async function linesOf(dir: string): Promise<Map<string, string[]>> {
  const files = new Map<string, string[]>()
  for (const entry of await readdir(dir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    const path = join(entry.parentPath, entry.name)
    files.set(relative(dir, path), (await readFile(path, 'utf8')).split('\n').slice(0, -1))
  }
  return files
}
