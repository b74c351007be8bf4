/**
 * A program that makes random calls in a folder of its own, one at a time, and knows what a crash may leave of them. After the
 * death of the process that is the state after its last call, or after the one in progress. After a power cut, each
 * file has a content that it had at its last fsync or later.
 */
import type { FileHandle } from '../../lib/api.js'
import type { Parts } from '../../lib/assembly/assemble.js'
import { isDfsError } from '../../lib/errors.js'
import type { PathApi } from '../../lib/vfs/path-api.js'

export type WriterDrive = Pick<Parts, 'tree' | 'files' | 'posix'> &
  Pick<PathApi, 'open' | 'opendir' | 'stat' | 'rename' | 'rm' | 'chmod' | 'utimes' | 'createUnnamed'>

interface File {
  readonly data: Buffer
  readonly mode: number
  /** Undefined unless the program has set it since the last write. */
  readonly mtimeMs?: number | undefined
}

type Folder = Map<string, File>

/** What the program knows about an inode. */
interface Past {
  /** Its contents from its last fsync on. */
  contents: Buffer[]
  mustExist: boolean
}

/** Changes the folder as the call will, and makes the call. */
type Call = (next: Folder) => unknown

const NAMES = ['a', 'b', 'c', 'd']
const MAX_OFFSET = 100_000
const EMPTY: Buffer = Buffer.alloc(0)

export class RandomWriter {
  readonly #dir: string
  readonly #random: () => number
  #folder: Folder = new Map()
  /** The state after the call in progress. */
  #next: Folder | undefined
  #pasts = new Map<number, Past>()
  /** Each session has its own, so a call that a crash has cut off can tell. */
  #handles = new Map<string, FileHandle>()
  #serial = 0

  /** `random` returns numbers from 0 to 1. */
  constructor(dir: string, random: () => number) {
    this.#dir = dir
    this.#random = random
  }

