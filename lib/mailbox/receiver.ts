/** Collects entries and chunks from a mailbox. */
import type { OnProgress } from '../api.js'
import { prefetch } from '../backup/prefetch.js'
import type { Target } from '../backup/target.js'
import { slicer } from '../clock.js'
import type { Certificate } from '../keys/certificate.js'
import { knob } from '../knobs.js'
import { countMissing, listMissing } from '../maintenance/missing-chunks.js'
import { chunkId } from '../seal/chunk.js'
import { formatSize } from '../status/wording.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { RoomUse } from '../store/room.js'
import { smallSlice } from '../swarm/chunks/small-files.js'
import { deliverBundle } from './bundles.js'
import type { Contents } from './contents.js'
import { readRuns, type Letter } from './formats.js'
import type { MailboxHost } from './host.js'
import { ownObstacle, type Obstacle } from './obstacles.js'
import { entryCount, idOf, lacks, type Position } from './positions.js'

/** These take 2 MiB in a letter, and stand for about 10 GiB of large files. */
const MAX_WANTS = knob('receiver.MAX_WANTS', 65_536, 64)
/** A listing may show a letter before its packs. Its entries wait this long for them. */
const LATE_PACKS_MS = 3_600_000
const PACKS_AT_ONCE = 2

interface Needed {
  num: number
  id: string
  offset: number
  length: number
}

/** The numbers of the chunks that this device asks for. */
export function wantedChunks(host: MailboxHost): number[] {
  host.chunks.flush()
  if (host.chunks.lackedCount === 0) return []
  return [...host.chunks.damaged(), ...listMissing(host.db, host.owed(), MAX_WANTS.value)].slice(0, MAX_WANTS.value)
}

export class Receiver {
  readonly #host: MailboxHost
  readonly #contents: Contents
  /** For each sender, the bundle that could not be applied, and the number of entries here at that time. */
  readonly #stalled = new Map<string, string>()
  /** Packs of which a cache has kept as much as it can. */
  readonly #offered = new WeakSet<object>()

  constructor(host: MailboxHost, contents: Contents) {
    this.#host = host
    this.#contents = contents
  }

