/** The prefetcher's guesses for the ways in which programs go through a tree, on a simulated link. */
import test from 'brittle'
import type { Assert } from 'brittle'
import { dirname } from 'node:path'
import type { Timers } from '../../lib/clock.js'
import type { Drive } from '../../lib/drive.js'
import { Prefetcher } from '../../lib/file/prefetch/prefetcher.js'
import type { ReadExtent } from '../../lib/tree/rows.js'
import { driveElsewhere, Elsewhere, takeAway } from '../helpers/elsewhere.js'
import { fixKey } from '../helpers/fixed-key.js'
import { scratchDir } from '../helpers/scratch.js'
import { random } from '../helpers/tree.js'
import { Tasks } from '../../lib/faults/tasks.js'

const KIB = 1 << 10
const MIB = 1 << 20
const ROUND_TRIP_MS = 50
const BYTES_PER_MS = 12_500

interface Entry {
  path: string
  ino: number
  size: number
  children?: Entry[]
}

/** A program that reads over a link which sends chunks in the order of their requests. Time is simulated. */
class Far implements Timers {
  readonly prefetcher: Prefetcher
  fetchedBytes = 0
  /** The time that the program has spent waiting. */
  waitedMs = 0
  readonly #drive: Drive
  readonly #chunks = new Map<number, { hasArrived: boolean }>()
  #events: { atMs: number; run: () => void }[] = []
  #nowMs = 0
  #freeAtMs = 0

  constructor(drive: Drive, { roomBytes = Infinity } = {}) {
    this.#drive = drive
    this.prefetcher = new Prefetcher({
      tasks: new Tasks(),
      tree: drive.tree,
      timers: this,
      isMissing: ({ chunk }) => !this.#chunks.has(chunk),
      fetch: (extent) => this.#fetch(extent),
    })
    this.prefetcher.policy.bind({ isOn: () => true, isPaused: () => false, roomBytes: () => roomBytes })
  }

  nowMs(): number {
    return this.#nowMs
  }

