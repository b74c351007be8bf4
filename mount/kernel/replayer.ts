/** Runs replayed calls on the thread of mount/native/replay.c, which is started with the first call. */
import { Socket } from 'node:net'
import { fail } from '../../lib/errors.js'
import { within } from '../../lib/util/wait.js'
import { EEXIST, EISDIR, ENOENT, ENOTDIR, errnoText } from '../errno.js'
import { CALL_KINDS } from '../events/replay.js'
import type { ReplayCall, Replayer, ReplayOutcome, Route, WatchScan } from '../events/replay.js'
import { native } from '../native/index.js'
import { Attempt, ECANCELED, type ReplayRequests } from './replay-requests.js'
import { sleepWatch } from './sleep.js'
import { scanWatches } from './watch-scan.js'

/** A call takes longer only if it waits for a lock of another program, which keeps the mount busy anyway. */
const CALL_MS = 2000
const COMMAND_BYTES = 16
const NUL = Buffer.alloc(1)
const SLASH = Buffer.from('/')
const FAILED: ReplayOutcome = { state: 'failed' }
/** The results of a call for which the kernel has used a cached name. A rename of a file onto itself succeeds. */
const BY_CACHE: ReadonlySet<number> = new Set([0, ENOENT, EEXIST, EISDIR, ENOTDIR, ECANCELED])

export interface ReplayedMount {
  readonly path: string
  /** major:minor */
  readonly device: string
  readonly allowOther: boolean
}

export class KernelReplayer implements Replayer {
  readonly #mount: ReplayedMount
  readonly #requests: ReplayRequests
  readonly #report: (error: unknown) => void
  /** Resolves to undefined if the thread could not be started. */
  #thread: Promise<Thread | undefined> | undefined
  #running: Promise<unknown> | undefined
  readonly #pauses = new Set<Promise<unknown>>()
  #isClosed = false

  constructor(mount: ReplayedMount, requests: ReplayRequests, report: (error: unknown) => void) {
    this.#mount = mount
    this.#requests = requests
    this.#report = report
  }

  get pid(): number | undefined {
    return this.#requests.pid
  }

  async replay(call: ReplayCall, onGiven: (node: number) => void): Promise<ReplayOutcome> {
    if (this.#isClosed) return FAILED
    const thread = await (this.#thread ??= this.#start())
    for (let wait; thread && (wait = this.#obstacle());) await wait
    if (!thread || this.#isClosed) return FAILED
    const attempt = new Attempt(call, onGiven)
    this.#requests.begin(attempt)
    const errno = await (this.#running = thread.ask(this.#command(call)))
    this.#running = undefined
    this.#requests.end()
    const contested = this.#requests.contested.splice(0)
    if (errno === 0 && attempt.isComplete) return { state: 'done' }
    const entry = attempt.unasked
    if (!entry || errno === undefined || !BY_CACHE.has(errno)) return FAILED
    this.#requests.contested = [...contested.slice(-1), entry]
    return { state: 'cached', entry }
  }

  scanWatches(): Promise<WatchScan> {
    return scanWatches(this.#mount.device, this.#mount.allowOther)
  }

  /** Runs `work` while no call is made, so that the thread does not keep the mount busy. */
  async paused<T>(work: () => Promise<T>): Promise<T> {
    const result = within(CALL_MS, this.#running ?? Promise.resolve()).then(work)
    const pause: Promise<unknown> = result.catch(() => {}).then(() => this.#pauses.delete(pause))
    this.#pauses.add(pause)
    return result
  }

  /** Call it when the session has ended. The thread exits after its current call. */
  close(): void {
    this.#isClosed = true
    void this.#thread?.then((thread) => thread?.close())
  }

  /** A thread that waits for a frozen daemon would prevent a suspend. */
  #obstacle(): Promise<unknown> | undefined {
    if (this.#isClosed) return undefined
    const [pause] = this.#pauses
    return pause ?? sleepWatch.whenAwake()
  }

  async #start(): Promise<Thread | undefined> {
    const unavailable = (errno: number): undefined => {
      this.#report(fail('EIO', `no inotify events for changes of other devices: ${errnoText(errno)}`))
    }
    const pair = native().socketPair()
    if (typeof pair === 'number') return unavailable(-pair)
    const thread = new Thread(pair[0], () => (this.#requests.pid = undefined))
    const pid = native().replayOn(pair[1]) || (await thread.answer())
    // The thread has its own copy by now.
    native().close(pair[1])
    if (pid === undefined || pid < 0) {
      thread.close()
      return unavailable(-(pid ?? -ECANCELED))
    }
    this.#requests.pid = pid
    return thread
  }

  /** See `struct command`. */
  #command({ kind, route, target = [] }: ReplayCall): Buffer {
    const head = Buffer.alloc(COMMAND_BYTES)
    const command = Buffer.concat([head, Buffer.from(this.#mount.path), NUL, ...textsOf(route), ...textsOf(target)])
    command.writeBigUInt64LE(BigInt(this.#requests.secret), 0)
    command.writeUInt32LE(CALL_KINDS.indexOf(kind), 8)
    command.writeUInt32LE(command.length - COMMAND_BYTES, 12)
    return command
  }
}

/** The path of the directory, and the last name. */
function textsOf(route: Route): Buffer[] {
  const names = route.map(({ name }) => name)
  const last = names.splice(-1)
  return [...names.flatMap((name) => [name, SLASH]), NUL, ...last, NUL]
}

/** The socket to the thread, which answers each command with one 32-bit number. */
class Thread {
  readonly #socket: Socket
  #received: Buffer = Buffer.alloc(0)
  #waiting: ((answer: number | undefined) => void) | undefined

  constructor(fd: number, onEnd: () => void) {
    this.#socket = new Socket({ fd, readable: true, writable: true }).unref()
    this.#socket.on('error', () => {})
    // The kernel may give the id of a thread that has exited to another program.
    this.#socket.on('end', onEnd)
    this.#socket.on('close', () => this.#waiting?.(undefined))
    this.#socket.on('data', (bytes: Buffer) => {
      this.#received = Buffer.concat([this.#received, bytes])
      if (this.#received.length < 4) return
      this.#waiting?.(this.#received.readInt32LE(0))
      this.#received = this.#received.subarray(4)
    })
  }

  ask(command: Buffer): Promise<number | undefined> {
    this.#socket.write(command)
    return this.answer()
  }

  /** Resolves to undefined if the thread has gone. */
  answer(): Promise<number | undefined> {
    return new Promise((resolve) => (this.#socket.destroyed ? resolve(undefined) : (this.#waiting = resolve)))
  }

  close(): void {
    this.#socket.destroy()
  }
}
