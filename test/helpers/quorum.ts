/**
 * An in-memory quorum with the faults of a real one, driven by a seed: it is slow, loses responses, decides a call
 * without confirming it, delivers calls late and in batches, and becomes unreachable. Its devices need no network.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { fail } from '../../lib/errors.js'
import { becomeMember, prepareJoin } from '../../lib/join/join.js'
import { adopt, exchangeIndex } from '../../lib/join/resync.js'
import { certify } from '../../lib/keys/certificate.js'
import { openKeyFile } from '../../lib/keys/keyfile.js'
import type { Decided, Follower, QuorumState, Sequencer } from '../../lib/order/quorum/sequencer.js'
import type { MakeSequencer } from '../../lib/order-services/quorum.js'
import { SnapshotSink, SnapshotSource } from '../../lib/replica/snapshot/tables.js'
import { Database } from '../../lib/store/index/database.js'
import { sleep } from './run.js'
import { random } from './tree.js'

export const ORDER = 'etcd://127.0.0.1:1/test'

export interface Mood {
  seed?: number
  /** The maximum delay before a call is ordered, and before a device learns of it. */
  delayMs?: number
  /** The probability that a request is lost before its call is ordered, or its response afterwards. */
  lost?: number
  /** The probability that a call is delivered twice. */
  repeated?: number
  /** A deliberate ordering bug: each device receives its own calls first. */
  flatters?: boolean
}

export class TestQuorum {
  readonly calls: Decided[] = []
  readonly members = new Set<TestSequencer>()
  /** The latest heartbeat of each session that holds locks. */
  readonly signs = new Map<string, number>()
  beats = 0
  readonly random: () => number
  mood: Mood
  #place = 100
  #isClaimed = false

  constructor(mood: Mood = {}) {
    this.mood = mood
    this.random = random(mood.seed ?? 1)
  }

  /** Pass this as OpenOptions.sequencer. */
  readonly sequencer: MakeSequencer = () => new TestSequencer(this)