  after(ms: number, run: () => void): () => void {
    const event = { atMs: this.#nowMs + ms, run }
    this.#events.splice(this.#events.findLastIndex(({ atMs }) => atMs <= event.atMs) + 1, 0, event)
    return () => (this.#events = this.#events.filter((other) => other !== event))
  }

  every(): never {
    throw new Error('not used')
  }

  soon(run: () => void): void {
    this.after(0, run)
  }

  async read(files: Entry[], bytes = Infinity, from = 0): Promise<this> {
    for (const { ino, size } of files) {
      const end = Math.min(size, from + bytes)
      const extents = this.#drive.tree.rows.extents(ino, from, end)
      const isComplete = (): boolean => extents.every(({ chunk }) => this.#chunks.get(chunk)?.hasArrived)
      for (const extent of extents) if (!this.#chunks.has(extent.chunk)) void this.#fetch(extent)
      this.prefetcher.noteRead(this.#drive.tree.get(ino)!, from === 0 ? end : 0, !isComplete())
      if (from > 0 && !isComplete()) this.prefetcher.noteJump(this.#drive.tree.get(ino)!)
      const startMs = this.#nowMs
      while (!isComplete()) await this.#step()
      this.waitedMs += this.#nowMs - startMs
      await this.rest(0.2)
    }
    return this
  }

  async rest(ms = 3000): Promise<this> {
    let isOver = false
    this.after(ms, () => (isOver = true))
    while (!isOver) await this.#step()
    return this
  }

  isFetched({ ino }: Entry): boolean {
    return this.#chunks.has(this.#drive.tree.rows.extents(ino, 0, 1)[0].chunk)
  }

  /** How many round trips the program has waited, beyond the time that the link needed for the bytes. */
  get roundTrips(): number {
    return Math.round((this.waitedMs - this.fetchedBytes / BYTES_PER_MS) / ROUND_TRIP_MS)
  }

  async #step(): Promise<void> {
    const { atMs, run } = this.#events.shift()!
    this.#nowMs = atMs
    run()
    await Promise.resolve()
  }

  #fetch({ chunk, clen }: ReadExtent): Promise<void> {
    const state = { hasArrived: false }
    this.#chunks.set(chunk, state)
    this.fetchedBytes += clen
    this.#freeAtMs = Math.max(this.#freeAtMs, this.#nowMs + ROUND_TRIP_MS) + clen / BYTES_PER_MS
    return new Promise((resolve) =>
      this.after(this.#freeAtMs - this.#nowMs, () => {
        state.hasArrived = true
        resolve()
      }),
    )
  }
}

async function list(drive: Drive, dir: string): Promise<Entry[]> {
  const entries: Entry[] = []
  for await (const { name, ino, type, stats } of drive.opendir(dir)) {
    const path = `${dir}/${name.toString()}`
    entries.push({ path, ino, size: stats.size, ...(type === 'directory' && { children: await list(drive, path) }) })
  }
  return entries
}

type Compare = (a: Entry, b: Entry) => number
const byName: Compare = (a, b) => (a.path < b.path ? -1 : 1)
const byNumber: Compare = (a, b) => a.path.localeCompare(b.path, 'en', { numeric: true })

function depthFirst(entries: Entry[], compare: Compare = () => 0): Entry[] {
  return entries.toSorted(compare).flatMap((entry) => (entry.children ? depthFirst(entry.children, compare) : [entry]))
}

function filesFirst(entries: Entry[]): Entry[] {
  return [
    ...entries.filter(({ children }) => !children),
    ...entries.flatMap(({ children }) => filesFirst(children ?? [])),
  ]
}

function shuffled(entries: Entry[]): Entry[] {
  const rand = random(2)
  const keys = new Map(entries.map((entry) => [entry, rand()]))
  return entries.toSorted((a, b) => keys.get(a)! - keys.get(b)!)
}

const bytesOf = (files: Entry[]): number => files.reduce((sum, { size }) => sum + size, 0)

function below(t: Assert, value: number, limit: number, what: string): void {
  t.ok(value <= limit, `${what}: ${Math.round(value)} of at most ${Math.round(limit)}`)
}

test('guesses on a link with a round trip of 50 ms', async (t) => {
  const randomBytes = fixKey(t, 1)
  const { drive } = await driveElsewhere(scratchDir(t), {})
  t.teardown(() => drive.close())
  const rand = random(1)
  const folders = ['/src']
  while (folders.length < 30) folders.push(`${folders[Math.floor(rand() ** 2 * folders.length)]}/d${folders.length}`)
  for (const folder of [...folders, '/photos']) await drive.mkdir(folder)
  for (let i = 0; i < 400; i++) {
    const name = Math.floor(rand() * 1e9).toString(36)
    await drive.fs.writeFile(`${folders[i % folders.length]}/${name}`, randomBytes(100 + Math.floor(rand() * 40_000)))
  }
  for (let i = 0; i < 40; i++) await drive.fs.writeFile(`/photos/${i}.jpg`, randomBytes(768 * KIB))
  await drive.fs.writeFile('/pack', randomBytes(6 * MIB))
  await drive.sync()
  await takeAway(drive, new Elsewhere())
  const [src, photos] = [await list(drive, '/src'), (await list(drive, '/photos')).sort(byNumber)]
  const pack = [{ path: '/pack', ...(await drive.stat('/pack')) }]
  const sources = depthFirst(src)

  await t.test(
    'a tree of 400 files costs few round trips in any order, and nothing beside it is fetched',
    async (t) => {
      const walks = {
        grep: sources,
        git: depthFirst(src, byName),
        cp: depthFirst(src, (a, b) => a.ino - b.ino),
        'os.walk': filesFirst(src),
        imports: shuffled(sources),
      }
      for (const [program, files] of Object.entries(walks)) {
        const far = await (await new Far(drive).read(files)).rest()
        below(t, far.roundTrips, program === 'imports' ? 120 : 50, `round trips of ${program}`)
        t.is(far.fetchedBytes, bytesOf(sources), `bytes of ${program}`)
      }
    },
  )

  await t.test('of files whose heads are read, only the heads are fetched', async (t) => {
    const extents = photos.flatMap(({ ino }) => drive.tree.rows.extents(ino, 0, 64 * KIB))
    const headBytes = extents.reduce((sum, { clen }) => sum + clen, 0)
    for (const files of [photos, photos.toReversed(), photos.toSorted(byName)]) {
      const far = await (await new Far(drive).read(files, 64 * KIB)).rest()
      below(t, far.roundTrips, 12, 'round trips')
      t.is(far.fetchedBytes, headBytes)
    }
  })

  await t.test('a program that reads only the ends of files gets no heads', async (t) => {
    const far = await (await new Far(drive).read(photos, 1, 768 * KIB - 1)).rest()
    t.absent(photos.some((photo) => far.isFetched(photo)))
  })

  await t.test('single files are no reason to guess', async (t) => {
    const far = new Far(drive)
    const files = [
      sources[0],
      photos[3],
      pack[0],
      sources.find(({ path }) => dirname(path) !== dirname(sources[0].path))!,
    ]
    for (const file of files) await (await far.read([file])).rest()
    t.is(far.fetchedBytes, bytesOf(files))
  })

  await t.test('a program that stops early wastes little', async (t) => {
    const far = await (await new Far(drive).read(sources.slice(0, 3))).rest()
    below(t, far.fetchedBytes / KIB, 1280, 'KiB')
  })

  await t.test('guesses stop when they miss, and resume for a program that reads in order', async (t) => {
    const far = new Far(drive)
    // The next file is always one that was not guessed.
    const read: Entry[] = []
    for (let i = 0; i < 25; i++) {
      read.push(shuffled(sources).find((file) => !read.includes(file) && !far.isFetched(file))!)
      await (await far.read(read.slice(-1))).rest(300)
    }
    below(t, (far.fetchedBytes - bytesOf(read)) / KIB, 2048, 'KiB wasted')
    await far.read(sources)
    below(t, far.roundTrips, 25 + 50, 'round trips')
  })

  await t.test('two programs at once both get guesses', async (t) => {
    const far = new Far(drive)
    for (const [i, file] of sources.entries()) {
      await far.read([file])
      if (i % 10 === 0) await far.read([photos[i / 10]], 64 * KIB)
    }
    below(t, far.roundTrips, 60, 'round trips')
  })

  await t.test('a read does not wait for a queue of guesses', async (t) => {
    const far = await new Far(drive).read(photos.slice(0, 15))
    const before = far.waitedMs
    await far.read([sources[0]])
    // Nothing overtakes on this link, so the 8 MiB that may be fetched ahead would take 670 ms.
    below(t, far.waitedMs - before, 6 * ROUND_TRIP_MS, 'ms')
  })

  await t.test('guesses fill at most a quarter of the cache', async (t) => {
    const files = photos.slice(0, 15)
    const far = await (await new Far(drive, { roomBytes: 8 * MIB }).read(files)).rest()
    t.ok(far.fetchedBytes > bytesOf(files))
    below(t, far.fetchedBytes - bytesOf(files), 2 * MIB + photos[0].size, 'bytes ahead')
  })

  await t.test('a file that is read in many places is fetched whole, if it fits the cache', async (t) => {
    for (const [jumps, roomBytes, isWhole] of [
      [3, Infinity, false],
      [12, Infinity, true],
      [12, 16 * MIB, false],
    ] as const) {
      const far = new Far(drive, { roomBytes })
      for (let i = jumps; i > 0; i--) await far.read(pack, 1, i * 500 * KIB)
      t.is((await far.rest()).fetchedBytes === pack[0].size, isWhole)
    }
  })

  await t.test('a walk survives the removal of the folders ahead of it', async (t) => {
    const far = await new Far(drive).read(sources.slice(0, 5))
    await drive.rm('/src', { recursive: true })
    const before = (await far.rest()).fetchedBytes
    await far.read(photos, 64 * KIB)
    t.ok(far.fetchedBytes > before)
    below(t, far.roundTrips, 20, 'round trips')
  })
})
