/**
 * The network's thread: sockets, Noise, framing, discovery. Everything that the
 * main thread, which owns the mount and the index, must not be slowed by.
 *
 * Owns: transports, dialer, switchboard, all connections, and the numbers by
 * which the main thread knows those in use.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import sodium from 'sodium-native'
import { MAX_CONNECTIONS, MESSAGE_COST_BYTES } from '../../limits.js'
import { BoundedMap } from '../../util/bounded-map.js'
import { giveWay } from '../../util/give-way.js'
import { serveThread } from '../../util/thread.js'
import { AddressBook } from './address-book.js'
import { bestRoutes, formatAddress, isLocal, mayDial, networkState, ownAddresses, parseAddress, uplinkState, type Address } from './address.js'
import { Conn, type ConnOrigin, type ConnOwner, type EncryptedStream } from './conn.js'
import type { Dht } from './dht.js'
import { Dialer, type Entry } from './dialer.js'
import { FileRanges } from './file-ranges.js'
import type { FrameGuard } from './frame-guard.js'
import { HttpRelay } from './http-relay.js'
import { Lender } from './shared-messages.js'
import type { Circle, DhtTuning, NetStatus, Steering, Via } from './link.js'
import { Mdns } from './mdns.js'
import { DOOR_HOST, MeetingDoors } from './meeting-doors.js'
import { MemberStreams } from './member-streams.js'
import { DamagedFrame, type Incoming, type LaneIndex } from './packet.js'
import { Outbox, type FromWorker, type NetSetup, type ToWorker } from './worker-messages.js'
import { Switchboard } from './switchboard.js'
import { Tcp } from './tcp.js'
import { Allowance } from './token-bucket.js'
import type { UdxStream } from './udx-stream.js'
import { isBug, traceOf } from '../../faults/causes.js'
import { watchdog } from '../../faults/watchdog.js'

/** What the DHT needs takes longer to load than all the rest: only where it is used. */
type DhtModule = typeof import('./dht.js')

const TICK_MS = 1000
/** A tick that comes later than this: the thread, or the machine, was asleep. */
const LATE_MS = 3000
/** For another process with our key to read our greeting. */
const TWIN_MS = 1000
/** For membership records to leave before the DHT restarts under a new topic. */
const RECORDS_MS = 1000
/** A device that turns this one away does so again within this time. */
const ENDING_MS = 60_000
/** For byes to leave. */
const GOODBYE_MS = 200
/** The main thread hears of what was sent in lumps of so much while more is to be sent: it is woken by each word. */
const SENT_LUMP_BYTES = 256 * 1024

const watchMainThread = watchdog()

class Network implements ConnOwner {
  readonly member: { driveId: Buffer; proofKey: Buffer }
  readonly publicKey: Buffer
  readonly files = new FileRanges()
  readonly lender: Lender | undefined
  readonly limits: NetSetup['limits']

  readonly #setup: NetSetup
  readonly #dhtModule: DhtModule | undefined
  readonly #out: Outbox<FromWorker>
  readonly #tcp: Tcp
  readonly #meetings = new MeetingDoors()
  readonly #dialer: Dialer
  readonly #board: Switchboard
  readonly #book: AddressBook
  readonly #members: MemberStreams | undefined
  #dht: Dht | undefined
  #circle: Circle | undefined
  #spared: ReadonlySet<string> = new Set()
  /** The last item of Steering.sought for each device, as JSON. */
  #sought = new Map<string, string>()
  /** Restarts of the DHT, one at a time. */
  #dhtRestart = Promise.resolve()
  /** The DHT's node has to be replaced. */
  #isDhtStale = false
  #hasMoved = false
  /** Some routers give each packet another address. */
  readonly #outsideMoves = new Allowance(6, 1 / 1800)
  #uplink = uplinkState()
  #tuning: DhtTuning
  /** The devices through which the unreachable ones have been tried. */
  readonly #relaysSeen = new BoundedMap<string, true>(MAX_CONNECTIONS)
  readonly #endings = new BoundedMap<string, { reason: string; atMs: number }>(MAX_CONNECTIONS)
  #mdns: Mdns | undefined
  readonly #instance = Buffer.alloc(16)
  readonly #device: { publicKey: Buffer; secretKey: Buffer }

