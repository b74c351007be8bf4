/** Random system calls on a mount, each of which is repeated in a plain folder once the mount has acknowledged it. */
import { createHash } from 'node:crypto'
import { existsSync, promises as fs } from 'node:fs'
import { join } from 'node:path'

const NAMES = ['a', 'b', 'c', 'd', 'e', 'f', 'sub/g', 'sub/h']
const MAX_OFFSET = 500_000

/** `isRepeated`: the call has failed, and may have taken effect in whole or in part. */
type Call = (dir: string, isRepeated: boolean) => Promise<unknown>

export class MirroredCalls {
  acknowledged = 0
  readonly #mounted: string
  readonly #plain: string
  readonly #random: () => number
  #failed: Call | undefined
  /** The files whose modification time a call has set. */
  readonly #dated = new Set<string>()

  constructor(mounted: string, plain: string, random: () => number) {
    this.#mounted = mounted
    this.#plain = plain
    this.#random = random
  }

  async prepare(): Promise<void> {
    for (const dir of [this.#mounted, this.#plain]) await fs.mkdir(join(dir, 'sub'), { recursive: true })
  }

  /** Goes on until a call fails on the mount, or `isOver`. */
  async run(isOver: () => boolean): Promise<void> {
    while (!isOver()) {
      const call = await this.#draw()
      try {
        await call(this.#mounted, false)
      } catch (error) {
        if (!isOver()) throw error
        return void (this.#failed = call)
      }
      await call(this.#plain, false)
      this.acknowledged++
    }
  }

  /** Completes the call that has failed, and returns the files that differ. */
  async differences(): Promise<string[]> {
    await this.#failed?.(this.#mounted, true)
    await this.#failed?.(this.#plain, false)
    this.#failed = undefined
    const [found, expected] = [await this.#list(this.#mounted), await this.#list(this.#plain)]
    return found.flatMap((line, i) => (line === expected[i] ? [] : `${line} instead of ${expected[i]}`))
  }

  #list(dir: string): Promise<string[]> {
    const describe = async (name: string): Promise<string> => {
      const stats = await fs.stat(join(dir, name)).catch(() => undefined)
      if (!stats) return `${name} missing`
      const hash = createHash('sha1').update(await fs.readFile(join(dir, name)))
      return [name, stats.mode, stats.size, this.#dated.has(name) && stats.mtimeMs, hash.digest('hex')].join(' ')
    }
    return Promise.all(NAMES.map(describe))
  }

  async #draw(): Promise<Call> {
    const below = (n: number): number => Math.floor(this.#random() * n)
    const [name, other] = [NAMES[below(NAMES.length)], NAMES[below(NAMES.length)]]
    const size = (await fs.stat(join(this.#plain, name)).catch(() => undefined))?.size
    const at = below(Math.min((size ?? 0) + 100, MAX_OFFSET))
    const data = Buffer.alloc(1 + below(below(30) === 0 ? 2 << 20 : 5000), `${this.acknowledged} `)
    const using = async (dir: string, flags: string, use: (file: fs.FileHandle) => Promise<unknown>): Promise<void> => {
      const file = await fs.open(join(dir, name), flags)
      try {
        await use(file)
      } finally {
        await file.close()
      }
    }
    const write = (dir: string, to: number): Promise<void> => using(dir, 'r+', (f) => f.write(data, 0, data.length, to))
    const dice = below(20)
    this.#dated.delete(name)
    if (size === undefined || dice < 2) return (dir) => fs.writeFile(join(dir, name), data)
    if (dice < 6) return (dir) => write(dir, at)
    if (dice < 10) return (dir, isRepeated) => (isRepeated ? write(dir, size) : fs.appendFile(join(dir, name), data))
    if (dice < 12) return (dir) => using(dir, 'r+', (file) => file.sync())
    if (dice < 14) return (dir) => fs.truncate(join(dir, name), at)
    if (dice < 15) return (dir) => fs.chmod(join(dir, name), 0o600 | (at & 0o77))
    if (dice < 16) return (dir) => fs.utimes(join(dir, name), at, at).then(() => this.#dated.add(name))
    if (dice < 17) return (dir) => fs.rm(join(dir, name), { force: true })
    this.#dated.delete(other)
    if (dice < 18 && other !== name) return (dir) => fs.copyFile(join(dir, name), join(dir, other))
    return (dir, isRepeated) =>
      isRepeated && !existsSync(join(dir, name)) ? Promise.resolve() : fs.rename(join(dir, name), join(dir, other))
  }
}
