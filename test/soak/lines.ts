/**
 * npm run soak -- lines: real daemons on a private network append lines to the same files and rename them. Depending on
 * the seed, devices are partitioned, killed, restored from a backup, or cloned with their whole store. In the end all
 * must show the same tree. Each fsynced line must be in a file or a conflict copy, and no file may contain a line
 * twice.
 */
import { mkdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { Member, removeAll } from '../helpers/member.js'
import { Lan } from '../helpers/namespaces.js'
import { must } from '../helpers/run.js'
import { random } from '../helpers/tree.js'
import { until } from '../helpers/until.js'
import { runAlone } from './fleet.js'
import { Scribe, linesOf, type Book } from './scribe.js'

const HELP = `npm run soak -- lines [OPTION...]
  --rounds N     each with a drive of its own (20)
  --seed S       of the first round
  --phases N     of a round: in each something else happens to a device (5)
  --lines N      that each device writes in a phase (40)
  --keep         stores stay when it fails
  --dir DIR      where stores are made (${tmpdir()})`
const NAMES = ['a', 'b', 'c']
/** Further clones would test nothing new, and each needs a daemon. */
const MAX_MEMBERS = 5
const SETTLE_MS = 180_000

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '20' },
    seed: { type: 'string' },
    phases: { type: 'string', default: '5' },
    lines: { type: 'string', default: '40' },
    keep: { type: 'boolean', default: false },
    dir: { type: 'string', default: tmpdir() },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(HELP)
  process.exit(0)
}
const startMs = performance.now()
const log = (text: string) => console.log(`${((performance.now() - startMs) / 1000).toFixed(1).padStart(7)} s  ${text}`)

type Event = 'calm' | 'cut' | 'kill' | 'restore' | 'clone'
const EVENTS: readonly Event[] = ['calm', 'cut', 'kill', 'restore', 'restore', 'clone']

class Round {
  readonly #members: Member[] = []
  readonly #random: () => number
  readonly #book: Book = { written: new Map(), lines: 0 }
  /** The path of each member's backup. */
  readonly #backups = new Map<Member, string>()
  #clones = 0
  #phase = 0

  constructor(
    readonly parent: string,
    readonly lan: Lan,
    readonly seed: number,
  ) {
    this.#random = random(seed)
  }