  /** Links, by the main thread's number. */
  readonly #links = new Map<number, Conn>()
  readonly #numbers = new Map<Conn, number>()
  #nextLink = 1
  /** Connections that came of a dialled address. */
  readonly #dialled = new Map<Conn, Entry>()
  /** The main thread is asked for its part of a greeting. */
  readonly #hellos = new Map<number, (bytes: Uint8Array) => void>()
  #nextHello = 1
  /** Bytes that the main thread has not heard of. */
  readonly #sent = new Map<Conn, number>()
  #isTellingSent = false
  readonly #refused: Record<string, number> = {}
  #network = networkState()
  #tickedMs = performance.now()
  #clockMs = Date.now()
  #timer: NodeJS.Timeout | undefined
  #stopping: Promise<void> | undefined

  constructor(setup: NetSetup, dht: DhtModule | undefined, post: (list: FromWorker[], transfer: Uint8Array[]) => void) {
    this.#setup = setup
    this.limits = setup.limits
    this.#circle = setup.circle
    this.#tuning = setup.tuning
    this.#dhtModule = dht
    this.lender = setup.lent && new Lender(setup.lent)
    if (setup.members) this.#members = new MemberStreams((peer) => this.#board.linkTo(peer))
    this.#out = new Outbox(post)
    this.#device = { publicKey: Buffer.from(setup.device.publicKey), secretKey: Buffer.from(setup.device.secretKey) }
    this.publicKey = this.#device.publicKey
    this.member = { driveId: Buffer.from(setup.driveId), proofKey: Buffer.from(setup.proofKey) }
    sodium.randombytes_buf(this.#instance)
    this.#board = new Switchboard(this.publicKey, {
      onLink: (conn) => this.#linkOpened(conn),
      onLinkClosed: (conn, reason) => this.#linkClosed(conn, reason),
      onPeerChange: (peer) => this.#peerChanged(peer),
    }, setup.meeting !== undefined)
    this.#dialer = new Dialer({
      dial: (entry) => this.#dial(entry),
      isNeedless: (peer) => this.#isNeedless(peer),
    })
    this.#book = new AddressBook({
      publicKey: this.publicKey,
      own: () => this.#own(),
      onAddress: (address, peer) => this.#learn(address, peer),
    })
    this.#tcp = new Tcp({
      device: this.#device,
      member: this.member,
      http: setup.httpSocket === undefined ? undefined : new HttpRelay(setup.httpSocket),
      meetings: this.#meetings,
      isBehindDoor: setup.meeting?.side === 'host',
      onStream: (stream, guard, origin, context) => this.#connect(stream, guard, { transport: 'tcp', ...origin }, context as Entry | undefined),
      onRefused: (reason) => this.#refuse(reason),
    })
  }

  async start(): Promise<void> {
    const { port, host, peers, kept, tcp, mdns, meeting } = this.#setup
    const addresses = peers.map(parseAddress)
    if (tcp) await this.#tcp.listen(port, meeting?.side === 'host' ? DOOR_HOST : host)
    this.#timer = setInterval(() => {
      watchMainThread()
      this.#tick()
    }, TICK_MS)
    if (this.#dhtModule) this.#startDht(this.#dhtModule)
    if (tcp && mdns) {
      this.#mdns = new Mdns({
        proofKey: this.member.proofKey,
        port: meeting?.side === 'host' ? meeting.sharedPort : this.#tcp.port,
        host,
        onFound: (address) => this.#dialer.add(address, 'lan'),
      })
      this.#mdns.start()
    }
    for (const { peer, path } of this.#setup.members ?? []) this.#members!.listen(peer, path)
    for (const address of tcp ? addresses : []) this.#dialer.add(address, 'given')
    for (const { device, addresses } of tcp ? kept : []) for (const address of addresses) this.#dialer.add(parseAddress(address), 'kept', device)
    this.#out.push({ type: 'ready', port: this.#tcp.port })
  }

  obey(message: ToWorker): void {
    switch (message.type) {
      case 'send':
        return this.#links.get(message.link)?.send(message.lane, message.bytes)
      case 'file':
        return this.#links.get(message.link)?.sendFile(message.head, message.path, message.offset, message.length)
      case 'taken':
        return this.#links.get(message.link)?.taken(message.lane, message.costBytes)
      case 'listen':
        return this.#members?.listen(message.peer, message.path)
      case 'accept': {
        const conn = this.#links.get(message.link)
        return conn && this.#members?.accept(conn, message.stream, message.path)
      }
      case 'close': {
        const conn = this.#links.get(message.link)
        return conn && this.#board.closePeer(conn, message.reason)
      }
      case 'hello':
        this.#hellos.get(message.id)?.(message.bytes)
        this.#hellos.delete(message.id)
        return
      case 'peer':
        return this.#setup.tcp ? this.#dialer.add(parseAddress(message.address), 'given') : undefined
      case 'doors':
        this.#meetings.doors = message.doors
        return
      case 'circle':
        return this.#setCircle(message.circle)
      case 'tune':
        this.#tuning = message.tuning
        return
      case 'steer':
        return this.#steer(message.steering)
      case 'status':
        return this.#out.push({ type: 'status', id: message.id, status: this.#status() })
      case 'stop':
        void this.stop()
    }
  }

  // --- connections ---

  async #dial(entry: Entry): Promise<void> {
    await this.#tcp.dial(entry.address, entry)
  }

  #connect(stream: EncryptedStream, guard: FrameGuard, origin: ConnOrigin, entry?: Entry): void {
    if (this.#stopping) return stream.destroy()
    const conn = new Conn(stream, guard, origin, this)
    if (entry) {
      this.#dialled.set(conn, entry)
      this.#dialer.begun(entry)
    }
    this.#board.add(conn)
  }

  async greet(conn: Conn) {
    const hello = await new Promise<Uint8Array>((resolve) => {
      const id = this.#nextHello++
      this.#hellos.set(id, resolve)
      this.#out.push({ type: 'hello', id })
    })
    return {
      instance: this.#instance,
      ended: this.#board.endedWith(conn.peer),
      ...(this.#isStranger(conn.peer) ? { port: 0, hosts: [] } : this.#own()),
      hello,
    }
  }

  #isStranger(peer: Buffer): boolean {
    return this.#setup.meeting !== undefined || this.#circle?.devices.includes(peer.toString('hex')) === false
  }

  #setCircle(circle: Circle | undefined): void {
    const [before, now] = [this.#circle, circle].map((one) => one && Buffer.from(one.topic).toString('hex'))
    this.#circle = circle
    this.#dialer.relink()
    for (const conn of this.#numbers.keys()) if (this.#isStranger(conn.peer)) this.#book.unlinked(conn)
    if (before === now) return this.#wantMembers()
    this.#dhtRestart = this.#dhtRestart.then(async () => {
      if (!this.#dhtModule) return
      await sleep(RECORDS_MS, undefined, { ref: false })
      await this.#dht?.close()
      if (!this.#stopping) this.#startDht(this.#dhtModule)
    })
  }

  /** dht-rpc never forgets that it had a public address, and keeps its idea of the NAT for half an hour. A new node finds out again. */
  #renewDht(): void {
    if (!this.#dhtModule || this.#isDhtStale) return
    this.#isDhtStale = true
    this.#dhtRestart = this.#dhtRestart.then(async () => {
      // A link across the internet that still works shows that nothing has changed for it.
      const links = [...this.#numbers.keys()].filter((conn) => conn.origin.transport === 'udx' && !isLocal(conn.remote.host))
      const isAlive = (await Promise.all(links.map((conn) => conn.probe()))).includes(true)
      if (!isAlive) await this.#dht?.close(true)
      this.#isDhtStale = false
      if (isAlive) this.#dht?.retry()
      else if (!this.#stopping) this.#startDht(this.#dhtModule!)
    })
  }

  #movedOutside(): void {
    if (!this.#outsideMoves.take()) return
    this.#dialer.retry()
    this.#renewDht()
  }

  /** Whether there is no reason to dial a device. */
  #isNeedless(peer: string): boolean { return this.#spared.has(peer) || this.#board.hasTcp(peer) }

  #steer({ spared, sought }: Steering): void {
    const before = { spared: this.#spared, sought: this.#sought }
    this.#spared = new Set(spared)
    this.#sought = new Map(sought.map((one) => [one.device, JSON.stringify(one)]))
    for (const name of spared) if (!before.spared.has(name)) this.#peerChanged(Buffer.from(name, 'hex'))
    for (const name of before.spared) if (!this.#spared.has(name)) this.#peerChanged(Buffer.from(name, 'hex'))
    for (const { device, isPresent, addresses } of sought) {
      if (before.sought.get(device) === this.#sought.get(device)) continue
      const key = Buffer.from(device, 'hex')
      for (const address of addresses) this.#learn(address, key)
      if (!isPresent) continue
      this.#dialer.hurry(device)
      if (!this.#isStranger(key) && !this.#isNeedless(device)) this.#dht?.hurry(key)
    }
  }

  #wantMembers(): void {
    for (const name of this.#circle?.devices ?? []) if (name !== this.publicKey.toString('hex')) this.#dht?.want(Buffer.from(name, 'hex'), !this.#isNeedless(name))
  }

  #own(): { port: number; hosts: string[] } {
    return { port: this.#tcp.port, hosts: this.#setup.tcp ? ownAddresses(this.#setup.host) : [] }
  }

  onReady(conn: Conn): void {
    if (conn.peer.equals(this.publicKey)) return this.#metOwnKey(conn)
    const entry = this.#dialled.get(conn)
    if (entry) this.#dialer.connected(entry, conn.peer.toString('hex'))
    this.#board.ready(conn)
    if (conn.state !== 'closed') this.#learnAddresses(conn)
  }

  /** The other end is this process, or a store that was copied runs elsewhere. */
  #metOwnKey(conn: Conn): void {
    if (conn.greeting!.instance.equals(this.#instance)) return conn.close('connected to itself', false)
    // Both see the same two runs: one of them gives way.
    const givesWay = Buffer.compare(this.#instance, conn.greeting!.instance) < 0
    if (givesWay) this.#out.push({ type: 'twin' })
    // Tried again, under its new key. The other one is to see the greeting, too.
    setTimeout(() => conn.close('it has the key of this device'), givesWay ? 0 : TWIN_MS)
  }

  onUse(conn: Conn): void { this.#board.use(conn) }
  onLost(conn: Conn, linkId: Buffer): void { this.#board.lost(conn, linkId) }
  onAddresses(conn: Conn, packet: Buffer): void { if (!this.#isStranger(conn.peer)) this.#book.heard(conn, packet) }

  onMessage(conn: Conn, lane: LaneIndex, { bytes, place }: Incoming): void {
    const link = this.#numbers.get(conn)
    if (link === undefined || this.#members?.take(conn, bytes, place !== undefined)) {
      if (place) this.lender!.drop(place)
      conn.taken(lane, bytes.length + MESSAGE_COST_BYTES)
    } else if (place) this.#out.push({ type: 'lent', link, lane, place })
    else this.#out.push({ type: 'message', link, lane, bytes }, bytes)
  }

  onSent(conn: Conn, bytes: number): void {
    const sent = (this.#sent.get(conn) ?? 0) + bytes
    this.#sent.set(conn, sent)
    // What is told late here is followed by more.
    if (this.#isTellingSent || (sent < SENT_LUMP_BYTES && conn.hasQueued && !conn.limit.isUploadLimited)) return
    this.#isTellingSent = true
    setImmediate(() => this.#tellSent())
  }

  onFileError(conn: Conn, head: Uint8Array, error: Error, bytes: number): void {
    const link = this.#numbers.get(conn)
    if (link !== undefined) this.#out.push({ type: 'unsent', link, head: Uint8Array.from(head), message: error.message, bytes })
  }

  onRtt(conn: Conn): void {
    const link = this.#numbers.get(conn)
    if (link !== undefined) this.#out.push({ type: 'rtt', link, rttMs: conn.rttMs, ...this.#place(conn) })
  }

  /** Invalid data counts only on a link, because anybody can open a connection. */
  onException(conn: Conn, error: Error): void {
    const cause = error instanceof DamagedFrame || !isBug(error) ? 'link' : 'bug'
    if (cause === 'bug' || this.#numbers.has(conn)) this.#out.push({ type: 'fault', fault: { cause, ...traceOf(error) } })
  }

  onClosed(conn: Conn, reason: string): void {
    const entry = this.#dialled.get(conn)
    this.#dialled.delete(conn)
    this.#sent.delete(conn)
    if (!conn.greeting) this.#refuse(reason)
    this.#board.closed(conn, reason)
    if (entry) this.#dialer.ended(entry, reason, performance.now() - conn.openedMs)
  }

  #place(conn: Conn): { via: Via; address: string } {
    const { stream, origin: { transport }, remote } = conn
    const via = transport === 'tcp' ? (isLocal(remote.host) ? 'lan' : 'tcp') : this.#dht?.isRelayed(stream as UdxStream) ? 'relayed' : 'holepunched'
    return { via, address: formatAddress(remote) }
  }

  #linkOpened(conn: Conn): void {
    const link = this.#nextLink++
    this.#links.set(link, conn)
    this.#numbers.set(conn, link)
    this.#out.push({ type: 'link', link, peer: Uint8Array.from(conn.peer), hello: Uint8Array.from(conn.greeting!.hello), handshakeHash: Uint8Array.from(conn.stream.handshakeHash!), reachedAt: this.#placesOf(conn).map(formatAddress), rttMs: conn.rttMs, ...this.#place(conn) })
    const name = conn.peer.toString('hex')
    this.#endings.delete(name)
    if (this.#isStranger(conn.peer)) return
    this.#book.linked(conn)
    if (!this.#relaysSeen.has(name)) this.#dht?.failures.relayFound()
    this.#relaysSeen.set(name, true)
  }

  #linkClosed(conn: Conn, reason: string): void {
    const link = this.#numbers.get(conn)!
    this.#endings.set(conn.peer.toString('hex'), { reason, atMs: performance.now() })
    // A device that is turned away at once, again and again, is no new relay.
    if (performance.now() - conn.openedMs > LATE_MS) this.#relaysSeen.delete(conn.peer.toString('hex'))
    this.#book.unlinked(conn)
    this.#members?.closed(conn)
    this.#numbers.delete(conn)
    this.#links.delete(link)
    this.#out.push({ type: 'closed', link, reason })
  }

  #peerChanged(peer: Buffer): void {
    const name = peer.toString('hex')
    const isNeedless = this.#isNeedless(name)
    if (!this.#isStranger(peer)) this.#dht?.want(peer, !isNeedless)
    if (!isNeedless) this.#dialer.peerChanged(name)
  }

  #learnAddresses(conn: Conn): void {
    for (const address of this.#placesOf(conn)) this.#learn(address, conn.peer)
  }

  #learn(address: Address, peer: Buffer): void {
    if (this.#setup.tcp && !this.#isStranger(peer)) this.#dialer.add(address, 'peer', peer.toString('hex'))
  }

  /** Where the device may be reached over TCP: where it was, then what it tells, then where it is seen from here. */
  #placesOf(conn: Conn): Address[] {
    const { port, hosts } = conn.greeting!
    const { host: seen } = conn.origin
    const dialled = this.#dialled.get(conn)?.address
    const told = port === 0 ? [] : [...new Set([...hosts, seen])].filter((host) => mayDial(host, seen)).map((host) => ({ host, port }))
    return dialled ? [dialled, ...told.filter(({ host }) => host !== dialled.host || port !== dialled.port)] : told
  }

  // --- the clock, and the network coming and going ---

  #tick(): void {
    const nowMs = performance.now()
    const clockMs = Date.now()
    const elapsedMs = nowMs - this.#tickedMs
    // The monotonic clock stands still while the machine sleeps, the other does not.
    const sleptMs = Math.max(0, clockMs - this.#clockMs - elapsedMs)
    const lateMs = Math.max(0, elapsedMs - 2 * TICK_MS)
    this.#tickedMs = nowMs
    this.#clockMs = clockMs
    for (const conn of this.#board.conns) conn.tick(nowMs, lateMs)
    this.files.tidy()
    const network = networkState()
    if (network === this.#network && sleptMs < LATE_MS && lateMs < LATE_MS) return
    const isNew = network !== this.#network
    this.#network = network
    for (const conn of this.#board.conns) if (conn.state === 'ready' || conn.state === 'active') void conn.probe()
    this.#dialer.retry()
    const uplink = uplinkState()
    this.#hasMoved ||= uplink !== this.#uplink
    if (uplink !== this.#uplink || sleptMs >= LATE_MS) this.#renewDht()
    else if (!isNew) this.#dht?.retry()
    this.#uplink = uplink
    if (!isNew) return
    this.#mdns?.restart()
    this.#book.renew()
  }

  #startDht({ Dht }: DhtModule): void {
    const { topic, bootstrap, host, meeting, servesDht } = this.#setup
    const known = this.#dht?.known ?? []
    this.#dht = new Dht({
      device: this.#device,
      topic: Buffer.from(topic),
      bootstrap,
      host,
      meeting,
      circle: () => this.#circle,
      proofKey: this.member.proofKey,
      isSpared: (peer) => this.#spared.has(peer),
      tuning: () => this.#tuning,
      isServer: servesDht,
      hasMoved: this.#hasMoved,
      onMoved: () => this.#movedOutside(),
      relays: () => [...this.#numbers.keys()].filter((conn) => this.#place(conn).via !== 'relayed' && !this.#isStranger(conn.peer)).map((conn) => conn.peer),
      onStream: (stream, guard, origin) => this.#connect(stream, guard, { transport: 'udx', ...origin }),
      onRefused: (reason) => this.#refuse(reason),
    })
    for (const name of known) this.#peerChanged(Buffer.from(name, 'hex'))
    this.#wantMembers()
  }

  #tellSent(): void {
    this.#isTellingSent = false
    for (const [conn, bytes] of this.#sent) {
      const link = this.#numbers.get(conn)
      if (link !== undefined) this.#out.push({ type: 'sent', link, bytes })
    }
    this.#sent.clear()
  }

  #refuse(reason: string): void {
    const known = reason in this.#refused || Object.keys(this.#refused).length < 64 ? reason : 'other reasons'
    this.#refused[known] = (this.#refused[known] ?? 0) + 1
  }

  #status(): NetStatus {
    return {
      port: this.#tcp.port,
      addresses: (this.#setup.tcp ? ownAddresses(this.#setup.host) : []).map((host) => formatAddress({ host, port: this.#tcp.port })),
      dht: { isOn: this.#dht !== undefined, ...(this.#dht?.status() ?? { isOnline: false, isServer: false, nodes: 0, port: 0 }) },
      dhtFailures: this.#dht?.failures.all ?? {},
      endings: Object.fromEntries([...this.#endings].filter(([, { atMs }]) => performance.now() - atMs < ENDING_MS).map(([name, { reason }]) => [name, reason])),
      routes: bestRoutes(),
      mdns: { isOn: this.#mdns?.isOn ?? false },
      halfOpen: this.#tcp.halfOpen + this.#board.halfOpen,
      dials: this.#dialer.status(),
      refused: { ...this.#refused },
    }
  }

  /** Says goodbye, and lets go of all. May be called twice. */
  stop(): Promise<void> { return (this.#stopping ??= this.#stop()) }

  async #stop(): Promise<void> {
    clearInterval(this.#timer)
    this.#dialer.close()
    this.#mdns?.close()
    await this.#members?.close()
    const conns = [...this.#board.conns]
    for (const conn of conns) conn.close('closed')
    this.#tcp.close()
    if (conns.length > 0) await new Promise((resolve) => setTimeout(resolve, GOODBYE_MS))
    await this.#dht?.close()
    this.files.tidy(0)
    this.#out.push({ type: 'stopped' })
  }
}

giveWay()
serveThread<NetSetup, ToWorker[]>(async (setup, post) => {
  const network = new Network(setup, setup.dht ? await import('./dht.js') : undefined, post)
  network.start().catch((error: Error) => post([{ type: 'failed', message: error.message } satisfies FromWorker]))
  return {
    take(list) { for (const message of list) network.obey(message) },
    end: () => network.stop(),
  }
})
