/**
 * The services of a drive with a chain: chain status, confirmations, coin balances and record files.
 *
 * Owns this device's miner and stamper. May be closed twice.
 */
import type { ChainStatus, Place, RecordAnswer, RecordRequest, SettingStatus } from '../api.js'
import { slicer, turn, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import type { Device } from '../keys/device.js'
import type { DriveKeys } from '../keys/derive.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { MAX_RECORD_NAME_BYTES, MAX_RECORDS, RECORD_BYTES } from '../limits.js'
import type { RecordOp } from '../log/ops.js'
import { INO_HIGH } from '../log/ops.js'
import { openBlock } from '../order/chain/block.js'
import type { ChainEngine } from '../order/chain/engine.js'
import type { Node } from '../order/chain/node.js'
import { wayFrom } from '../order/chain/stamps.js'
import type { Inbox } from '../replica/inbox.js'
import type { Replica } from '../replica/replica.js'
import type { Settings } from '../tree/settings.js'
import type { Inode } from '../tree/inode.js'
import { delay } from '../util/wait.js'
import { Miner } from './miner.js'
import { MAX_BLOCKS, writeProof } from './proof.js'
import { Stamper } from './stamper.js'

const POLL_MS = 100
/** A wait for blocks fails when none has arrived for this many target block intervals. */
const PATIENCE = 60
const SHOWN_BLOCKS = 20
const PAGE_BLOCKS = 100
/** Percent of a core. */
const DEFAULT_MINING = '1'

export interface NotaryHost {
  readonly timers: Timers
  readonly device: Device
  readonly keys: DriveKeys
  readonly replica: Replica
  readonly inbox: Inbox
  readonly settings: Settings
  readonly files: Pick<Files, 'find' | 'flush'>
  readonly reader: Pick<ReadEngine, 'read'>
}

export class Notary {
  readonly engine: ChainEngine
  readonly stamper: Stamper
  readonly #p: NotaryHost
  readonly #miner: Miner | undefined
  #isClosed = false

  constructor(host: NotaryHost, engine: ChainEngine) {
    this.#p = host
    this.engine = engine
    const { timers, device, inbox, replica } = host
    this.stamper = new Stamper(host, engine)
    if (host.keys.canWrite) {
      this.#miner = new Miner(
        { timers, device, inbox, replica, journal: replica.journal },
        engine,
        () => this.miningShare,
      )
    }
  }

  /** The configured percentage of a core, or undefined if it is not set. */
  get mining(): string | undefined {
    return this.#p.settings.ofDevice(this.#p.device.publicKey, 'mining')
  }
  set mining(percent: string | null) {
    this.#p.settings.setOfDevice(this.#p.device.publicKey, 'mining', percent)
  }

  get miningSetting(): SettingStatus {
    return {
      name: 'mining',
      value: this.mining ?? null,
      default: DEFAULT_MINING,
      about:
        'percentage of one CPU core that this device may use to mine blocks; with 0 it mines no blocks and earns no coins',
    }
  }

  get miningShare(): number {
    return Number(this.mining ?? DEFAULT_MINING) / 100
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.stamper.close()
    await this.#miner?.close()
  }

  // --- confirmations ------------------------------------------------------------

  /** The place of an op in the chain, or null if it is not in a block yet. */
  placeOf(op: number): Place | null {
    const height = this.engine.tables.heightOfOp(Math.floor(op / INO_HIGH), op % INO_HIGH)
    return height === undefined ? null : { height, confirms: this.engine.chain.tip.height - height }
  }

  /**
   * Resolves when `confirms` blocks follow the block that contains `op`. Throws EIO if no block arrives for a long
   * time, and EINTR if aborted.
   */
  async confirmed(op: number, confirms: number, signal?: AbortSignal): Promise<void> {
    const { timers } = this.#p
    const patienceMs = this.engine.chain.settings.GenOpBlockTimeout * PATIENCE
    for (let last = -1, sinceMs = timers.nowMs(); ;) {
      const place = this.placeOf(op)
      if (place && place.confirms >= confirms) return
      if (signal?.aborted) throw fail('EINTR', 'interrupted while waiting for blocks')
      if (this.#isClosed) throw fail('EIO', 'the drive is being closed')
      const { height } = this.engine.chain.tip
      if (height !== last) [last, sinceMs] = [height, timers.nowMs()]
      else if (timers.nowMs() - sinceMs > patienceMs) {
        throw fail(
          'EIO',
          `no new block for ${Math.round(patienceMs / 1000)} s; make sure that at least one device is mining (dfs config set mining 1)`,
        )
      }
      await delay(timers, POLL_MS)
    }
  }

  // --- proofs -------------------------------------------------------------------

  /** Returns a proof of the file's current content (proof.ts), once its stamp is in a block. Waits like `confirmed`. */
  async prove(inode: Inode, name: string, signal?: AbortSignal): Promise<string> {
    const {
      files,
      replica: { members, tree },
      keys,
      device,
    } = this.#p
    const { tables, chain } = this.engine
    const file = files.find(inode.ino)
    if (file?.isDirty) await files.flush(file)
    const { version } = inode
    const made = tables.stampOf(inode.ino, version) ? undefined : await this.stamper.make(inode)
    if (made) await this.confirmed(made.id, 0, signal)
    const content = made?.content ?? (await this.stamper.hash(inode))
    // The stamp's place in the chain may have changed while the file was read.
    const row = tables.stampOf(inode.ino, version)
    if (!row || content.version !== version || tree.get(inode.ino)?.version !== version) {
      throw fail('EBUSY', 'the file changed while the proof was being created; try again')
    }
    if (!this.stamper.stamp(inode.ino, content).equals(row.stamp)) {
      throw fail(
        'EIO',
        'the stamp of this file does not match its contents: the device that wrote the file stamped different data',
      )
    }
    const writers = members.writers().length
    const signers = new Map<string, Buffer>()
    const blocks: Buffer[] = []
    const way = wayFrom(tables.stampsAt(row.height), row.index)
    const { reorganised } = chain
    const isEnough = () => signers.size > writers / 2 || blocks.length === MAX_BLOCKS
    for (let height = row.height; height <= chain.tip.height && !isEnough(); height += PAGE_BLOCKS) {
      for (const bytes of tables.blocks(height, PAGE_BLOCKS)) {
        if (isEnough()) break
        const { miner, signed } = openBlock(bytes)
        signers.set(miner.toString('hex'), miner)
        blocks.push(signed)
      }
      await turn()
      if (chain.reorganised !== reorganised)
        throw fail('EBUSY', 'the chain changed while the proof was being created; try again')
    }
    const writer = this.stamper.writerOf(version)
    signers.set(writer.toString('hex'), writer)
    const maker = members.get(device.publicKey)?.role === 'full' ? device : undefined
    if (maker) signers.set(maker.publicKey.toString('hex'), maker.publicKey)
    return writeProof({
      drive: keys.driveId,
      name,
      size: content.size,
      writer,
      salt: this.stamper.salt(inode.ino, version),
      way,
      blocks,
      writers,
      maker,
      certificates: [...signers.values()].flatMap((key) => members.bytesOf(key) ?? []),
    })
  }

  // --- records ------------------------------------------------------------------

  async record(request: RecordRequest, signal?: AbortSignal): Promise<RecordAnswer> {
    const { records } = this.engine.tables
    if (request.call === 'list') return { names: records.names().map(String) }
    const name = Buffer.from(request.name)
    if (name.length === 0 || name.length > MAX_RECORD_NAME_BYTES) {
      throw fail('EINVAL', `the name of a record file must be 1 to ${MAX_RECORD_NAME_BYTES} bytes long`)
    }
    const count = records.count(name)
    if (request.call === 'create') {
      if (count !== undefined) throw exists(request.name)
      const made = await this.#submit(
        { type: 'record', action: 'create', name, data: Buffer.alloc(0) },
        this.engine.chain.settings.ConfirmsPerFileCreate,
        signal,
      )
      if (made === undefined) throw exists(request.name)
      return {}
    }
    if (count === undefined) throw missing(request.name)
    switch (request.call) {
      case 'count':
        return { number: count }
      case 'read':
        return { data: (await this.#read(name, request.name, request.number, signal)).toString('base64') }
      case 'delete':
        await this.#submit(
          { type: 'record', action: 'delete', name, data: Buffer.alloc(0) },
          this.engine.chain.settings.ConfirmsPerFileCreate,
          signal,
        )
        return {}
      case 'append': {
        if (count >= MAX_RECORDS) throw full(request.name)
        const data = Buffer.from(request.data, 'base64')
        if (data.length > RECORD_BYTES)
          throw fail('EINVAL', `a record can be at most ${RECORD_BYTES} bytes long, but this one has ${data.length}`)
        const number = await this.#submit(
          {
            type: 'record',
            action: 'append',
            name,
            data: Buffer.concat([data, Buffer.alloc(RECORD_BYTES - data.length)]),
          },
          this.engine.chain.settings.ConfirmsPerFileAppend,
          signal,
        )
        if (number !== undefined) return { number }
        throw (records.count(name) ?? 0) >= MAX_RECORDS ? full(request.name) : missing(request.name)
      }
    }
  }

  /** Submits an op and waits for its confirmation. Returns its result, or undefined if it had no effect. */
  async #submit(op: RecordOp, confirms: number, signal: AbortSignal | undefined): Promise<number | undefined> {
    const {
      keys,
      replica: { journal },
    } = this.#p
    if (!keys.canWrite) throw fail('EROFS', 'this device has read-only access to the drive')
    if (this.engine.isHeld) {
      throw fail('EBUSY', 'this device is recovering some of its own changes from other devices; try again in a moment')
    }
    const id = journal.newOpId()
    const outcome = this.engine.submitNow(op)
    if (outcome !== '') throw fail('EINVAL', 'invalid record')
    await this.confirmed(id, confirms, signal)
    return this.engine.tables.records.resultOf(id)
  }

  async #read(name: Buffer, text: string, number: number, signal: AbortSignal | undefined): Promise<Buffer> {
    const { records } = this.engine.tables
    for (;;) {
      const data = records.read(name, number)
      if (data) return data
      if (records.count(name) === undefined) throw missing(text)
      if (signal?.aborted) throw fail('EINTR', 'interrupted while waiting for the record')
      if (this.#isClosed) throw fail('EIO', 'the drive is being closed')
      await delay(this.#p.timers, POLL_MS)
    }
  }

  // --- status -------------------------------------------------------------------

  async status(shown = SHOWN_BLOCKS): Promise<ChainStatus> {
    const { chain, tables } = this.engine
    const { tip } = chain
    const {
      replica: { members, deviceName },
      device,
    } = this.#p
    const named = (key: Buffer) => ({
      device: encodeZ32(key),
      isThisDevice: key.equals(device.publicKey),
      name: key.equals(device.publicKey) ? deviceName : (members.get(key)?.name ?? ''),
    })
    const last = tables.blocks(Math.max(1, tip.height - shown + 1), shown)
    const main = new Set<Node>()
    for (let n: Node | undefined = tip; n; n = n.parent) main.add(n)
    const others = [...chain.nodes].filter((n) => !main.has(n))
    const parents = new Set(others.map((n) => n.parent))
    const coins = new Map(members.writers().map((c) => [c.device.toString('hex'), 0]))
    for (const [key, n] of tip.coins) coins.set(key, n)
    let waiting = 0
    for (const [inc, seq] of this.engine.has()) waiting += Math.max(0, seq - (tip.covered.get(inc) ?? 0))
    const status: ChainStatus = {
      height: tip.height,
      hash: tip.hash.toString('hex'),
      final: chain.base.height,
      waiting,
      branches: others
        .filter((n) => !parents.has(n))
        .map((n) => ({
          height: n.height,
          hash: n.hash.toString('hex'),
          miner: named(n.block!.miner),
          behind: n.total - tip.total,
        })),
      reorganised: chain.reorganised,
      deepest: chain.deepest,
      refused: { ...chain.refused },
      mining: { percent: Number(this.mining ?? DEFAULT_MINING), found: this.#miner?.found ?? 0 },
      coins: [...coins].map(([key, n]) => ({ ...named(Buffer.from(key, 'hex')), coins: n })),
      settings: { ...chain.settings },
      blocks: [],
    }
    const pause = slicer()
    for (const bytes of last.reverse()) {
      const { height, hash, timeMs, miner, work, changes, heads } = openBlock(bytes)
      status.blocks.push({
        height,
        hash: hash.toString('hex'),
        timeMs,
        miner: named(miner),
        work,
        changes,
        logs: heads.length,
        confirms: tip.height - height,
      })
      await pause()
    }
    return status
  }
}

function exists(name: string) {
  return fail('EEXIST', `the record file ${JSON.stringify(name)} already exists`)
}
function missing(name: string) {
  return fail('ENOENT', `the record file ${JSON.stringify(name)} does not exist`)
}
function full(name: string) {
  return fail('EFBIG', `the record file ${JSON.stringify(name)} is full (${MAX_RECORDS} records)`)
}