  /** Applies the entries that a letter announces. Returns why some remain. */
  async takeEntries(target: Target, { device, name }: Certificate, letter: Letter): Promise<Obstacle | undefined> {
    const { replica, log, clock, journal, tasks } = this.#host
    const isBehind = (position: Position): boolean => this.#isBehind(letter, position)
    const mayContinue = (): boolean =>
      !target.signal.aborted && !journal.stopped && !tasks.isSuspended('receiving') && !ownObstacle(this.#host)
    const isLate =
      letter.packs.some((pack) => !this.#contents.objects.has(pack)) &&
      Math.abs(clock.nowMs() - letter.clockMs) < LATE_PACKS_MS
    for (const bundle of isLate ? [] : letter.bundles) {
      if (!isBehind(bundle.to) || isBehind(bundle.from) || !mayContinue()) continue
      const attempt = (): string => `${bundle.name} ${entryCount(log)}`
      if (this.#stalled.get(device.toString('hex')) !== attempt()) {
        // Programs can then read the new files at once, from the mailbox.
        await this.#contents.indexPacks(target)
        const runs = await this.#contents.read(target, device, bundle.name, readRuns)
        if (!runs) break
        await deliverBundle(this.#host, runs, target.signal, mayContinue)
      }
      if (!mayContinue() || journal.isShortOfRoom) return undefined
      if (!isBehind(bundle.to)) continue
      this.#stalled.set(device.toString('hex'), attempt())
      return { kind: 'link', text: `the changes of ${name} cannot be merged without a resync` }
    }
    if (!letter.heads.some((head) => lacks(replica, head))) return undefined
    return { kind: 'delay', text: `${name} has further changes, and will post them when it next syncs` }
  }

  #isBehind({ heads }: Letter, position: Position): boolean {
    return heads.some((head) => lacks(this.#host.replica, head, position.get(idOf(head))))
  }

  /** The keys, in hex, of the devices that have posted entries which this one lacks, or whose letter is unreadable. */
  uncollected(): string[] {
    const contents = this.#contents
    return this.#host.replica.members.writers().flatMap(({ device }) => {
      const key = device.toString('hex')
      const [letter, newest] = [contents.letters.get(key), contents.of(device, 'letter').at(-1)]
      const isUnreadable = newest !== undefined && contents.damaged.has(newest.name)
      return isUnreadable || letter?.bundles.some(({ to }) => this.#isBehind(letter, to)) ? key : []
    })
  }

  /** Stores the chunks of all packs that this device lacks. Returns false if its disk has no room for them. */
  async takeChunks(target: Target, onProgress?: OnProgress, use: RoomUse = 'background'): Promise<boolean> {
    const { chunks, trafficRules, room } = this.#host
    chunks.flush()
    // A removed device cannot post again what only the history refers to.
    const mayNeedSome = chunks.lacking(1).length > 0 || this.#contents.orphanedPacks.length > 0
    if (trafficRules.holdsDownloads || !mayNeedSome) return true
    await this.#contents.indexPacks(target)
    const wanted = new Set(wantedChunks(this.#host))
    const due: [string, Needed[]][] = []
    const planned = new Set<number>()
    for (const { name } of this.#contents.listedPacks) {
      const needed = (await this.#neededIn(name, wanted)).filter(({ num }) => !planned.has(num))
      for (const { num } of needed) planned.add(num)
      if (needed.length > 0) due.push([name, needed])
    }
    const sizeOf = (needed: Needed[]): number => needed.reduce((sum, { length }) => sum + length, 0)
    const progress = {
      phase: 'collecting',
      done: 0,
      total: sizeOf(due.flatMap(([, needed]) => needed)),
      unit: 'bytes' as const,
    }
    const isShort = use === 'background' && (room.isHeld(use) || !room.fits(use, progress.total))
    const small = isShort && due.length > 0 ? await this.#smallChunks() : undefined
    const useOf = (num: number): RoomUse => (small?.has(num) ? 'small' : use)
    let hasRoom = true
    for await (const [[name, needed], refused] of prefetch(due, PACKS_AT_ONCE, (one) =>
      this.#takePack(target, ...one, useOf),
    )) {
      if (refused.some((num) => wanted.has(num))) hasRoom = false
      // Later packs may have small files.
      if (!hasRoom && !room.isHeld(use)) return false
      if (hasRoom && this.#host.owed() !== 'everything') this.#offered.add(this.#contents.packs.get(name)!)
      onProgress?.({ ...progress, done: (progress.done += sizeOf(needed)) })
    }
    return hasRoom
  }

  /** The missing chunks of small files, and the damaged ones. */
  async #smallChunks(): Promise<Set<number>> {
    const { db, journal, replica, chunks } = this.#host
    const [found, pause] = [new Set(chunks.damaged()), slicer()]
    for (let afterIno: number | undefined = 0; afterIno !== undefined; await pause()) {
      journal.check()
      const slice = smallSlice({ db, journal, tree: replica.tree }, afterIno)
      for (const { num } of slice.chunks) found.add(num)
      afterIno = slice.lastIno
    }
    return found
  }

  /** Describes the data that is still missing after a successful round. */
  shortfalls(): string[] {
    const { db, chunks, cache } = this.#host
    chunks.flush()
    const { bytes } = countMissing(db, this.#host.owed())
    const isCacheFull = cache.usedBytes >= cache.roomBytes && chunks.lacking(1).length > 0
    return [
      this.#contents.damaged.size > 0 && 'some data in the mailbox cannot be read, and has to be posted again',
      bytes > 0 && `${formatSize(bytes)} of file contents will come on a later trip`,
      isCacheFull &&
        'the cache is full, so new files may arrive only if you pin them; connect to another device to make room',
    ].filter((text) => text !== false)
  }

  async #neededIn(name: string, wanted: ReadonlySet<number>): Promise<Needed[]> {
    const { chunks } = this.#host
    const index = this.#contents.packs.get(name)
    const [needed, pause] = [[] as Needed[], slicer()]
    for (const [id, place] of index && !this.#contents.damaged.has(name) ? index : []) {
      const num = chunks.findById(Buffer.from(id, 'latin1'))
      const isNew = (): boolean => chunks.placeOf(num)?.seg === ELSEWHERE && chunks.identity(num)!.refs > 0
      if (wanted.has(num) || (!this.#offered.has(index!) && isNew())) needed.push({ num, id, ...place })
      await pause()
    }
    return needed
  }

  /** Returns the chunks that the store has refused. */
  async #takePack(target: Target, name: string, all: Needed[], useOf: (num: number) => RoomUse): Promise<number[]> {
    const isHeld = ({ num }: Needed): boolean => this.#host.room.isHeld(useOf(num))
    const [needed, held] = [all.filter((one) => !isHeld(one)), all.filter(isHeld).map(({ num }) => num)]
    if (needed.length === 0) return held
    const [{ offset: start }, last, pause] = [needed[0], needed.at(-1)!, slicer()]
    const bytes = await target.read({ name, bytes: last.offset + last.length }, start)
    const storing: Promise<number[]>[] = []
    for (const { num, id, offset, length } of needed) {
      const sealed = bytes?.subarray(offset - start, offset - start + length)
      if (!sealed || chunkId(sealed).toString('latin1') !== id) this.#contents.damaged.add(name)
      else storing.push(this.#host.arrivals.keep(num, sealed, useOf(num)).then((isKept) => (isKept ? [] : [num])))
      await pause()
    }
    const refused = (await Promise.all(storing)).flat()
    target.release(bytes)
    return [...held, ...refused]
  }
}
