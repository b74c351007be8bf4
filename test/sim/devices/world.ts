/**
 * The world of a simulation: the clock, the network, chance, and what must be
 * true. One seed decides all of it; nothing here, nor in what it drives, looks
 * at the time or at another source of chance.
 */
import blake from '@napi-rs/blake-hash'
import sodium from 'sodium-native'
import type { Timers } from '../../../lib/clock.js'
import { DriveKeys } from '../../../lib/keys/derive.js'
import type { Counters } from './counters.js'
import { INO_HIGH, type Op } from '../../../lib/log/ops.js'
import type { SettingName } from '../../../lib/tree/settings.js'
import { Signal } from '../../../lib/util/signal.js'
import type { Outcome } from '../../../lib/tree/tree.js'
import type { Message } from '../../../lib/swarm/messages.js'
import type { MeshShape } from '../../../lib/swarm/mesh/topology.js'
import type { Peers } from '../../../lib/swarm/peers.js'
import { decode } from '../../../lib/swarm/wire.js'
import { Sqlite } from '../../../lib/util/sqlite.js'
import { SimNetwork, seeded } from '../network.js'
import './plans.js'
import { halt, KEEP_LOG_BYTES, SimDevice, type SimNode } from './device.js'
import type { Image, SimDisk } from './disk.js'
import type { SimKeeper } from './keeper.js'
import type { Liar } from './liar.js'
import type { SimProvider } from './provider.js'
import type { Units } from './units/units.js'
import type { Graces } from './whole.js'

const DAY_MS = 86_400_000
/** When the world begins. */
const EPOCH_MS = Date.UTC(2024, 0, 1)
/** More events than any run should take. */
const MAX_EVENTS = 400_000

/** Something that must be true was not. */
export class Violation extends Error {}

/** A write of a program: the hash of its content, which no other has. */
interface Written { h: string; device: SimDevice; op: number; isSynced: boolean }
/** Content that an op took away from where its device saw it. */
interface Dismissed { h: string; device: SimDevice; op: number }

export class World {
  readonly seed: number
  readonly net: SimNetwork
  readonly keys = DriveKeys.fromRoot(Buffer.alloc(32, 7))
  readonly readKeys = DriveKeys.fromCapability(this.keys.capability('read-only'))
  readonly devices: SimDevice[] = []
  /** Storage-only devices. */
  readonly keepers: SimKeeper[] = []
  readonly random: () => number
  /** Devices whose messages are changed on the way out; not looked at afterwards. */
  readonly liars = new Map<SimDevice, Liar>()
  /** Devices that never come back (`goes`); not looked at afterwards either. */
  readonly gone = new Set<SimDevice>()
  /** The storage behind the devices' mailbox. */
  provider: SimProvider | undefined
  isVerbose = false
  /** Programs get in each other's way more than they would. */
  isCrowded = false
  /** Chunks are on some devices, and not on all. */
  isPlaced = false
  /** What devices do every so often they do up to ten times later, as on a machine with much other work. */
  isSlow = false
  /** Who decides the order: each device by itself, or blocks, which devices then make until `isMining` ends. */
  order = 'causal'
  isMining = true
  /** The settings with which the drive is created. */
  firstSettings: Partial<Record<SettingName, string>> = { 'set-aside': '60d' }
  /** Whether three devices already behave like many: each keeps links to only two others, and gathers its announcements. */
  isSparse = false
  /** The devices that each node does not dial, by the node's name. */
  readonly spared = new Map<string, ReadonlySet<string>>()
  /** Called when a node wants to dial a device that is present. */
  onSought: (from: SimNode, to: SimNode) => void = (from, to) => this.net.connect(from.name, to.name)
  maxEvents = MAX_EVENTS
  /** Sealed bytes of each log that are kept when nobody needs them any more. */
  keepLogBytes = KEEP_LOG_BYTES
  /** See counters.ts. */
  counters: Counters | undefined
  /** Set: devices are whole drives (whole.ts), for which this is short. */
  graces: Graces | undefined
  /** The databases, git directories and whole folders, if the seed has any. */
  units: Units | undefined
  /** Called when a device is up and holds the drive. */
  onBoot: (d: SimDevice) => void = () => {}
  onKeeperBoot: (k: SimKeeper) => void = () => {}
  /** A program is about to do something on a device. */
  readonly stepped = new Signal<[device: SimDevice]>()
  readonly settingChanged = new Signal<[name: SettingName, value: string]>()
  readonly closed = new Signal()
  /** Called after each event. */
  onEvent: () => void = () => {}
  events = 0
  counts: Record<string, number> = {}
  readonly sentBytes = new Map<SimNode, number>()
  #warpMs = 0
  readonly #lateness: () => number
  #digest = new blake.Blake3Hasher() as unknown as { update(b: Buffer | string): unknown; digestBuffer(): Buffer }
  #failure: Error | undefined
  #written: Written[] = []
  #dismissed: Dismissed[] = []
  /** Content that only a device had that was put back to a backup, or is gone. */
  /** Writes to files that had no name on their device. Another device may have renamed such a file meanwhile. */
  readonly #unnamed: Pick<Written, 'h' | 'device'>[] = []
  #lastCopy = ''
  readonly #excused = new Set<string>()
  readonly #resynced = new Set<SimDevice>()
  readonly #appended = new Set<string>()
  #choseAutoHistory = false
  readonly #removed = new Set<SimDevice>()
  /** When devices dropped chunks that nothing there needed, by the chunks' ids. */
  readonly #dropped = new Map<string, Map<SimDevice, number>>()
  readonly #goneMs = new Map<SimDevice, number>()

