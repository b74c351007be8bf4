/**
 * Serves clients that speak the frame protocol of lib/client/protocol.ts. Each has its own connection, from the control
 * socket or through the HTTP server.
 *
 * Invariants:
 * - A connection that sends anything but frames is dropped, without affecting the others.
 * - Memory for all connections together is bounded by one frame per connection, plus BUDGET_BYTES, plus one answer per
 *   call.
 */
import type { Socket } from 'node:net'
import { fail } from '../errors.js'
import type { Reply } from '../calls/results.js'
import { Session, type ServiceApi } from './calls.js'
import {
  encodeFrame,
  FrameReader,
  MAX_CALLS,
  MAX_HEADER_BYTES,
  MAX_PAYLOAD_BYTES,
  packError,
  PROTOCOL_VERSION,
  type Frame,
  type Hello,
} from '../client/protocol.js'
import { CALLS_VERSION } from '../client/other-version.js'
import { releasePayload } from './payloads.js'

/** Reading from the sockets pauses when the payloads of all running calls together exceed this. */
const BUDGET_BYTES = 32 * 1024 * 1024
/** Reading a client's calls pauses when its unread answers exceed this. */
const MAX_UNREAD_BYTES = 1024 * 1024
/** Progress is only displayed to people, so this is often enough. */
const PROGRESS_INTERVAL_MS = 100
/** Half of a header's limit leaves room for the id and for escapes. */
const MAX_INLINE_VALUE_BYTES = MAX_HEADER_BYTES / 2

/** Receives errors that are not a DfsError, that is, bugs in dfs. */
export type OnFault = (call: string, error: unknown) => void

export class Connections {
  readonly #onFault: OnFault
  readonly #all = new Set<Connection>()
  #heldBytes = 0
  #quiescing: Promise<void> | undefined

  constructor(onFault: OnFault) {
    this.#onFault = onFault
  }

  get count(): number {
    return this.#all.size
  }

