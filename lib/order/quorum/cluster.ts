/**
 * Accesses the keys of one drive in an etcd cluster of version 3.4 or later, through one member (docs/internals/formats.md,
 * "Call").
 *
 * A call's place is the revision of its key, plus a constant after a move. So a device catches up by reading all keys
 * with a later revision, which works even if the cluster has compacted its history.
 */
import sodium from 'sodium-native'
import { fail } from '../../errors.js'
import type { Era } from './era.js'
import {
  ASCEND,
  BY_MOD_REVISION,
  NO_DELETES,
  OF_CREATE_REVISION,
  OF_MOD_REVISION,
  type KeyValue,
  type RangeResponse,
  type TxnResponse,
  type WatchResponse,
} from './etcd-api.js'
import type { EtcdClient } from './etcd-client.js'
import { MOVED, PUT_BACK, type Decided, type Named } from './sequencer.js'

/** The maximum number of keys in one response. */
export const PAGE_KEYS = 512
/** Operations per transaction. etcd's default limit is 128. */
const TXN_OPS = 100
/** If the cluster holds more calls than this, it stops keeping them for devices that are offline. */
const MAX_KEPT_CALLS = 20_000
/** Timeout for requests that scan all calls. */
const SCAN_MS = 60_000
const MARK_BYTES = 32

export interface ClusterParts {
  readonly client: EtcdClient
  readonly prefix: string
  readonly driveId: Buffer
  /** Undefined for the first era. */
  readonly era: Era | undefined
  /** The request timeout. */
  answerMs(): number
}

/** What the cluster has at the prefix. */
export interface Found {
  /** The cluster's id. */
  id: string
  revision: number
  drive: 'none' | 'ours' | 'other'
  era: { number: number; id: string } | undefined
  /** The revision at which that era began; 0 without a drive. */
  since: number
}

/** `upTo`: no call is missing up to this place. `first`: the cluster still has all calls from this place on. */
export interface Page {
  calls: Decided[]
  upTo: number
  isMore: boolean
  first: number
}

/** Its methods reject with a GrpcError if the member does not answer. */
export class Cluster {
  readonly #p: ClusterParts
  /** Place minus revision. Set by `check`. */
  #offset = 0

  constructor(parts: ClusterParts) {
    this.#p = parts
  }

  get era(): Era | undefined {
    return this.#p.era
  }

  close(): void {
    this.#p.client.close()
  }

