/**
 * The API of a drive against a running daemon, for programs that hold no store;
 * and what the daemon offers beside it: mounting, and its own end.
 *
 * Owns one connection. When that ends, whatever waits fails with
 * DAEMON_UNREACHABLE, and files opened through it are closed by the daemon.
 */
import type { Socket } from 'node:net'
import type { Dirent, DriveApi, DriveStatus, FileHandle, OnProgress, Path, Progress, Watch } from '../api.js'
import type { FileBatches } from '../api/file-batches.js'
import type { AlertsReport } from '../alerts/alert.js'
import { packParams, type Call } from '../calls/call.js'
import type { Outgoing } from '../calls/fields.js'
import { FILE_BATCH_CALLS } from '../calls/file-batches.js'
import { plain, type DirectoryBatch } from '../calls/results.js'
import { CALLS, CONTROL_CALLS, DRIVE_CALLS, type CallName, type MethodsWith } from '../calls/table.js'
import { socketPath } from '../config.js'
import { type DfsError, fail } from '../errors.js'
import { knob } from '../knobs.js'
import type { LeaveOptions, MountRequest, UnmountAnswer } from './mounting.js'
import { connect, type Connection } from './connection.js'
import {
  encodeFrame, FrameReader, MAX_BATCH_ENTRIES, MAX_CALLS, MAX_VALUE_BYTES, unpackError, type Frame,
} from './protocol.js'
import { CALLS_VERSION, FIRST_WITH_RESTART, OlderDaemon } from './other-version.js'
import type { HttpAnswer, HttpRequest } from './http-request.js'
import type { MountAnswer } from './mounting.js'
import { fsOf, type DriveFs } from '../node-fs/drive-fs.js'
import { connectNode, type NodeAddress } from './node.js'
import type { DaemonSetup } from './daemon-setup.js'
import { RemoteFile } from './remote-file.js'
import { RemoteWatches } from './remote-watches.js'
import type { Digest, DigestsFiles } from '../transfer/digest.js'
import type { Renewal } from '../transfer/renew.js'
import { compareProgram } from '../util/program.js'

/** Small at first, so that `ls | head` is quick. */
const FIRST_BATCH_ENTRIES = knob('client.FIRST_BATCH_ENTRIES', 64)

interface Waiting {
  resolve(answer: { value: unknown; payload: Buffer }): void
  reject(error: Error): void
  onProgress: OnProgress | undefined
  onNotice: LeaveOptions['onNotice']
  pieces: Buffer[]
  piecesBytes: number
}

/** The methods that only forward a call. The class makes them from the call table. */
type Forwarded = Exclude<MethodsWith<Call>, MethodsWith<{ access: 'process' }> | 'opendir' | 'open' | 'openKeptFile' | 'status' | 'watch'>
export interface Client extends Pick<Required<DriveApi>, Forwarded>, FileBatches {}

/** What a client may do with a daemon of any version. These calls must never gain an argument. */
export type AnyDaemon = Pick<Client, 'pid' | 'closed' | 'close' | 'stop' | 'restart' | 'mountpoints'>

export class Client implements DriveApi, DigestsFiles {
  /** The daemon's process id. */
  readonly pid: number
  /** Resolves when the connection has ended, for whatever reason. A daemon that stops ends it last, with its store free. */
  readonly closed: Promise<void>
  /** The drive with the functions of node:fs/promises. */
  readonly fs: DriveFs = fsOf(this)
  #socket: Socket
  #reader = new FrameReader()
  #waiting = new Map<number, Waiting>()
  #queue: (() => void)[] = []
  #nextId = 1
  readonly #watches = new RemoteWatches({
    fetch: () => this.#invoke('watchEvents'),
    close: async (handle) => { if (!this.#end) await this.#invoke('close', handle) },
  })
  #end: DfsError | undefined
  readonly #calls: number
  readonly #node: string | undefined

  /**
   * Connects to the daemon of the store in `storeDir`; undefined if none runs.
   * DAEMON_UNREACHABLE if one is there but does not answer or is of an older version.
   */
  static async connect(storeDir: string): Promise<Client | undefined> {
    const connection = await connect(socketPath(storeDir))
    return connection && Client.#ofCurrent(connection)
  }

  /** As `connect`, but also reaches an older daemon, so that it can be found and stopped. */
  static async connectAny(storeDir: string): Promise<AnyDaemon | undefined> {
    const connection = await connect(socketPath(storeDir))
    return connection && new Client(connection)
  }

  /** The node of another machine, which serves the drive as far as the token allows, and nothing about its daemon. */
  static async connectNode(address: NodeAddress): Promise<Client> {
    return Client.#ofCurrent(await connectNode(address))
  }

