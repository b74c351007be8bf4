/** The ways in which programs save a file, as steps on a drive, and helpers to inspect the resulting directory. */
import type { Drive } from '../../lib/drive.js'

const RENAME_EXCHANGE = 2

/** A program that saves `text` as the file `f` in a directory. */
export class Saver {
  readonly #drive: Drive
  readonly #dir: string
  readonly #text: string

  constructor(drive: Drive, dir: string, text: string) {
    this.#drive = drive
    this.#dir = dir
    this.#text = text
  }

  async write(name: string, flags = 'w', text = this.#text): Promise<void> {
    await put(this.#drive, this.#at(name), text, flags)
  }

  async copy(from: string, to: string): Promise<void> {
    await this.write(to, 'w', await get(this.#drive, this.#at(from)))
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#drive.rename(this.#at(from), this.#at(to))
  }
  async link(from: string, to: string): Promise<void> {
    await this.#drive.link(this.#at(from), this.#at(to))
  }
  async rm(name: string): Promise<void> {
    await this.#drive.rm(this.#at(name))
  }

  async exchange(one: string, other: string): Promise<void> {
    const { ino } = await this.#drive.stat(this.#dir)
    const outcome = await this.#drive.posix.rename(ino, Buffer.from(one), ino, Buffer.from(other), RENAME_EXCHANGE)
    if (outcome !== '') throw new Error(`exchange of ${one} and ${other}: ${outcome}`)
  }

  /** Writes a file without a name, then links it (O_TMPFILE). */
  async writeUnnamed(name: string): Promise<void> {
    const file = await this.#drive.createUnnamed(this.#at(name))
    await file.write(0, Buffer.from(this.#text))
    await file.place('replace')
    await file.close()
  }

  /** The name of the conflict copy in the directory; '' if there is none. */
  async conflictCopy(): Promise<string> {
    for await (const { name } of this.#drive.opendir(this.#dir)) if (name.includes('(conflict')) return name.toString()
    return ''
  }

  /** Does nothing if the copy has already been removed because it became identical to the file. */
  async rmConflictCopy(): Promise<void> {
    await this.#drive.sync()
    const name = await this.conflictCopy()
    if (name) await this.rm(name)
  }

  /** Like `dfs conflicts resolve`. */
  async resolve(keep: 'file' | 'copy' | 'both'): Promise<void> {
    const { aside } = (await this.#drive.conflicts()).find((c) => String(c.plain?.path) === this.#at('f'))!
    const side = (keep === 'copy') === aside.isThisDevice ? 'mine' : 'theirs'
    await this.#drive.resolveConflict(this.#at('f'), keep === 'both' ? keep : side)
  }

  #at(name: string): string {
    return `${this.#dir}/${name}`
  }
}

export type Step = (saver: Saver) => Promise<void>

const write =
  (name: string, flags?: string): Step =>
  (s) =>
    s.write(name, flags)
const draft: Step = (s) => s.write('f', 'w', 'a draft\n')
const rename =
  (from: string, to: string): Step =>
  (s) =>
    s.rename(from, to)
const link =
  (from: string, to: string): Step =>
  (s) =>
    s.link(from, to)
const copy =
  (from: string, to: string): Step =>
  (s) =>
    s.copy(from, to)
const exchange =
  (one: string, other: string): Step =>
  (s) =>
    s.exchange(one, other)
const writeUnnamed: Step = (s) => s.writeUnnamed('f')
const rm =
  (name: string): Step =>
  (s) =>
    s.rm(name)

export const WAYS: Record<string, Step[]> = {
  'truncate and write': [write('f')],
  overwrite: [write('f', 'r+')],
  append: [write('f', 'a')],
  'copy to a backup, then in place': [copy('f', 'f~'), write('f'), rm('f~')],
  'remove and create': [rm('f'), write('f')],
  'rename over': [write('tmp'), rename('tmp', 'f')],
  'unnamed file': [writeUnnamed],
  vim: [rename('f', 'f~'), write('f'), rm('f~')],
  'vim, twice': [rename('f', 'f~'), draft, rm('f~'), rename('f', 'f~'), write('f'), rm('f~')],
  emacs: [rename('f', 'f~'), write('f')],
  'emacs, twice': [rename('f', 'f~'), draft, rename('f', 'f~'), write('f')],
  'in place, then emacs': [draft, rename('f', 'f~'), write('f')],
  'two renames': [write('tmp'), rename('f', 'f.bak'), rename('tmp', 'f'), rm('f.bak')],
  'link a backup, rename over': [link('f', 'f~'), write('tmp'), rename('tmp', 'f')],
  'link a backup, rename over, remove it': [link('f', 'f~'), write('tmp'), rename('tmp', 'f'), rm('f~')],
  'link a backup, remove, link': [link('f', 'f~'), write('tmp'), rm('f'), link('tmp', 'f'), rm('tmp')],
  exchange: [write('tmp'), exchange('tmp', 'f'), rm('tmp')],
  'exchange, the other way round': [write('tmp'), exchange('f', 'tmp'), rm('tmp')],
}

export async function put(drive: Drive, path: string, data: string | Buffer, flags = 'w'): Promise<void> {
  const file = await drive.open(path, flags)
  try {
    await file.write(0, Buffer.from(data))
  } finally {
    await file.close()
  }
}

export async function bytesOf(drive: Drive, path: string): Promise<Buffer> {
  const file = await drive.open(path)
  try {
    return Buffer.from(await file.read(0, (await file.stat()).size))
  } finally {
    await file.close()
  }
}

export async function get(drive: Drive, path: string): Promise<string> {
  return (await bytesOf(drive, path)).toString()
}

/** The text of each file in a directory, by its name. */
export async function filesIn(drive: Drive, dir: string): Promise<Record<string, string>> {
  const names: string[] = []
  for await (const { name } of drive.opendir(dir)) names.push(name.toString())
  const files: Record<string, string> = {}
  for (const name of names.sort()) files[name] = await get(drive, `${dir}/${name}`)
  return files
}