  /** Sends the greeting, and serves `service` until the connection ends. */
  accept(socket: Socket, service: ServiceApi): void {
    if (this.#quiescing) return void socket.destroy()
    const connection = new Connection(socket, service, this.#onFault, {
      hold: (bytes) => (this.#heldBytes += bytes) > BUDGET_BYTES,
      release: (bytes) => {
        this.#heldBytes -= bytes
        if (this.#heldBytes <= BUDGET_BYTES) for (const c of this.#all) c.resumeIfRoom()
      },
      isFull: () => this.#heldBytes > BUDGET_BYTES,
    })
    this.#all.add(connection)
    void connection.closed.then(() => this.#all.delete(connection))
  }

  /**
   * Call when the drive is replaced by one that may lack the last few seconds of changes. Disconnects every client that
   * has running calls or open files, since it must not continue as if nothing had happened.
   */
  reset(): void {
    for (const connection of this.#all) connection.reset()
  }

  /**
   * Rejects new calls with the message that the daemon is stopping, waits for running calls, and closes the clients'
   * files. The connections stay open, because clients take their end as the sign that the store is free.
   */
  quiesce(): Promise<void> {
    return (this.#quiescing ??= Promise.all([...this.#all].map((c) => c.quiesce())).then(() => {}))
  }

  /** Quiesces, then ends the connections. May be called twice. */
  async close(): Promise<void> {
    await this.quiesce()
    await Promise.all([...this.#all].map((c) => c.end()))
  }
}

interface Budget {
  hold(bytes: number): boolean
  release(bytes: number): void
  isFull(): boolean
}

class Connection {
  readonly closed: Promise<void>
  #socket: Socket
  #onFault: OnFault
  #budget: Budget
  #session: Session
  #reader = new FrameReader()
  #calls = new Map<number, AbortController>()
  #running = new Set<Promise<void>>()
  #isStopping = false

  constructor(socket: Socket, service: ServiceApi, onFault: OnFault, budget: Budget) {
    this.#socket = socket
    this.#onFault = onFault
    this.#budget = budget
    this.#session = new Session(service)
    socket.on('data', (bytes: Buffer) => this.#receive(bytes))
    socket.on('drain', () => this.resumeIfRoom())
    socket.on('error', () => socket.destroy())
    this.closed = new Promise((resolve) => {
      socket.on('close', () => {
        for (const controller of this.#calls.values()) controller.abort()
        // Files are closed after the calls that use them.
        void Promise.allSettled(this.#running)
          .then(() => this.#session.close())
          .then(resolve)
      })
    })
    this.#send({ hello: PROTOCOL_VERSION, pid: process.pid, calls: CALLS_VERSION } satisfies Hello)
  }

  /** Does not wait for calls that hang on the old drive: they fail when it is closed. */
  reset(): void {
    if (this.#session.hasState) this.#socket.destroy()
  }

  async quiesce(): Promise<void> {
    this.#isStopping = true
    for (const controller of this.#calls.values()) controller.abort()
    await Promise.allSettled(this.#running)
    await this.#session.close()
  }

  /** Ends the connection after the answers already written have reached the client. */
  async end(): Promise<void> {
    this.#socket.end()
    // A client that does not read must not hold up the end of the daemon.
    const timer = setTimeout(() => this.#socket.destroy(), 1000)
    await this.closed
    clearTimeout(timer)
  }

  resumeIfRoom(): void {
    if (this.#socket.isPaused() && !this.#isFull()) this.#socket.resume()
  }

  #isFull(): boolean {
    return this.#calls.size >= MAX_CALLS || this.#socket.writableLength > MAX_UNREAD_BYTES || this.#budget.isFull()
  }

  #receive(bytes: Buffer): void {
    try {
      for (const frame of this.#reader.push(bytes)) this.#take(frame)
    } catch {
      // The client does not speak our protocol, so it would not understand an error message.
      this.#socket.destroy()
    }
    if (this.#isFull()) this.#socket.pause()
  }

  #take({ header, payload }: Frame): void {
    if (this.#socket.destroyed) return
    if (typeof header.cancel === 'number') {
      this.#calls.get(header.cancel)?.abort()
      return
    }
    const { id, call, args } = header
    if (
      !Number.isSafeInteger(id) ||
      typeof call !== 'string' ||
      typeof args !== 'object' ||
      args === null ||
      this.#calls.has(id as number)
    ) {
      this.#socket.destroy()
      return
    }
    if (this.#isStopping)
      return this.#send(packError(id as number, fail('DAEMON_UNREACHABLE', 'the daemon is stopping; try again')))
    const running = this.#run(id as number, call, args as Record<string, unknown>, payload)
    this.#running.add(running)
    void running.finally(() => this.#running.delete(running))
  }

  async #run(id: number, call: string, args: Record<string, unknown>, payload: Buffer): Promise<void> {
    const controller = new AbortController()
    this.#calls.set(id, controller)
    this.#budget.hold(payload.length)
    let reportedMs = 0
    try {
      const result = await this.#session.call(call, {
        args,
        payload,
        signal: controller.signal,
        onProgress: (progress) => {
          const nowMs = performance.now()
          if (nowMs - reportedMs < PROGRESS_INTERVAL_MS) return
          reportedMs = nowMs
          this.#send({ id, progress })
        },
        onNotice: (notice) => {
          if (args.notices === true) this.#send({ id, notice })
        },
      })
      await this.#answer(id, result)
    } catch (error) {
      const answer = packError(id, error)
      if ('code' in answer && answer.code === 'DAEMON_FAILED') this.#onFault(call, error)
      this.#send(answer)
    } finally {
      this.#calls.delete(id)
      this.#budget.release(payload.length)
      this.resumeIfRoom()
    }
  }

  async #answer(id: number, { value, payload }: Reply): Promise<void> {
    if (payload) return this.#send({ id, value }, payload)
    const text = Buffer.from(JSON.stringify(value ?? null))
    if (text.length <= MAX_INLINE_VALUE_BYTES) return this.#send({ id, value: value ?? null })
    let offset = 0
    for (; text.length - offset > MAX_PAYLOAD_BYTES; offset += MAX_PAYLOAD_BYTES) {
      this.#send({ id, more: true }, text.subarray(offset, offset + MAX_PAYLOAD_BYTES))
      if (this.#socket.writableNeedDrain) await this.#drained()
    }
    this.#send({ id, json: true }, text.subarray(offset))
  }

  #drained(): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        this.#socket.off('drain', done).off('close', done)
        resolve()
      }
      this.#socket.on('drain', done).on('close', done)
      if (this.#socket.destroyed) done()
    })
  }

  #send(header: object, payload?: Buffer): void {
    if (!this.#socket.writable) return
    this.#socket.cork()
    for (const part of encodeFrame(header, payload))
      this.#socket.write(part, part === payload ? (error) => error ?? releasePayload(part) : undefined)
    this.#socket.uncork()
  }
}
