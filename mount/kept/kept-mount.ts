/**
 * One mount that can outlive its daemon: its shared memory, its place in the keeper, and its session's part in both.
 *
 * The session reads requests into the shared memory. So a successor finds the request during which the daemon has died,
 * at no cost to all the others.
 */
import { closeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { MountRequest } from '../../lib/client/mounting.js'
import type { Drive } from '../../lib/drive.js'
import { fail } from '../../lib/errors.js'
import type { KernelNotifier } from '../kernel/notify.js'
import { In, Op, getU64 } from '../kernel/protocol.js'
import { REQUEST_AREA, type Session } from '../kernel/session.js'
import { HeldInodes } from '../lookup-counts.js'
import { native, type NativeSession } from '../native/index.js'
import type { AtRisk, KeptFiles, KeptSide } from './kept-files.js'
import type { KeptConnection, MountKeeper } from './mount-keeper.js'
import { NameLog } from './name-log.js'
import { PageMarks } from './page-marks.js'
import { isWriteback, namesChangedBy, opcodeOf, opensFile } from './requests.js'
import { SharedMemory } from './shared-memory.js'

/** A name stays in the log for this long after its invalidation, which is repeated meanwhile. */
const NAMES_MS = 3000
/** A longer log is cleared even if changes keep coming. */
const MAX_LOG_BYTES = 1 << 20
/** Before a restart, requests get this long to finish. */
const FINISH_MS = 5000
const POLL_MS = 5
/** The request area is followed by the offset at which its requests begin. */
const OFFSET_BYTES = 4
/** Apart from a writeback, no request that matters to a successor is longer. */
const MAX_UNANSWERED_BYTES = 1024

interface Served {
  session: Session
  connection: NativeSession
  notifier: KernelNotifier
}

export class KeptMount {
  readonly requestArea: ArrayBuffer
  /** Present if an earlier session has left the mount. */
  readonly former: KeptConnection | undefined
  readonly #keeper: MountKeeper
  readonly #memory: SharedMemory
  readonly #names: NameLog
  readonly #files: KeptFiles[] = []
  /** The request that the earlier session had read last, unless it has certainly dealt with it. */
  readonly #unanswered: Buffer | undefined
  /** That request is a complete writeback. */
  readonly #hasWriteback: boolean
  /** The requests that change names, and are answered later. */
  readonly #changing = new Set<number>()
  #kept: KeptConnection | undefined
  #served: Served | undefined
  /** The connection's first descriptor. The session reads from a clone. */
  #fuse: number | undefined
  #init: Buffer | undefined
  #clearing: NodeJS.Timeout | undefined
  #loggedMs = 0

  /** Throws MOUNT_FAILED. */
  constructor(keeper: MountKeeper, former?: KeptConnection) {
    this.#keeper = keeper
    this.#kept = this.former = former
    this.#memory = new SharedMemory(former && native().duplicate(former.fds.memory))
    this.#names = new NameLog(this.#memory.region('names'))
    const area = this.#memory.region('request')
    this.requestArea = area.memory ?? area.replace(REQUEST_AREA + OFFSET_BYTES)
    const bytes = Buffer.from(this.requestArea)
    const offset = bytes.readUInt32LE(REQUEST_AREA)
    const whole = bytes.readUInt32LE(offset)
    // The kernel counts these pages as clean now, so this may be their only copy.
    this.#hasWriteback =
      whole > 0 && isWriteback(bytes.subarray(offset)) && new PageMarks(this.requestArea, offset).isComplete(whole)
    const length = this.#hasWriteback ? whole : Math.min(whole, MAX_UNANSWERED_BYTES)
    if (length > 0) this.#unanswered = Buffer.from(this.requestArea.slice(offset, offset + length))
    for (const at of this.#unanswered ? namesChangedBy(this.#unanswered) : []) this.#names.add(at)
  }

  get generation(): number {
    return this.#memory.generation
  }

  /** Whether the connection would outlive this process. */
  get isKept(): boolean {
    return this.#kept !== undefined
  }

  /** Whether the kernel knows anything in a local folder. */
  get hasLocalNodes(): boolean {
    const inodes = this.#memory.region('local inodes')
    return inodes.memory !== undefined && new HeldInodes(inodes).size > 0
  }

  /** Whether the drive is in the state that the kernel knows. */
  mayContinueOn(drive: Drive): boolean {
    const sides = this.hasLocalNodes ? [drive, drive.local.opened?.local] : [drive]
    return sides.every((side) => side?.order.interim?.isUnbroken)
  }

  side(name: 'shared' | 'local'): KeptSide {
    return {
      inodes: this.#memory.region(`${name} inodes`),
      handles: this.#memory.region(`${name} handles`),
      views: this.#memory.region(`${name} views`),
      wasOpening: this.#unanswered !== undefined && opensFile(this.#unanswered),
      add: (files) => void this.#files.push(files),
    }
  }

  // --- starting ---------------------------------------------------------------

  /** Returns a descriptor of the former connection. Throws MOUNT_FAILED if that has ended. */
  async takeOver(): Promise<number> {
    const former = this.former!
    const fd = (await this.#keeper.serve(former)) ? this.#keeper.fuseOf(former) : undefined
    if (fd === undefined) throw fail('MOUNT_FAILED', `the mount on ${former.note.request.dir} has ended meanwhile`)
    return fd
  }

  /** Takes ownership of `fuse`, and returns the descriptor for the session. */
  connect(fuse: number): number {
    // The kernel fails the requests that were read from a clone when that is closed. Otherwise they would hang.
    const clone = native().cloneFuse(fuse)
    if (clone < 0 && !this.former) return fuse
    this.#fuse = fuse
    if (clone < 0) throw fail('MOUNT_FAILED', 'cannot open /dev/fuse')
    return clone
  }

  /** For notifications: a thread that is stuck in one must not keep the session's clone open. */
  get notifyFd(): number | undefined {
    return this.#fuse
  }

  /** Call it before the first request. Returns the function that handles the requests of one turn. */
  attach(served: Served): (length: number) => void {
    const { session, connection, notifier } = (this.#served = served)
    const area = Buffer.from(this.requestArea, connection.offset)
    const words = new Uint32Array(this.requestArea, connection.offset)
    Buffer.from(this.requestArea).writeUInt32LE(connection.offset, REQUEST_AREA)
    const outdated = this.#names.all()
    notifier.onName = (at) => this.#log(at)
    for (const at of outdated) {
      const slash = at.indexOf('/')
      // It only expires, because it may be right, and be in use as a working directory.
      notifier.invalEntry(Number(at.slice(0, slash)), Buffer.from(at.slice(slash + 1), 'latin1'), () => false)
    }
    // The replies are not sent: the kernel has had the first, and no longer waits for the second.
    if (this.former) session.handle(Buffer.from(this.former.note.init, 'base64').copy(area))
    if (this.#unanswered && (this.#hasWriteback || opcodeOf(this.#unanswered) === Op.RELEASE))
      session.handle(this.#unanswered.copy(area))
    words[In.LEN] = 0
    const marks = new PageMarks(this.requestArea, connection.offset)
    marks.renew(REQUEST_AREA - connection.offset)
    return (first) => {
      for (let length = first; length !== 0;) {
        if (length > 0 && words[In.OPCODE] === Op.INIT) this.#init = Buffer.from(area.subarray(0, length))
        for (const files of this.#files) files.beforeRequest()
        const { waiting } = session
        const reply = session.handle(length)
        if (session.waiting > waiting) this.#deferred(area.subarray(0, length), getU64(words, In.UNIQUE))
        marks.renew(length)
        length = connection.next(reply)
      }
      words[In.LEN] = 0
    }
  }

  /** Hands a new mount to the keeper, once it has answered INIT. `below` is the covered folder. */
  async keep(request: MountRequest, device: string, below: number | undefined): Promise<void> {
    if (this.former || this.#fuse === undefined || !this.#init || !device) return
    const note = { request, device, init: this.#init.toString('base64') }
    const kept = await this.#keeper.add(note, { fuse: this.#fuse, memory: this.#memory.fd, below })
    if (this.#served) this.#kept = kept
    else if (kept) this.#keeper.drop(kept)
  }

  // --- names ------------------------------------------------------------------

  #deferred(request: Buffer, unique: number): void {
    const names = namesChangedBy(request)
    if (names.length > 0) this.#changing.add(unique)
    for (const at of names) this.#log(at)
  }

  #log(at: string): void {
    this.#names.add(at)
    this.#loggedMs = performance.now()
    this.#clearLater()
  }

  #clearLater(): void {
    if (this.#served) this.#clearing ??= setTimeout(() => void this.#clear(), NAMES_MS).unref()
  }

  async #clear(): Promise<void> {
    await this.#served?.notifier.drained()
    this.#clearing = undefined
    if (!this.#served) return
    const { session, notifier } = this.#served
    for (const unique of this.#changing) if (!session.isWaiting(unique)) this.#changing.delete(unique)
    const isDue = performance.now() - this.#loggedMs >= NAMES_MS || this.#names.bytes > MAX_LOG_BYTES
    if (isDue && this.#changing.size === 0 && !notifier.isBusy) this.#names.clear()
    else this.#clearLater()
  }

  // --- ending -----------------------------------------------------------------

  atRisk(): AtRisk[] {
    return this.#files.flatMap((files) => files.atRisk())
  }

  /** Stops reading requests, and waits for those that are in progress. Returns false if some are still unanswered. */
  async pause(): Promise<boolean> {
    const endMs = performance.now() + FINISH_MS
    while (this.#served) {
      const { session, connection, notifier } = this.#served
      const isDone = connection.pause(true) && session.waiting === 0
      if ((isDone && !notifier.isBusy) || performance.now() > endMs) return isDone
      await sleep(POLL_MS)
      if (!isDone || !notifier.isBusy) continue
      // The notification waits for a program, whose request has not been read.
      this.resume()
      await sleep(POLL_MS)
    }
    return true
  }

  resume(): void {
    this.#served?.connection.pause(false)
  }

  /** Call it when the session has stopped. The connection then waits for the next one. */
  leave(): void {
    if (this.#kept) this.#keeper.leave(this.#kept)
    this.#kept = undefined
    this.#stop()
  }

  /** Ends the connection, unless `leave` was called. May be called twice. */
  close(): void {
    if (this.#kept) this.#keeper.drop(this.#kept)
    this.#kept = undefined
    this.#stop()
    this.#memory.close()
  }

  /** The memory stays open: until the drive is closed, its changes still have to be recorded. */
  #stop(): void {
    this.#served = undefined
    clearTimeout(this.#clearing)
    if (this.#fuse !== undefined) closeSync(this.#fuse)
    this.#fuse = undefined
  }
}