  claim(): number {
    if (this.#isClaimed) throw fail('EEXIST', 'claimed')
    this.#isClaimed = true
    return this.#place
  }

  get place(): number {
    return this.#place
  }

  decide(name: string, value: Buffer): void {
    if (this.calls.some((c) => c.name === name)) return
    // Leave gaps, as other users of the cluster would.
    this.#place += 1 + Math.floor(this.random() * 3)
    this.calls.push({ name, value, place: this.#place })
    if (this.chance(this.mood.repeated)) this.calls.push({ name, value, place: ++this.#place })
    for (const m of this.members) m.tell()
  }

  chance(of: number | undefined): boolean {
    return this.random() < (of ?? 0)
  }
  pause(): Promise<void> {
    return this.mood.delayMs ? sleep(this.random() * this.mood.delayMs) : Promise.resolve()
  }
}

export class TestSequencer implements Sequencer {
  readonly #quorum: TestQuorum
  #follower: Follower | null = null
  #isGiving = false
  #isClosed = false
  #isCut = false
  readonly #own = new Set<string>()

  constructor(quorum: TestQuorum) {
    this.#quorum = quorum
  }

  get state(): QuorumState {
    return this.#isCut ? { isUp: false, why: 'the test has cut it off' } : { isUp: true }
  }

  /** Makes the quorum unreachable for this device, or reachable again. */
  set isCut(isCut: boolean) {
    this.#isCut = isCut
    this.#follower?.changed()
    this.tell()
  }

  async claim(): Promise<number> {
    return Promise.resolve(this.#quorum.claim())
  }

  follow(follower: Follower): void {
    this.#follower = follower
    this.#quorum.members.add(this)
    this.tell()
  }

  async put(name: string, value: Buffer): Promise<void> {
    const { mood } = this.#quorum
    this.#own.add(name)
    // The predicted place is often wrong.
    this.#follower?.expect({ name, value, place: this.#quorum.place + 1 })
    await this.#quorum.pause()
    if (this.#isCut || this.#quorum.chance(mood.lost)) throw new Error('the question was lost')
    this.#quorum.decide(name, value)
    await this.#quorum.pause()
    if (this.#isCut || this.#quorum.chance(mood.lost)) throw new Error('the answer was lost')
  }

  async caughtUp(): Promise<void> {
    const { place } = this.#quorum.calls.at(-1) ?? { place: 0 }
    while (this.#isGiving && this.#follower!.place < place) await sleep(1)
    if (this.#isCut) throw new Error('the question was lost')
  }

  async move(): Promise<boolean> {
    return false
  }

  async have(): Promise<void> {
    /* this quorum never discards calls */
  }

  async beat(session: string): Promise<void> {
    await this.#quorum.pause()
    if (this.#isCut) throw new Error('the sign was lost')
    this.#quorum.signs.set(session, ++this.#quorum.beats)
  }

  async beats(): Promise<Map<string, number>> {
    await this.#quorum.pause()
    if (this.#isCut) throw new Error('the question was lost')
    return new Map(this.#quorum.signs)
  }

  async silence(session: string): Promise<void> {
    this.#quorum.signs.delete(session)
    return Promise.resolve()
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#quorum.members.delete(this)
    return Promise.resolve()
  }

  /** Delivers newly decided calls to the follower. */
  tell(): void {
    if (!this.#isGiving) void this.#give()
  }

  async #give(): Promise<void> {
    this.#isGiving = true
    const { calls } = this.#quorum
    do {
      await this.#quorum.pause()
      if (this.#isCut || this.#isClosed) break
      const news = calls.filter((c) => c.place > this.#follower!.place)
      if (this.#quorum.mood.flatters) {
        const places = news.map((c) => c.place)
        news.sort((a, b) => Number(this.#own.has(b.name)) - Number(this.#own.has(a.name)))
        news.forEach((c, i) => {
          news[i] = { ...c, place: places[i] }
        })
      }
      const some = news.slice(0, 1 + Math.floor(this.#quorum.random() * news.length))
      this.#follower!.confirm(this.#follower!.place)
      await this.#follower!.take(some, some.at(-1)?.place ?? 0)
    } while (calls.some((c) => c.place > this.#follower!.place))
    this.#isGiving = false
  }
}

/** Devices of one drive with strong order, in this process, without links to each other. */
export async function orderedDrives(t: Assert, count: number, quorum = new TestQuorum()): Promise<Drive[]> {
  const dir = mkdtempSync(join(tmpdir(), 'dfs-test-'))
  const drives: Drive[] = []
  t.teardown(
    async () => {
      // Ignore errors about changes that could no longer reach the quorum.
      await Promise.allSettled(drives.map((drive) => drive.close()))
      rmSync(dir, { recursive: true, force: true })
    },
    { force: true },
  )
  const first = await Drive.create(join(dir, '0'), { order: ORDER, sequencer: quorum.sequencer })
  drives.push(first)
  for (let i = 1; i < count; i++) {
    await joinFrom(first, join(dir, String(i)), `device ${i}`)
    drives.push(await Drive.open(join(dir, String(i)), { sequencer: quorum.sequencer }))
  }
  return drives
}

/** Makes a store with the metadata of `from`, as a join over the network does. */
export async function joinFrom(from: Drive, dir: string, deviceName: string): Promise<void> {
  await prepareJoin(dir, await from.key('full'), { deviceName })
  const { keys, device } = await openKeyFile(join(dir, 'keys'))
  const db = Database.open(join(dir, 'index.db'))
  copyMetadata(from, db)
  await becomeMember(db, device, certify(keys, { device: device.publicKey, role: 'full', name: deviceName }))
  db.close()
}

/** Replaces the index of a closed store by the metadata of `from`, as a resync over the network does. */
export async function resyncFrom(from: Drive, dir: string): Promise<void> {
  const { keys, device } = await openKeyFile(join(dir, 'keys'))
  const [old, taken] = [Database.open(join(dir, 'index.db')), Database.create(join(dir, 'anew.db'))]
  copyMetadata(from, taken)
  await adopt(old, taken, keys, device, Date.now())
  for (const db of [old, taken]) db.close()
  exchangeIndex(dir)
}

function copyMetadata(from: Drive, db: Database): void {
  from.journal.commit()
  const source = new SnapshotSource(from.db.reader())
  const sink = new SnapshotSink(db)
  db.sql.exec('BEGIN')
  for (const { table, rows } of source.rows()) sink.take(table, rows)
  SnapshotSink.check(db)
  db.sql.exec('COMMIT')
  source.close()
}