  /** Makes one call. A full disk may refuse it. */
  async step(drive: WriterDrive): Promise<void> {
    const handles = this.#handles
    const name = NAMES[this.#below(NAMES.length)]
    try {
      const call = this.#folder.has(name) ? await this.#change(drive, name) : this.#create(drive, name)
      if (handles !== this.#handles) return
      const next = (this.#next = new Map(this.#folder))
      await call(next)
      if (handles === this.#handles) this.#folder = next
    } catch (error) {
      if (handles === this.#handles && !isDfsError(error, 'ENOSPC')) throw error
    } finally {
      if (handles === this.#handles) this.#next = undefined
    }
  }

  #create(drive: WriterDrive, name: string): Call {
    const [path, pasts] = [`${this.#dir}/${name}`, this.#pasts]
    const data = this.#below(5) === 0 ? this.#data() : EMPTY
    return async (next) => {
      next.set(name, { data, mode: 0o644 })
      const unnamed = data.length > 0 ? await drive.createUnnamed(path) : undefined
      const handle = unnamed ?? (await drive.open(path, 'wx'))
      pasts.set((await handle.stat()).ino, { contents: [data], mustExist: false })
      await unnamed?.write(0, data)
      await unnamed?.place('create')
      await handle.close()
    }
  }

  async #change(drive: WriterDrive, name: string): Promise<Call> {
    const [path, file, handles, pasts] = [`${this.#dir}/${name}`, this.#folder.get(name)!, this.#handles, this.#pasts]
    const otherName = NAMES.filter((one) => one !== name)[this.#below(NAMES.length - 1)]
    const [otherPath, otherFile] = [`${this.#dir}/${otherName}`, this.#folder.get(otherName)]
    const handle = handles.get(name) ?? (await drive.open(path, 'r+'))
    handles.set(name, handle)
    const inode = drive.tree.get((await handle.stat()).ino)!
    const other = otherFile && drive.tree.get((await drive.stat(otherPath)).ino)
    const past = pasts.get(inode.ino)!
    const size = file.data.length
    const [at, data] = [this.#below(Math.min(size + 100, MAX_OFFSET)), this.#data()]
    const put = (next: Folder, content: Buffer): void => {
      next.set(name, { data: content, mode: file.mode })
      past.contents.push(content)
    }
    const close = (...names: string[]): void => {
      for (const one of names) void handles.get(one)?.close()
      for (const one of names) handles.delete(one)
    }
    const calls: [weight: number, call: Call][] = [
      [12, (next) => (put(next, written(file.data, at, data)), handle.write(at, data))],
      [8, (next) => (put(next, written(file.data, size, data)), drive.files.append(inode, data))],
      [3, (next) => (put(next, written(file.data.subarray(0, at), at, EMPTY)), handle.truncate(at))],
      [
        1,
        (next) => (
          put(next, Buffer.from(file.data).fill(0, size >> 2, size >> 1)),
          drive.files.punch(inode, size >> 2, size >> 1)
        ),
      ],
      [2, (next) => (next.set(name, { ...file, mode: 0o600 | (at & 0o177) }), drive.chmod(path, 0o600 | (at & 0o177)))],
      [3, (next) => (next.set(name, { ...file, mtimeMs: at * 1000 }), drive.utimes(path, 0, at * 1000))],
      [3, () => close(name)],
      [2, () => void drive.files.flushAll().catch(() => {})],
      [5, () => handle.sync().then(() => Object.assign(past, { contents: [file.data], mustExist: true }))],
      [
        2,
        (next) => {
          if (!other || otherFile.data.length === 0) return undefined
          put(next, written(file.data, at, otherFile.data.subarray(0, 1)))
          // A longer copy may be partial.
          return drive.posix.copy(other, 0, inode, at, 1)
        },
      ],
      [
        3,
        async (next) => {
          next.set(otherName, file).delete(name)
          if (other) pasts.get(other.ino)!.mustExist = false
          const names = [inode.parent, Buffer.from(name), inode.parent, Buffer.from(otherName)] as const
          close(name, otherName)
          // As a mount does it.
          const outcome = await drive.posix.rename(...names, 0, undefined, { mayLag: true, answer: () => {} })
          if (outcome !== '') throw new Error(`rename: ${outcome}`)
        },
      ],
      [1, (next) => (next.delete(name), (past.mustExist = false), close(name), drive.rm(path))],
    ]
    let dice = this.#below(calls.reduce((sum, [weight]) => sum + weight, 0))
    return calls.find(([weight]) => (dice -= weight) < 0)![1]
  }

  /** Call it at the moment of a crash. */
  crashed(): void {
    this.#handles = new Map()
  }

  /** Call it after the restart. Returns what is wrong, and goes on from the state that it has found. */
  async check(drive: WriterDrive, wasPowerCut: boolean): Promise<string | undefined> {
    const found = new Map<string, File & { ino: number }>()
    for await (const { name, stats } of drive.opendir(this.#dir)) {
      const handle = await drive.open(`${this.#dir}/${name.toString()}`)
      const { ino, size, mode, mtimeMs } = stats
      found.set(name.toString(), { ino, data: await handle.read(0, size), mode: mode & 0o777, mtimeMs })
      await handle.close()
    }
    const [fault, faultOfNext] = [this.#folder, this.#next ?? this.#folder].map((one) => difference(one, found))
    const result = wasPowerCut ? this.#undone([...found.values()]) : faultOfNext && fault
    this.#folder = new Map(found)
    this.#next = undefined
    // A later power cut may still take what was not synced.
    if (wasPowerCut)
      this.#pasts = new Map(
        [...found.values()].map(({ ino, data }) => [
          ino,
          { contents: [data], mustExist: false, ...this.#pasts.get(ino) },
        ]),
      )
    return result
  }

  #undone(found: { ino: number; data: Buffer }[]): string | undefined {
    for (const [ino, { contents, mustExist }] of this.#pasts) {
      const data = found.find((file) => file.ino === ino)?.data
      if (data ? !contents.some((content) => content.equals(data)) : mustExist)
        return `inode ${ino} ${data ? 'has a content that it has not had since its last fsync' : 'is gone'}`
    }
    return undefined
  }

  #below(n: number): number {
    return Math.floor(this.#random() * n)
  }

  #data(): Buffer {
    return Buffer.alloc(1 + this.#below(this.#below(8) === 0 ? 40_000 : 2000), `${this.#dir} ${++this.#serial}\n`)
  }
}

function written(before: Buffer, at: number, data: Buffer): Buffer {
  const after = Buffer.alloc(Math.max(before.length, at + data.length))
  before.copy(after)
  data.copy(after, at)
  return after
}

function difference(expected: Folder, found: Folder): string | undefined {
  for (const name of NAMES) {
    const [want, got] = [expected.get(name), found.get(name)]
    if (!want !== !got) return `${name} ${want ? 'is missing' : 'has come back'}`
    if (!want || !got) continue
    if (!want.data.equals(got.data)) return `${name} has ${got.data.length} wrong bytes instead of ${want.data.length}`
    if (want.mode !== got.mode) return `${name} has the wrong mode`
    if ((want.mtimeMs ?? got.mtimeMs) !== got.mtimeMs) return `${name} has the wrong time`
  }
  return undefined
}