  async find(): Promise<Found> {
    const {
      header,
      kvs: [kv],
    } = await this.#ask<RangeResponse>('Range', { key: this.#driveKey })
    const isOurs = kv?.value.subarray(0, MARK_BYTES).equals(markOf(this.#p.driveId))
    const [, number, id] = (isOurs && /^(\d+) (\w+)$/.exec(kv.value.toString('latin1', MARK_BYTES))) || []
    return {
      id: header.clusterId,
      revision: Number(header.revision),
      drive: !kv ? 'none' : isOurs ? 'ours' : 'other',
      era: id ? { number: Number(number), id } : undefined,
      since: Number(kv?.modRevision ?? 0),
    }
  }

  /** Claims the prefix for a new drive. Throws EEXIST if another drive has it. */
  async claim(): Promise<Found> {
    await this.#putNew(this.#driveKey, markOf(this.#p.driveId))
    // It does not matter whether this put created the key: it may be a retry after a lost response.
    const found = await this.find()
    if (found.drive !== 'ours') throw this.taken()
    return found
  }

  taken(): Error {
    return fail(
      'EEXIST',
      `another drive already uses the prefix "${this.#p.prefix}" in the etcd cluster; choose a different prefix`,
    )
  }

  /**
   * Rejects unless this is the cluster `id` (if given), and it has this era of the drive at least up to `place`.
   * Returns the cluster's id and its latest place.
   */
  async check(id: string | undefined, place: number): Promise<{ id: string; place: number }> {
    const { prefix, era } = this.#p
    const found = await this.find()
    if (found.drive === 'none') throw new Error(`the etcd cluster has no drive at "${prefix}": ${PUT_BACK}`)
    if (found.drive === 'other') throw new Error(`the etcd cluster has another drive at "${prefix}"`)
    if ((found.era?.number ?? 0) > (era?.number ?? 0)) throw new Error(MOVED)
    const offset = era ? era.base - found.since : 0
    const isSame =
      found.era?.id === era?.id && (id === undefined || id === found.id) && found.revision + offset >= place
    if (!isSame) throw new Error(`the etcd cluster is not the one that this drive has been using: ${PUT_BACK}`)
    this.#offset = offset
    return { id: found.id, place: found.revision + offset }
  }

  // --- calls ------------------------------------------------------------------

  /** `isNew`: this request stored the call, at `place`. Otherwise the call already existed, at an earlier place. */
  async put(name: string, value: Buffer): Promise<{ isNew: boolean; place: number }> {
    const { succeeded, header } = await this.#putNew(this.#key(`op/${name}`), value)
    return { isNew: succeeded, place: Number(header.revision) + this.#offset }
  }

  /** Reads at most `limit` calls, starting at place `from`. */
  async page(from: number, limit: number): Promise<Page> {
    const requestRange = {
      ...this.#all('op'),
      minModRevision: from - this.#offset,
      limit,
      sortOrder: ASCEND,
      sortTarget: BY_MOD_REVISION,
    }
    // Read both in one transaction, because calls may be dropped at any time.
    const success = [{ requestRange: { key: this.#key('first') } }, { requestRange }]
    const { header, responses } = await this.#ask<TxnResponse>('Txn', { success })
    const [first, { kvs, more }] = responses.map((r) => r.responseRange!)
    const calls = kvs.map((kv) => this.#decided(kv))
    const upTo = more ? calls.at(-1)!.place : Number(header.revision) + this.#offset
    return { calls, upTo, isMore: more, first: numberIn(first.kvs[0]) }
  }

  /** Streams the calls in order, starting at place `from`. Rejects when the watch ends. */
  watch(from: number, onCalls: (calls: Decided[]) => Promise<void>): Promise<never> {
    const createRequest = { ...this.#all('op'), startRevision: from - this.#offset, filters: [NO_DELETES] }
    return new Promise<never>((_, reject) => {
      this.#p.client
        .listen<WatchResponse>('Watch/Watch', { createRequest }, ({ canceled, cancelReason, events }) => {
          if (canceled)
            reject(new Error(`the etcd cluster canceled the watch: ${cancelReason || 'its history was compacted'}`))
          else if (events.length > 0) onCalls(events.map(({ kv }) => this.#decided(kv))).catch(reject)
        })
        .catch(reject)
    })
  }

  /** See Sequencer.have. */
  async have(device: string, place: number, isRetired: (device: string) => boolean): Promise<void> {
    const own = this.#key(`have/${device}`)
    const ranges = [this.#all('have'), { key: this.#key('first') }, { ...this.#all('op'), countOnly: true }]
    const success = [
      { requestPut: { key: own, value: Buffer.from(String(place)) } },
      ...ranges.map((requestRange) => ({ requestRange })),
    ]
    const { responses } = await this.#ask<TxnResponse>('Txn', { success }, SCAN_MS)
    const [
      ,
      have,
      {
        kvs: [first],
      },
      { count },
    ] = responses.map((r) => r.responseRange!)
    const others = have.kvs.filter(
      ({ key }) => !key.equals(own) && !isRetired(key.toString('latin1', own.length - device.length)),
    )
    const shared = Math.min(place, Math.max(0, ...others.map(numberIn)))
    const isAlone = others.length === 0 || (Number(count) > MAX_KEPT_CALLS && numberIn(first) > shared)
    const upTo = isAlone ? place : shared
    if (numberIn(first) > upTo) return
    // Advance `first` before deleting, so that a device that reads meanwhile knows that calls are missing.
    const said = await this.#ask<TxnResponse>('Txn', {
      compare: [{ target: OF_MOD_REVISION, key: this.#key('first'), modRevision: first?.modRevision ?? 0 }],
      success: [{ requestPut: { key: this.#key('first'), value: Buffer.from(String(upTo + 1)) } }],
    })
    if (said.succeeded) await this.#drop(upTo)
  }

  /** Drops all calls up to a place. */
  async #drop(place: number): Promise<void> {
    const maxModRevision = place - this.#offset
    for (let isMore = maxModRevision > 0; isMore;) {
      const request = { ...this.#all('op'), maxModRevision, keysOnly: true, limit: 10 * PAGE_KEYS }
      const { kvs, more } = await this.#ask<RangeResponse>('Range', request, SCAN_MS)
      isMore = more
      for (let at = 0; at < kvs.length; at += TXN_OPS) {
        await this.#ask('Txn', {
          success: kvs.slice(at, at + TXN_OPS).map(({ key }) => ({ requestDeleteRange: { key } })),
        })
      }
    }
  }

  // --- sessions with locks (see Sequencer) --------------------------------------

  async beat(session: string): Promise<void> {
    await this.#ask('Txn', {
      success: [{ requestPut: { key: this.#key(`session/${session}`), value: Buffer.alloc(0) } }],
    })
  }

  async beats(): Promise<Map<string, number>> {
    const all = this.#all('session')
    const { kvs } = await this.#ask<RangeResponse>('Range', { ...all, keysOnly: true })
    return new Map(kvs.map(({ key, modRevision }) => [key.toString('latin1', all.key.length), Number(modRevision)]))
  }

  async silence(session: string): Promise<void> {
    await this.#ask('Txn', { success: [{ requestDeleteRange: { key: this.#key(`session/${session}`) } }] })
  }

  // --- eras ---------------------------------------------------------------------

  /** Ends an era in this cluster. */
  async seal(era: Found['era'], { name, value }: Named): Promise<void> {
    await this.#putNew(this.#key(`op/${name}`, era ?? null), value)
  }

  /** Whether a device has put anything in an era. */
  async isUsed({ id }: { id: string }): Promise<boolean> {
    const folder = `${this.#p.prefix}/${id}`
    const request = { key: Buffer.from(`${folder}/`), rangeEnd: Buffer.from(`${folder}0`), countOnly: true }
    return Number((await this.#ask<RangeResponse>('Range', request, SCAN_MS)).count) > 0
  }

  /** Begins an era, unless the prefix has changed since it was `found`. Returns whether it did. */
  async begin({ number, id }: Era, found: Found): Promise<boolean> {
    const key = this.#driveKey
    const value = Buffer.concat([markOf(this.#p.driveId), Buffer.from(`${number} ${id}`)])
    const compare = [{ target: OF_MOD_REVISION, key, modRevision: found.since }]
    return (await this.#ask<TxnResponse>('Txn', { compare, success: [{ requestPut: { key, value } }] })).succeeded
  }

  // --- keys ---------------------------------------------------------------------

  get #driveKey(): Buffer {
    return this.#key('drive', null)
  }

  /** `era`: null for the first. */
  #key(name: string, era: { id: string } | null = this.#p.era ?? null): Buffer {
    return Buffer.from(`${this.#p.prefix}/${era ? `${era.id}/` : ''}${name}`)
  }

  /** The range of all keys in a folder. '0' is the character after '/'. */
  #all(folder: string): { key: Buffer; rangeEnd: Buffer } {
    return { key: this.#key(`${folder}/`), rangeEnd: this.#key(`${folder}0`) }
  }

  #decided({ key, value, modRevision }: KeyValue): Decided {
    return { name: key.toString('latin1', this.#key('op/').length), value, place: Number(modRevision) + this.#offset }
  }

  /** Puts a key unless it exists. */
  #putNew(key: Buffer, value: Buffer): Promise<TxnResponse> {
    const compare = [{ target: OF_CREATE_REVISION, key, createRevision: 0 }]
    return this.#ask<TxnResponse>('Txn', { compare, success: [{ requestPut: { key, value } }] })
  }

  #ask<T>(method: 'Range' | 'Txn', request: object, leastMs = 0): Promise<T> {
    return this.#p.client.ask<T>(`KV/${method}`, request, Math.max(leastMs, this.#p.answerMs()))
  }
}

/** Marks a prefix as belonging to a drive. Only someone who knows the drive's id can recognize the mark. */
function markOf(driveId: Buffer): Buffer {
  const mark = Buffer.alloc(MARK_BYTES)
  sodium.crypto_generichash(mark, Buffer.concat([Buffer.from('dfs quorum 1\0'), driveId]))
  return mark
}

/** The number that a key holds; 0 if it does not exist. */
function numberIn(kv: KeyValue | undefined): number {
  return Number(kv?.value.toString() ?? 0)
}