  /** Invariant: the daemon of a Client knows all of its calls and arguments. */
  static #ofCurrent(connection: Connection): Client {
    if (connection.calls >= CALLS_VERSION) return new Client(connection)
    connection.socket.destroy()
    throw new OlderDaemon(connection.pid, connection.node)
  }

  private constructor({ socket, pid, node, calls }: Connection) {
    this.#calls = calls
    this.#socket = socket
    this.#node = node
    this.pid = pid
    socket.on('data', (bytes: Buffer) => this.#receive(bytes))
    socket.on('error', () => socket.destroy())
    this.closed = new Promise((resolve) => socket.on('close', () => {
      this.#fail(fail('DAEMON_UNREACHABLE', node === undefined ? 'the daemon exited before it responded; check daemon.log in the store' : `the connection to ${node} was closed; try again`))
      resolve()
    }))
    socket.resume()
  }

  // --- the drive ------------------------------------------------------------

  static {
    for (const name of Object.keys({ ...DRIVE_CALLS, ...FILE_BATCH_CALLS }) as CallName[]) {
      if (!CONTROL_CALLS.has(name) || name in this.prototype) continue
      const value = function (this: Client, ...params: unknown[]) { return this.#invoke(name, ...params) }
      Object.defineProperty(this.prototype, name, { value, writable: true, configurable: true })
    }
  }

  async *opendir(path: Path, options?: { after?: number }): AsyncIterable<Dirent> {
    const handle = await this.#invoke('opendir', path, options)
    const next = (limit: number) => this.#invoke<DirectoryBatch>('readdir', handle, limit)
    let pending: ReturnType<typeof next> | undefined
    try {
      pending = next(FIRST_BATCH_ENTRIES.value)
      for (;;) {
        const { batch, done }: DirectoryBatch = await pending
        // One batch ahead of the reader, no more.
        pending = done ? undefined : next(MAX_BATCH_ENTRIES)
        pending?.catch(() => {})
        for (const entry of batch) yield entry
        if (!pending) return
      }
    } finally {
      await pending?.catch(() => {})
      if (!this.#end) await this.#invoke('close', handle)
    }
  }

  async open(path: Path, flags?: string, mode?: number): Promise<FileHandle> {
    return this.#fileOf(await this.#invoke('open', path, flags, mode))
  }

  async openKeptFile(id: number): Promise<FileHandle> {
    return this.#fileOf(await this.#invoke('openKeptFile', id))
  }

  #fileOf(handle: unknown): FileHandle {
    return new RemoteFile((call, args, payload) => this.#call(call, { args: { handle, ...args }, payload }))
  }

  watch(path: Path, options?: { recursive?: boolean }): Promise<Watch> {
    return this.#watches.add(this.#invoke('watch', path, options))
  }

  async renewFiles(paths: Path[]): Promise<Renewal[] | undefined> {
    return this.#node === undefined ? this.#invoke('renewFiles', paths) : undefined
  }

  digestFiles(paths: Path[], signal: AbortSignal): Promise<Digest[]> {
    return this.#invoke('digestFiles', paths, signal)
  }

  async status(): Promise<DriveStatus> {
    const status = await this.#invoke<DriveStatus & { program?: string }>('status')
    if (this.#node === undefined) return compareProgram(status)
    // Another machine may have another version of dfs.
    const { program: _, ...rest } = status
    return rest
  }

  // --- the daemon -----------------------------------------------------------

  /** USAGE if the address cannot be had. */
  async http({ allowHosts = [], kind = 'http', ...request }: HttpRequest): Promise<HttpAnswer> {
    return this.#invoke(kind === 'http' ? 'http' : 'gateway', { ...request, allowHosts, kind })
  }

  /** `dir` absolute and without symlinks. `already`: it was mounted there before. MOUNTPOINT_BUSY if that has other options. */
  async mount(request: MountRequest): Promise<MountAnswer> {
    return this.#invoke('mount', request)
  }

  /**
   * Resolves when all is flushed, and what only this device has was given to others, if the daemon ends with this mount.
   * NOT_MOUNTED, MOUNTPOINT_BUSY (naming who holds it). `ended`: the daemon stops now, `closed` follows.
   */
  async unmount(dir: string, options: { lazy?: boolean } & LeaveOptions = {}): Promise<UnmountAnswer> {
    return this.#invoke('unmount', dir, { ...options, notices: options.onNotice !== undefined })
  }

  async mountpoints(): Promise<string[]> {
    return this.#invoke('mountpoints')
  }

  /** Makes the daemon read the settings of its alerts again. With `isTest`, it sends one. */
  alerts(options: { isTest?: boolean } = {}): Promise<AlertsReport> {
    return this.#invoke('alerts', options)
  }

  /** Resolves when `dir` is mounted no more. */
  async unmounted(dir: string): Promise<void> {
    await this.#invoke('unmounted', dir)
  }

  /** Unmounts everything, gives to others as `unmount`, and ends the daemon; `closed` resolves when the store is free. MOUNTPOINT_BUSY unless `lazy`. */
  async stop(options: { lazy?: boolean } & LeaveOptions = {}): Promise<Pick<UnmountAnswer, 'onlyHere'>> {
    return this.#invoke('stop', { ...options, notices: options.onNotice !== undefined })
  }

  setup(): Promise<DaemonSetup> {
    return this.#invoke('setup')
  }

  /** As `stop`, for a successor that starts at once: it waits for no other device, and the mount points stay write-protected. */
  async vacate(): Promise<void> {
    await this.#invoke('vacate')
  }

  /**
   * Ends the daemon, so that its supervisor or service starts the installed version under the same mounts. `closed` resolves when
   * it has ended. MOUNTPOINT_BUSY if programs would get errors, unless `force`. EOPNOTSUPP if it would not come back.
   */
  async restart(options: { force?: boolean } = {}): Promise<void> {
    if (this.#calls < FIRST_WITH_RESTART) throw new OlderDaemon(this.pid, this.#node)
    await this.#invoke('restart', options)
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#socket.destroy()
    await this.closed
  }

  // --- calls ----------------------------------------------------------------

  /** Makes a call with the parameters of its row in the call table. */
  async #invoke<T>(name: CallName, ...params: unknown[]): Promise<T> {
    const call = CALLS[name]
    return (call.result ?? plain).unpack(await this.#call(name, packParams(call, params))) as T
  }

  /** When `signal` is aborted the daemon is told to end the call, and its answer is waited for; an `onProgress` that throws ends the call at once. */
  async #call(call: CallName, { args, payload, onProgress, onNotice, signal }: Outgoing): Promise<{ value: unknown; payload: Buffer }> {
    while (this.#waiting.size >= MAX_CALLS && !this.#end) await new Promise<void>((resolve) => this.#queue.push(resolve))
    if (this.#end) throw this.#end
    if (signal?.aborted) throw fail('EINTR', 'interrupted before the operation started')
    const id = this.#nextId++
    const answer = new Promise<{ value: unknown; payload: Buffer }>((resolve, reject) => {
      const parts = encodeFrame({ id, call, args }, payload)
      this.#waiting.set(id, { resolve, reject, onProgress, onNotice, pieces: [], piecesBytes: 0 })
      this.#socket.cork()
      for (const part of parts) this.#socket.write(part)
      this.#socket.uncork()
    })
    if (!signal) return answer
    const cancel = () => this.#cancel(id)
    signal.addEventListener('abort', cancel)
    return answer.finally(() => signal.removeEventListener('abort', cancel))
  }

  #cancel(id: number): void {
    for (const part of encodeFrame({ cancel: id })) this.#socket.write(part)
  }

  #receive(bytes: Buffer): void {
    try {
      for (const frame of this.#reader.push(bytes)) this.#take(frame)
    } catch (error) {
      this.#fail(fail('DAEMON_UNREACHABLE', 'invalid response from the daemon, which may be a different version of dfs; stop it and start it again', error))
      this.#socket.destroy()
    }
  }

  #take({ header, payload }: Frame): void {
    const id = header.id as number
    const waiting = this.#waiting.get(id)
    if (!waiting) return // cancelled
    if (typeof header.notice === 'string') return waiting.onNotice?.(header.notice)
    if (header.progress) return this.#progress(id, waiting, header.progress as Progress)
    if (header.more || header.json) {
      waiting.pieces.push(payload)
      waiting.piecesBytes += payload.length
      if (waiting.piecesBytes > MAX_VALUE_BYTES) return this.#settle(id, () => waiting.reject(fail('E2BIG', 'the response from the daemon is too large')))
      if (header.more) return
      const value: unknown = JSON.parse(Buffer.concat(waiting.pieces).toString())
      return this.#settle(id, () => waiting.resolve({ value, payload: Buffer.alloc(0) }))
    }
    this.#settle(id, () => {
      const error = typeof header.code === 'string' && unpackError(header.code, String(header.message))
      if (error) waiting.reject(error)
      else waiting.resolve({ value: header.value, payload })
    })
  }

  #progress(id: number, waiting: Waiting, progress: Progress): void {
    try {
      waiting.onProgress?.(progress)
    } catch (error) {
      this.#cancel(id)
      this.#settle(id, () => waiting.reject(error as Error))
    }
  }

  #settle(id: number, settle: () => void): void {
    this.#waiting.delete(id)
    settle()
    this.#queue.shift()?.()
  }

  #fail(error: DfsError): void {
    this.#end ??= error
    const waiting = [...this.#waiting.values()]
    this.#waiting.clear()
    for (const w of waiting) w.reject(this.#end)
    for (const go of this.#queue.splice(0)) go()
  }
}