  #pick<T>(all: readonly T[]): T {
    return all[Math.floor(this.#random() * all.length)]!
  }

  async play(): Promise<void> {
    for (const name of NAMES) this.#members.push(await this.#member(name))
    const [first, ...others] = this.#members
    await first.mount()
    const key = await first.key()
    for (const other of others) {
      await other.join(key, ...this.#peers(other))
      await other.mount()
    }
    await this.#same()
    for (; this.#phase < Number(values.phases); this.#phase++) await this.#happen(this.#pick(EVENTS))
    await this.lan.heal()
    await this.#same()
    await this.#look()
  }

  async #member(name: string): Promise<Member> {
    return new Member(
      name,
      this.parent,
      { lan: this.lan, address: await this.lan.host(name) },
      { env: { DFS_DISCOVERY: 'none' } },
    )
  }

  #peers(of: Member): string[] {
    return this.#members.filter((m) => m !== of).flatMap((m) => ['--peer', m.address])
  }

  /** Each member writes until it has written `lines` lines or its daemon is gone. */
  #write(members: readonly Member[], lines = Number(values.lines)): Promise<unknown> {
    return Promise.all(
      members.map((m, i) =>
        new Scribe(m, `${m.name}.${this.#phase}`, random(this.seed * 31 + this.#phase * 7 + i), this.#book).work(lines),
      ),
    )
  }

  async #happen(event: Event): Promise<void> {
    const one = this.#pick(this.#members)
    const isCut = this.#random() < 0.4
    log(`  ${event}${event === 'calm' ? '' : ` ${one.name}`}${isCut ? ', cut off from the others' : ''}`)
    const rest = this.#members.filter((m) => m !== one)
    if (isCut || event === 'cut')
      await this.lan.split(
        rest.map((m) => m.name),
        [one.name],
      )
    if (event === 'calm' || event === 'cut') await this.#write(this.#members)
    else if (event === 'kill') {
      const writing = this.#write(this.#members)
      await new Promise((resolve) => setTimeout(resolve, this.#random() * 1500))
      await one.kill()
      await writing
      await one.mount(...this.#peers(one))
    } else if (event === 'restore') await this.#restore(one, isCut ? rest : [])
    else await this.#clone(one)
    if (this.#random() < 0.6) await this.lan.heal()
  }

  /** Stops a device either cleanly or by killing it. */
  async #stop(one: Member): Promise<void> {
    if (this.#random() < 0.5) await one.unmount()
    else await one.kill()
  }

  /** Restores a device from its backup. The first call for a device creates that backup. */
  async #restore(one: Member, apart: readonly Member[]): Promise<void> {
    let backup = this.#backups.get(one)
    if (!backup) {
      await this.#stop(one)
      backup = join(this.parent, `${one.name}-backup`)
      await must('cp', ['-a', one.store, backup])
      this.#backups.set(one, backup)
      await one.mount(...this.#peers(one))
    }
    await this.#write(this.#members)
    // Sync first. Otherwise other devices could list files whose only content was on this disk, and fail to read them.
    await this.lan.heal()
    await this.#same()
    await one.unmount()
    await this.#excuse(one)
    if (apart.length > 0)
      await this.lan.split(
        apart.map((m) => m.name),
        [one.name],
      )
    const way = this.#pick(['over', 'new', 'rsync'])
    if (way === 'over') await must('cp', ['-a', `${backup}/.`, one.store])
    else if (way === 'rsync') await must('rsync', ['-a', '--delete', `${backup}/`, `${one.store}/`])
    else {
      await rm(one.store, { recursive: true })
      await must('cp', ['-r', '--preserve=timestamps', backup, one.store])
    }
    await one.mount(...this.#peers(one))
    await this.#write(this.#members)
  }

  /** Stops expecting the lines that only this device had, because they are lost with its store. */
  async #excuse(one: Member): Promise<void> {
    const there = new Set<string>()
    for (const m of this.#members)
      if (m !== one) for (const lines of (await this.#read(m)).values()) for (const line of lines) there.add(line)
    for (const [line, by] of this.#book.written) if (by === one && !there.has(line)) this.#book.written.delete(line)
  }

  async #clone(one: Member): Promise<void> {
    if (this.#members.length >= MAX_MEMBERS) return void (await this.#write(this.#members))
    await this.#stop(one)
    const twin = await this.#member(`${one.name}${++this.#clones}`)
    await must('cp', ['-a', one.store, twin.store])
    const order = this.#random() < 0.5 ? [one, twin] : [twin, one]
    this.#members.push(twin)
    for (const m of order) await m.mount(...this.#peers(m))
    await this.#write(this.#members)
  }

  /** Retries, because the mount is unavailable while the daemon reopens its store with metadata from other devices. */
  async #read(m: Member): Promise<Map<string, string[]>> {
    let lines: Map<string, string[]> | undefined
    let why: unknown
    await until(
      `${m.name} can be read`,
      async () => {
        lines = await linesOf(m.dir).catch((e: unknown) => void (why = e))
        return lines !== undefined
      },
      { limitMs: SETTLE_MS },
    ).catch((e: unknown) => {
      throw why ?? e
    })
    return lines!
  }

  /** Waits until all members have the same listing twice in a row. */
  async #same(): Promise<void> {
    let why = ''
    let times = 0
    await until(
      'all are the same',
      async () => {
        const listings = await Promise.all(this.#members.map((m) => m.listing().catch((e: Error) => e.message)))
        const other = listings.findIndex((l) => l !== listings[0])
        if (other < 0) return ++times >= 2
        times = 0
        const [a, b] = [new Set(listings[0].split('\n')), new Set(listings[other].split('\n'))]
        why = [
          ...[...a].filter((l) => !b.has(l)).map((l) => `${this.#members[0].name}: ${l}`),
          ...[...b].filter((l) => !a.has(l)).map((l) => `${this.#members[other].name}: ${l}`),
        ]
          .slice(0, 20)
          .join('\n')
        return false
      },
      { limitMs: SETTLE_MS, everyMs: 500 },
    ).catch((e: Error) => {
      throw new Error(`${e.message}\n${why}`)
    })
  }

  async #look(): Promise<void> {
    const [first, ...others] = await Promise.all(this.#members.map((m) => this.#read(m)))
    const found = new Set<string>()
    for (const [path, lines] of first) {
      const once = new Set(lines)
      if (once.size < lines.length)
        throw new Error(
          `${path} has lines twice: ${lines
            .filter((l, i) => lines.indexOf(l) !== i)
            .slice(0, 10)
            .join(', ')}`,
        )
      for (const line of once) found.add(line)
    }
    for (const [i, other] of others.entries()) {
      for (const [path, lines] of first) {
        const there = other.get(path) ?? []
        const at = lines.findIndex((line, n) => there[n] !== line)
        if (at < 0 && there.length === lines.length) continue
        throw new Error(
          `${path} has another content on ${this.#members[i + 1].name}, from line ${at + 1} on: ${lines.slice(at, at + 5).join(', ')}; there ${there.slice(at, at + 5).join(', ')} (${lines.length} and ${there.length} lines)`,
        )
      }
    }
    const lost = [...this.#book.written.keys()].filter((line) => !found.has(line))
    if (lost.length > 0)
      throw new Error(
        `${lost.length} of ${this.#book.written.size} fsynced lines are nowhere: ${lost.slice(0, 20).join(', ')}`,
      )
    const conflicts = [...first.keys()].filter((path) => path.includes('(conflict')).length
    log(
      `  ${this.#book.lines} lines, ${this.#book.written.size} of them fsynced and looked for, in ${first.size} files, ${conflicts} of them conflict copies; ${this.#members.length} devices`,
    )
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#members.map((m) => m.close()))
  }

  logs(): string {
    return this.#members.map((m) => `--- ${m.name}\n${m.log.slice(-3000)}`).join('\n')
  }
}

runAlone(
  join(values.dir, 'dfs-lines-'),
  async (parent) => {
    const seed = Number(values.seed ?? 1 + Math.floor(Math.random() * 1e6))
    const rounds = Number(values.rounds)
    for (let i = 0; i < rounds; i++) {
      log(`round ${i + 1} of ${rounds}, seed ${seed + i}`)
      const dir = join(parent, String(seed + i))
      await mkdir(dir)
      const lan = await Lan.make()
      const round = new Round(dir, lan, seed + i)
      try {
        await round.play()
      } catch (e) {
        console.error(round.logs())
        throw new Error(`seed ${seed + i}: ${(e as Error).message}`, { cause: e })
      } finally {
        await round.close()
        await lan.close()
      }
      await removeAll(dir)
    }
    log(`${rounds} rounds passed`)
  },
  values.keep,
)
