/**
 * Divides a full mailbox among its recipients, so that an absent device cannot block the others. Each recipient is entitled
 * to an equal share, and is charged for every pack that it needs. Only a recipient that exceeds its share loses packs, so all
 * of them make progress, in whatever order they collect.
 */
import { slicer } from '../clock.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Bits } from '../util/bits.js'

/** A mailbox limits both. */
export interface Load {
  bytes: number
  chunks: number
}

const NO_LOAD: Load = { bytes: 0, chunks: 0 }
const plus = (a: Load, b: Load): Load => ({ bytes: a.bytes + b.bytes, chunks: a.chunks + b.chunks })
const minus = (a: Load, b: Load): Load => ({ bytes: a.bytes - b.bytes, chunks: a.chunks - b.chunks })
const exceeds = (a: Load, b: Load): boolean => a.bytes > b.bytes || a.chunks > b.chunks

interface Account {
  lacked: Bits
  packs: Set<StoredObject>
  load: Load
}

export class Shares {
  readonly #packs: ReadonlyMap<StoredObject, readonly number[]>
  readonly #accounts: Account[] = []
  readonly #share: Load
  #claimed = NO_LOAD

  private constructor(packs: ReadonlyMap<StoredObject, readonly number[]>, share: Load) {
    this.#packs = packs
    this.#share = share
  }

  /** `lacks` has the chunks that each recipient lacks, and `packs` those in each of this device's packs. */
  static async of(
    total: Load,
    lacks: readonly Bits[],
    packs: ReadonlyMap<StoredObject, readonly number[]>,
  ): Promise<Shares> {
    const shares = new Shares(packs, { bytes: total.bytes / lacks.length, chunks: total.chunks / lacks.length })
    const pause = slicer()
    for (const lacked of lacks) {
      const needed = [...packs.keys()].filter((pack) => packs.get(pack)!.some((num) => lacked.has(num)))
      const load = needed.map((pack) => shares.#loadOf(pack)).reduce(plus, NO_LOAD)
      shares.#accounts.push({ lacked, packs: new Set(needed), load })
      await pause()
    }
    return shares
  }

  /** Returns the first of the `due` chunks of each recipient, as many as fill its share. */
  async claim(due: readonly number[], bytesOf: (num: number) => number): Promise<Set<number>> {
    const [claims, pause] = [new Set<number>(), slicer()]
    for (const account of this.#accounts) {
      let { load } = account
      for (const num of due.filter((one) => account.lacked.has(one))) {
        const cost = { bytes: bytesOf(num), chunks: 1 }
        load = plus(load, cost)
        if (exceeds(load, this.#share)) break
        if (!claims.has(num)) this.#claimed = plus(this.#claimed, cost)
        claims.add(num)
        await pause()
      }
    }
    return claims
  }

  /** Chooses the packs to remove, newest first, so that the claimed chunks fit. `isSpare` says whether a pack may go. */
  async displace(room: Load, isSpare: (pack: StoredObject) => Promise<boolean>): Promise<StoredObject[]> {
    const displaced: StoredObject[] = []
    for (const pack of [...this.#packs.keys()].reverse()) {
      if (!exceeds(this.#claimed, room)) break
      const charged = this.#accounts.filter(({ packs }) => packs.has(pack))
      if (!charged.every(({ load }) => exceeds(load, this.#share)) || !(await isSpare(pack))) continue
      for (const account of charged) account.load = minus(account.load, this.#loadOf(pack))
      room = plus(room, this.#loadOf(pack))
      displaced.push(pack)
    }
    return displaced
  }

  #loadOf(pack: StoredObject): Load {
    return { bytes: pack.bytes, chunks: this.#packs.get(pack)!.length }
  }
}