  constructor(seed: number) {
    this.seed = seed
    this.random = seeded(seed * 2 + 1)
    const bytes = seeded(seed ^ 0x5eed)
    this.#lateness = seeded(seed ^ 0x51)
    // Ids and nonces too.
    sodium.randombytes_buf = (out: Buffer) => { for (let i = 0; i < out.length; i++) out[i] = Math.floor(bytes() * 256) }
    const slow = this.chance(0.2)
    this.net = new SimNetwork({ seed, delayMs: slow ? [50, 800] : [1, 40], bytesPerMs: slow ? 50 : 10_000 })
    this.net.isDialed = (a, b) => this.dials(a, b) || this.dials(b, a)
    this.settingChanged.on((name, value) => { this.#choseAutoHistory ||= name === 'retention' && value === 'auto' })
  }

  /** Whether the drive has had `retention auto` at any time. */
  get hadAutoHistory(): boolean { return this.#choseAutoHistory || (this.firstSettings.retention ?? 'auto') === 'auto' }

  // --- chance and time ----------------------------------------------------

  below(n: number): number { return Math.floor(this.random() * n) }
  between(min: number, max: number): number { return min + this.below(max - min + 1) }
  chance(p: number): boolean { return this.random() < p }
  pick<T>(list: readonly T[]): T { return list[this.below(list.length)]! }

  get wallMs(): number { return EPOCH_MS + this.net.nowMs + this.#warpMs }

  /** Nobody does anything for so long. */
  warp(days: number): void { this.#warpMs += days * DAY_MS }

  /** Those of one session: none of them fires after `stop`. */
  timers(): Timers & { stop(): void } {
    let isStopped = false
    const after = (ms: number, run: () => void) => this.net.after(ms, () => { if (!isStopped) run() })
    return {
      nowMs: () => this.net.nowMs,
      after,
      every: (ms, run) => {
        const end = this.net.every(this.isSlow ? ms * (1 + Math.floor(this.#lateness() * 10)) : ms, () => {
          if (isStopped) end()
          else run()
        })
        return end
      },
      soon: (run) => { after(0, run) },
      stop: () => { isStopped = true },
    }
  }

  /** Everything up to a time; what is asynchronous comes to rest after each event. */
  async run(untilMs: number, isDone: () => boolean = () => false): Promise<boolean> {
    while (this.net.step(untilMs)) {
      await new Promise((resolve) => setImmediate(resolve))
      this.onEvent()
      if (this.#failure) throw this.#failure
      if (++this.events > this.maxEvents) this.violated(`there is no end to it: ${this.events} events`)
      if (isDone()) return true
    }
    this.net.run(untilMs)
    return isDone()
  }

  // --- devices ------------------------------------------------------------

  add(name: string, keys = this.keys): SimDevice {
    const device = new SimDevice(this, name, keys)
    this.devices.push(device)
    return device
  }

  node(name: string): SimNode { return [...this.devices, ...this.keepers].find((d) => d.name === name)! }

  get meshShape(): MeshShape | undefined { return this.isSparse ? { fullMesh: 2, rings: 1, minLinks: 1 } : undefined }

  dials(from: string, to: string): boolean {
    const spared = this.spared.get(from)
    return !spared?.size || !spared.has(this.node(to).publicKey.toString('hex'))
  }

  /** Lets a node that has just started decide whom it dials. */
  steer(node: SimNode, peers: Peers, timers: Timers): void {
    this.spared.delete(node.name)
    let before = new Set<string>()
    peers.mesh.dialing.bind({
      own: () => ({ port: 0, hosts: [] }),
      steer: ({ spared, sought }) => {
        this.spared.set(node.name, new Set(spared))
        const present = new Set(sought.filter(({ isPresent }) => isPresent).map(({ device }) => device))
        const fresh = [...this.devices, ...this.keepers].filter((other) => {
          const key = other.publicKey.toString('hex')
          return present.has(key) && !before.has(key)
        })
        before = present
        for (const other of fresh) timers.after(this.between(5, 200), () => this.onSought(node, other))
      },
    })
  }

  get hasChain(): boolean { return this.order !== 'causal' }

  get honest(): SimDevice[] { return this.devices.filter((d) => !this.liars.has(d) && !this.gone.has(d)) }

  /**
   * A link has come up between `from` and `to`. Devices take a device for one by its key: of two that have the same the one
   * that came before loses its link, and between the two there is none. True: this is such a link.
   */
  isTwin(from: SimNode, to: SimNode): boolean {
    if (from.publicKey.equals(to.publicKey)) {
      this.net.after(0, () => this.net.disconnect(from.name, to.name))
      return true
    }
    for (const [name, link] of [...from.links]) {
      if (name === to.name || !link.peer.equals(to.publicKey)) continue
      this.count('link replaced')
      link.to.links.get(from.name)?.close('replaced')
      this.net.disconnect(from.name, name)
    }
    return false
  }

  // --- what happens -------------------------------------------------------

  trace(text: string): void {
    const line = `${this.net.nowMs.toFixed(3)} ${text}`
    this.#digest.update(line)
    if (this.isVerbose) console.log(line)
  }

  count(what: string): void { this.counts[what] = (this.counts[what] ?? 0) + 1 }

  /** Of all that happened so far: two runs of one seed have the same. */
  digest(): string { return this.#digest.digestBuffer().toString('hex') }

  violated(what: string): never {
    throw (this.#failure ??= new Violation(`seed ${this.seed}, ${Math.round(this.net.nowMs)} ms: ${what}`))
  }

  /** The same, from where nobody would catch it: ends the run. */
  fail(what: string): void {
    this.#failure ??= new Violation(`seed ${this.seed}, ${Math.round(this.net.nowMs)} ms: ${what}`)
  }

  /** Something failed that never should. */
  broken(d: SimNode, e: Error): void {
    this.#failure ??= new Violation(`seed ${this.seed}, ${Math.round(this.net.nowMs)} ms, ${d.name}: ${e.stack ?? e.message}`)
  }

  noticed(d: SimNode, text: string): void {
    this.trace(`${d.name} notices: ${text}`)
    if (text.includes('is starting a new log')) {
      this.count('renewed')
      if (d instanceof SimDevice) d.isRestored = false
    }
    if ([...this.liars.keys()].some((o) => text.includes(`disconnected the device ${o.name}: `))) this.count('liar caught')
    const isOfHonest = [...this.honest, ...this.keepers].some((o) => text.includes(`disconnected the device ${o.name}: `)) && !this.isLiar(d)
    if (isOfHonest) this.fail(`${d.name} takes an honest device for a liar: ${text}`)
  }

  isLiar(d: SimNode): boolean { return this.liars.has(d as SimDevice) }

  send(from: SimNode, to: SimNode, bytes: Buffer, priority: 'now' | 'bulk'): void {
    const m = decode(bytes)
    if (!this.isLiar(from)) this.#checkSent(from, m)
    if (m.type === 'records') from.links.get(to.name)!.exchangesRecords = true
    const sent = this.liars.get(from as SimDevice)?.tamper(m, bytes) ?? [bytes]
    for (const b of sent) {
      this.trace(`${from.name} -> ${to.name} ${m.type} ${b.length}`)
      this.net.send(from.name, to.name, b, priority)
    }
    this.count(m.type)
    this.sentBytes.set(from, (this.sentBytes.get(from) ?? 0) + bytes.length)
  }

  /** What leaves a device is durable there. */
  #checkSent(from: SimNode, m: Message): void {
    const check = (incarnation: Buffer, seq: number) => {
      const durable = from.disk.image?.heads.get(incarnation.toString('hex').toUpperCase()) ?? 0
      if (seq > durable) this.fail(`${from.name} says that it has entry ${seq} of a log of which ${durable} are durable`)
    }
    if (m.type === 'have') for (const log of m.logs) check(log.incarnation, log.seq)
    if (m.type === 'entries') check(m.incarnation, m.from + m.entries.length - 1)
  }

  entryMade(_d: SimDevice, e: { count: number }): void { this.count(e.count > 0 ? 'entry' : 'statement') }

  submitted(d: SimDevice, op: Op, run: () => Outcome): Outcome {
    const inos = [...('ino' in op ? [op.ino] : []), ...(op.type === 'rename' && op.over ? [op.over] : [])]
    const before = inos.flatMap((ino) => this.#contentOf(d, ino))
    const id = d.s.replica.journal.newOpId()
    const outcome = run()
    this.trace(`${d.name} ${describe(d, op, id)} ${outcome || 'ok'}`)
    this.count(outcome === '' ? op.type : `${op.type} refused`)
    if (outcome !== '') return outcome
    const after = new Set(inos.flatMap((ino) => this.#contentOf(d, ino)))
    // Of several names each may be taken away by another device, which leaves it one that is gone by then.
    const takesName = op.type === 'unlink' || (op.type === 'rename' && !op.exchange)
    const gone = takesName ? this.#contentOf(d, op.type === 'unlink' ? op.ino : op.over) : []
    for (const h of [...before.filter((h) => !after.has(h)), ...gone]) this.#dismissed.push({ h, device: d, op: id })
    if (op.type === 'content') this.#excuseCopiedGaps(d, op)
    if (op.type === 'content' && op.base === 0 && this.#resynced.size > 0) this.#excuseInheritedGaps(d, op)
    if (op.type === 'content' && !op.unnamed && !isSharedMemory(d, op.ino)) for (const c of op.chunks) this.#written.push({ h: c.h.toString('hex'), device: d, op: id, isSynced: false })
    if (op.type === 'content' && op.unnamed) for (const c of op.chunks) this.#unnamed.push({ h: c.h.toString('hex'), device: d })
    return outcome
  }

  /** A resync copies an edited file with the parts that its device never had, even if others have deleted them. It omits such lines. */
  #excuseCopiedGaps(d: SimDevice, op: Extract<Op, { type: 'content' }>): void {
    const hashes = op.chunks.map(({ h }) => h.toString('hex'))
    if (op.appends) for (const h of hashes) this.#appended.add(h)
    if (!this.#resynced.has(d)) return
    // The copy of a file with many extents takes several ops, all in one moment.
    const copy = `${d.name} ${op.ino} ${this.net.nowMs}`
    if (op.base === 0) this.#lastCopy = copy
    if (this.#lastCopy !== copy) return
    const deleted = hashes.filter((h) => !this.#appended.has(h) && this.#dismissed.some((x) => x.h === h && x.device !== d))
    if (deleted.length === 0 || deleted.length === hashes.length) return
    const there = this.#onDisks([...this.devices, ...this.keepers])
    for (const h of deleted.filter((one) => !there.has(one))) {
      this.#excused.add(h)
      this.count('excused a deleted part of a file that a resync has copied')
    }
  }

  /** A version of a whole folder includes a conflict copy that never arrived, and that its writer purged while it was set aside. */
  #excuseInheritedGaps(d: SimDevice, op: Extract<Op, { type: 'content' }>): void {
    const isOverwritten = (h: string) => this.#dismissed.some((x) => x.h === h && this.#resynced.has(x.device))
    const absent = op.chunks.filter(({ h }) => isOverwritten(h.toString('hex')) && d.s.chunks.get(d.s.chunks.findByHash(h))!.seg < 0)
    if (absent.length === 0) return
    d.s.replica.tree.rows.flush()
    const others = d.s.db.sql.prepare('SELECT 1 FROM extent e JOIN inode i ON i.ino = e.ino WHERE e.chunk = ? AND i.ino != ? AND i.nlink > 0')
    const there = this.#onDisks([...this.devices, ...this.keepers])
    for (const { h } of absent) {
      if (there.has(h.toString('hex')) || !others.get(d.s.chunks.findByHash(h), op.ino)) continue
      this.#excused.add(h.toString('hex'))
      this.count('excused a copy of a file that was unreadable already')
    }
  }

  #contentOf(d: SimDevice, ino: number): string[] {
    const { tree } = d.s.replica
    const inode = tree.get(ino)
    if (!inode?.isFile || inode.nlink === 0) return []
    return tree.rows.allExtents(inode.ino).map((e) => d.s.chunks.identity(e.chunk)!.h.toString('hex'))
  }

  /** A program waits for its writes to be durable. */
  fsync(d: SimDevice): void {
    const at = d.s
    const upTo = at.replica.journal.newOpId()
    const { lineage } = at.replica.localLog
    d.fsync().then(() => {
      if (d.live !== at) return
      this.count('fsync')
      for (const w of this.#written) if (w.device === d && w.op < upTo && lineage.includes(Math.floor(w.op / INO_HIGH))) w.isSynced = true
    }, (e: Error) => { if (d.live === at) this.broken(d, e) })
  }

  /** It has another index, whose numbers mean something else: what it wrote must be found by its content. */
  begunAnew(d: SimDevice): void {
    this.count('begun anew')
    this.#resynced.add(d)
    for (const x of [...this.#written, ...this.#dismissed]) if (x.device === d) x.op = -1
  }

  /** Nothing on a device needs a chunk any more, for good: it drops its copy. */
  dropped(d: SimDevice, id: Buffer): void {
    const at = id.toString('hex')
    this.#dropped.set(at, (this.#dropped.get(at) ?? new Map<SimDevice, number>()).set(d, this.net.nowMs))
  }

  /**
   * A device let go of a chunk, on what others have said since `sinceMs`: they have as many copies as there are to be, durably. A copy counts,
   * too, that was dropped since then: its device may have known before this one that no file needs the chunk. Then no file with a name has it
   * on any device.
   */
  letGo(d: SimDevice, id: Buffer, copies: number, sinceMs: number): void {
    const others = this.honest.filter((o) => o !== d && o.live)
    // Who has crashed since comes back with what it has.
    const h = d.s.chunks.identity(d.s.chunks.findById(id))!.h.toString('hex')
    // Nobody can know that a device has gone for good just after its confirmation.
    const justGone = [...this.#goneMs].filter(([, ms]) => ms >= sinceMs).map(([o]) => o)
    const crashed = [...this.honest, ...justGone].filter((o) => o !== d && !o.live && contentsOf(o.disk, o.disk.image).includes(h))
    const having = others.filter((o) => this.#has(o, id)).length + crashed.length
    if (having >= copies) return
    this.count('let go after others had dropped it')
    const dropped = others.filter((o) => !this.#has(o, id) && (this.#dropped.get(id.toString('hex'))?.get(o) ?? -1) >= sinceMs).length
    if (having + dropped < copies) return this.fail(`${d.name} lets go of a chunk of which ${having} others have a copy, ${dropped} have dropped theirs, and ${copies} are wanted`)
    const naming = this.honest.find((o) => o.live && this.#isNamed(o, id))
    if (naming) this.fail(`${d.name} lets go of a chunk of which ${having} others have a copy, ${copies} are wanted, and a file of ${naming.name} has it`)
  }

  /** Whether a file that has a name has the chunk. */
  #isNamed(d: SimDevice, id: Buffer): boolean {
    const { db, replica: { tree }, chunks } = d.s
    tree.rows.flush()
    return db.sql.prepare('SELECT 1 FROM extent e JOIN inode i ON i.ino = e.ino WHERE e.chunk = ? AND i.nlink > 0').get(chunks.findById(id)) !== undefined
  }

  #has(d: SimDevice, id: Buffer): boolean {
    const { chunks, store } = d.s
    const num = chunks.findById(id)
    const row = num > 0 ? chunks.get(num) : undefined
    return row !== undefined && (row.seg === 0 || (row.seg > 0 && store.at(row.seg, row.off) !== undefined))
  }

  /** Power was cut: what was not durable never was. */
  crashed(d: SimDevice): void {
    this.trace(`${d.name} has crashed`)
    this.count('crash')
  }

  /** It is up again: its log ends before the op `next`. */
  rebooted(d: SimDevice, next: number): void {
    const isLost = (x: { device: SimDevice; op: number }) => x.device === d && (this.counters !== undefined || Math.floor(x.op / INO_HIGH) === Math.floor(next / INO_HIGH)) && x.op >= next
    const lost = d.isRestored ? undefined : this.#written.find((w) => isLost(w) && w.isSynced)
    if (lost) this.fail(`${d.name} has lost a write in a crash that it had acknowledged to be durable`)
    // Of a backup, what others have comes back; what only it had does not.
    if (d.isRestored) for (const w of this.#written) if (isLost(w)) this.#excused.add(w.h)
    this.#written = this.#written.filter((w) => !isLost(w))
    if (!d.isRestored) this.#dismissed = this.#dismissed.filter((x) => !isLost(x))
  }

  /** Its disk is an older one: what nobody else has is gone. */
  lostSome(d: SimDevice): void {
    const there = this.#onDisks([...this.devices, ...this.keepers])
    for (const w of this.#written) {
      // Others may have the chunk of an undeleted file without the entry that undeleted it.
      if (!there.has(w.h) || (w.device === d && this.#unnamed.some(({ h }) => h === w.h))) this.#excused.add(w.h)
      if (w.device === d) w.op = -1
    }
    // A merge can give a name to a removed file that was written to.
    for (const { h } of this.#unnamed) if (!there.has(h)) this.#excused.add(h)
    for (const x of this.#dismissed) if (x.device === d) x.op = -1
    this.#written = this.#written.filter((w) => !this.#excused.has(w.h))
  }

  /** A device never comes back: what it alone had is lost, and nothing else. */
  goes(d: SimDevice): void {
    this.gone.add(d)
    this.#goneMs.set(d, this.net.nowMs)
    const there = this.#onDisks([...this.devices.filter((o) => !this.gone.has(o)), ...this.keepers])
    const had = this.#onDisks([d])
    for (const w of [...this.#written, ...this.#unnamed]) if (!there.has(w.h) && (w.device === d || had.has(w.h))) this.#excused.add(w.h)
  }

  /** A device has told its user that content which only set-aside devices have may be lost. */
  warned(d: SimDevice): void {
    const away = this.devices.filter((other) => d.s.replica.fencing.isAway(other.publicKey))
    const there = this.#onDisks(this.devices.filter((other) => !away.includes(other)))
    const rows = d.s.db.sql.prepare('SELECT lower(hex(h)) FROM chunk WHERE seg < 0').pluck().all() as string[]
    for (const h of rows) if (!there.has(h) && this.#written.some((w) => w.h === h && away.includes(w.device))) this.#excused.add(h)
  }

  /** A device was removed. Its content need not arrive. */
  removed(d: SimDevice): void {
    this.gone.add(d)
    this.#removed.add(d)
    this.count('removal')
  }

  #onDisks(nodes: SimNode[]): Set<string> { return new Set(nodes.flatMap(({ disk }) => [...contentsOf(disk, disk.image), ...contentsOf(disk, disk.before)])) }

  close(): void {
    for (const d of this.devices) {
      d.links.clear()
      halt(d.state)
    }
    for (const k of this.keepers) {
      k.live?.db.close()
      void k.live?.life.abort(new Error('the run is over'))
    }
    this.closed.emit()
  }

  // --- what must be true at the end ---------------------------------------

  /** Whether nobody need have the chunk: a liar has made it, or it was lost with a device, or with what a backup lacks. */
  isExcused(h: string): boolean {
    if (this.#excused.has(h) && this.#unnamed.some((w) => w.h === h)) this.count('excused a write to a removed file')
    return this.#excused.has(h) || [...this.#written, ...this.#unnamed].some((w) => w.h === h && (this.liars.has(w.device) || this.#removed.has(w.device)))
  }

  /** Every write that was acknowledged is there, unless somebody who saw it took it away. */
  checkSynced(): void {
    const [d] = this.honest
    d!.s.replica.tree.rows.flush()
    const rows = d!.s.db.sql.prepare('SELECT DISTINCT hex(c.h) AS h FROM extent e JOIN inode i ON i.ino = e.ino JOIN chunk c ON c.num = e.chunk WHERE i.nlink > 0').all() as { h: string }[]
    const there = new Set(rows.map((r) => r.h.toLowerCase()))
    const dismissed = new Set(this.#dismissed.map((x) => x.h))
    for (const w of this.#written) {
      if (!w.isSynced || this.liars.has(w.device) || this.gone.has(w.device) || there.has(w.h) || dismissed.has(w.h)) continue
      this.violated(`a write of ${w.device.name} (op ${w.op % INO_HIGH}, content ${w.h.slice(0, 8)}) was durable, nobody who saw it took it away, and it is gone`)
    }
  }

  get syncedWrites(): number { return this.#written.filter((w) => w.isSynced).length }
}

/** SQLite rebuilds its shared memory, so dfs may discard it in a conflict. */
function isSharedMemory(d: SimDevice, ino: number): boolean {
  const { tree } = d.s.replica
  const inode = d.world.units && tree.get(ino)
  return inode !== undefined && tree.rows.namesOf(inode).some(({ key, name }) => tree.openName(key, name).toString().endsWith('-shm'))
}

/** Hashes of the content that is on a disk, as one of its indexes has it. */
function contentsOf(disk: SimDisk, image: Image | undefined): string[] {
  if (!image) return []
  const db = new Sqlite(image.bytes)
  try {
    const rows = db.prepare('SELECT lower(hex(h)) AS h, seg, off FROM chunk WHERE seg >= 0').all() as { h: string; seg: number; off: number }[]
    return rows.filter(({ seg, off }) => seg === 0 || disk.chunks.get(`${seg}:${off}`)?.isDurable).map(({ h }) => h)
  } finally {
    db.close()
  }
}

function describe(d: SimDevice, op: Op, id: number): string {
  const at = (ino: number) => d.globalId(ino)
  const more = op.type === 'rename' ? ` ${at(op.parent)}/${op.name.toString()} to ${at(op.newParent)}/${op.newName.toString()}${op.over ? ` over ${at(op.over)}` : ''}${op.exchange ? ' exchange' : ''}`
    : op.type === 'content' ? ` base ${at(op.base)} ${op.pieces.map((p) => `${p.off}+${p.len}`).join(' ')} cut ${op.cut} of ${op.chunks.map((c) => c.h.toString('hex').slice(0, 8)).join(' ')}`
      : op.type === 'aside' ? ` ${op.isBack ? 'welcomes' : 'ends'} ${op.device.toString('hex', 0, 2)} ${op.logs.map((l) => `${l.id.toString('hex', 0, 4)}:${l.seq}`).join(' ')}`
      : 'parent' in op ? ` ${at(op.parent)}/${op.name.toString()}` : ''
  return `${at(id)} ${op.type}${'ino' in op ? ` ${at(op.ino)}` : ''}${more}`
}
