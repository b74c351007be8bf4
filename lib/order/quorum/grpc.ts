/**
 * gRPC to one member of an etcd cluster, over node:http2. The usual client takes longer than all that dfs does for a
 * change, and this is all of gRPC that etcd needs. It sends no pings: each question has a time limit, and whoever listens
 * asks something else now and then (EtcdSequencer does so each second), or would not learn that a member has gone silent.
 *
 * @grpc/proto-loader is optional: only drives whose order an etcd cluster decides need it.
 */
import {
  connect, constants, type ClientHttp2Session, type IncomingHttpHeaders, type OutgoingHttpHeaders
} from 'node:http2'
import { connect as connectSocket, isIP, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { fail } from '../../errors.js'
import { MAX_CALL_BYTES } from '../../limits.js'
import { ETCD_API } from './etcd-api.js'
import { headerBlock, Shortcut } from './shortcut.js'

/** Keys that one answer brings. */
export const PAGE_KEYS = 512
/** A page may have as many calls as fit, and each as much as it may. */
const MAX_ANSWER_BYTES = PAGE_KEYS * (MAX_CALL_BYTES + 1024)
/** Sent ahead by a member, so that a page needs few round trips. */
const WINDOW_BYTES = 4 * 1024 * 1024
/**
 * A member speaks first, as soon as it is connected. One that starts takes connections, and says nothing until it has
 * told the others that it is there: for some seconds, if the leader dies just then.
 */
const SILENT_MS = 1000
/** Before each message: whether it is compressed, and its length. */
const PREFIX_BYTES = 5

/** gRPC's codes. */
export const CANCELLED = 1, INVALID_ARGUMENT = 3, DEADLINE_EXCEEDED = 4, RESOURCE_EXHAUSTED = 8, INTERNAL = 13
export const UNAVAILABLE = 14, UNAUTHENTICATED = 16

export class GrpcError extends Error {
  /** `details`: for people. */
  constructor(readonly code: number, readonly details: string) {
    super(details)
  }
}

/** In PEM, each absent if it is not needed. */
export interface Certificates { ca?: Buffer; cert?: Buffer; key?: Buffer }

interface Method {
  path: string
  requestSerialize(request: object): Buffer
  responseDeserialize(bytes: Buffer): object
}

/** What etcd's API says of 'KV/Txn' and so on. USAGE without the optional package. */
async function loadMethods(): Promise<Map<string, Method>> {
  const { fromJSON } = await import('@grpc/proto-loader').catch((e: unknown) => {
    throw fail(
      'USAGE',
      'to reach an etcd cluster dfs needs the package @grpc/proto-loader: install dfs with its optional dependencies', e
    )
  })
  const all = fromJSON(ETCD_API as Parameters<typeof fromJSON>[0], { longs: String, defaults: true, arrays: true })
  const services = Object.keys(ETCD_API.nested.etcdserverpb.nested)
  return new Map(services.flatMap((service) => (
    Object.entries(all[`etcdserverpb.${service}`] as unknown as Record<string, Method>).filter(([, m]) => m.path)
      .map(([name, method]): [string, Method] => [`${service}/${name}`, method])
  )))
}

let methods: Promise<Map<string, Method>> | undefined

/** A question on its way. */
interface Asked {
  onMessage: (message: object) => void
  /** Undefined: without an error. */
  onEnd: (e?: GrpcError) => void
  send(request: object, isLast: boolean): void
  end(e: GrpcError): void
}

export class GrpcClient {
  readonly #methods: Map<string, Method>
  readonly #target: string
  readonly #certificates: Certificates | undefined
  #session: ClientHttp2Session | null = null
  #socket: Socket | undefined
  readonly #shortcut = new Shortcut(() => this.#open())
  /** The headers of the last request that was offered to it. */
  #block: { name: string; token: string | undefined; bytes: Buffer } | undefined
  /** Calls of `close` so far. */
  #closes = 0

  private constructor(target: string, certificates: Certificates | undefined, known: Map<string, Method>) {
    this.#target = target
    this.#certificates = certificates
    this.#methods = known
  }

  /**
   * `target`: HOST:PORT or unix:PATH. It is connected to when something is asked, also again. With `certificates` by
   * TLS.
   */
  static async at(target: string, certificates?: Certificates): Promise<GrpcClient> {
    return new GrpcClient(target, certificates, await (methods ??= loadMethods()))
  }

  /** One message each way, 'KV/Txn' for example. Rejects with a GrpcError. `token`: of who asks. */
  ask<T>(method: string, request: object, answerMs: number, token?: string): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const asked = this.#begin(method, token)
      const late = setTimeout(
        () => asked.end(new GrpcError(DEADLINE_EXCEEDED, `no answer within ${answerMs / 1000} s`)), answerMs
      )
      let isAnswered = false
      asked.onMessage = (message) => {
        isAnswered = true
        resolve(message as T)
      }
      asked.onEnd = (e) => {
        clearTimeout(late)
        if (!isAnswered) reject(e ?? closed())
      }
      asked.send(request, true)
    })
  }

  /**
   * As `ask`, and sooner, for a request that is small, has a small answer, and does no harm if it is done twice. A member
   * that is silent is given up later than `answerMs`.
   */
  askRepeatable<T>(name: string, request: object, answerMs: number, token?: string): Promise<T> {
    const method = this.#methods.get(name)!
    if (this.#block?.name !== name || this.#block.token !== token) {
      this.#block = { name, token, bytes: headerBlock(this.#headersOf(method, token)) }
    }
    const closes = this.#closes
    const again = () => (closes === this.#closes ? this.ask<T>(name, request, answerMs, token) : Promise.reject(closed()))
    const answer = this.#shortcut.ask(this.#block.bytes, framed(method, request))
    return answer?.then((body) => (body && messageIn(method, body)) as T | undefined ?? again()) ?? again()
  }

  /** Gives what the member tells, until that ends: then it rejects, as `ask`. */
  listen<T>(method: string, request: object, onMessage: (message: T) => void, token?: string): Promise<never> {
    return new Promise((_, reject) => {
      // The member ends it when it has no leader.
      const asked = this.#begin(method, token, { hasleader: 'true' })
      asked.onMessage = (message) => onMessage(message as T)
      asked.onEnd = (e) => reject(e ?? closed())
      asked.send(request, false)
    })
  }

  /**
   * While it does not read, answers stay in the socket and do not wake this thread. node:http2 reads from the socket's
   * handle, so `pause` of the socket or of a stream would not do that.
   */
  setReading(isReading: boolean): void {
    const handle = (this.#socket as { _handle?: { readStart?(): void; readStop?(): void } } | undefined)?._handle
    if (isReading) handle?.readStart?.()
    else handle?.readStop?.()
  }

  /** All that waits is rejected. May be called twice. */
  close(): void {
    this.#session?.destroy()
    this.#session = null
    this.#closes++
    this.#shortcut.close()
  }

  get #url(): URL {
    return new URL(`${this.#certificates ? 'https' : 'http'}://${this.#socketPath ? 'localhost' : this.#target}`)
  }

  get #socketPath(): string | undefined { return /^unix:(.*)$/s.exec(this.#target)?.[1] }

  #headersOf({ path }: Method, token: string | undefined): Record<string, string> {
    const { protocol, host } = this.#url
    return {
      ':method': 'POST', ':scheme': protocol.slice(0, -1), ':authority': host, ':path': path,
      'content-type': 'application/grpc', te: 'trailers', ...(token !== undefined && { token }),
    }
  }

  #begin(name: string, token: string | undefined, headers: OutgoingHttpHeaders = {}): Asked {
    const method = this.#methods.get(name)!
    if (!this.#session || this.#session.closed || this.#session.destroyed) this.#session = this.#connect()
    const stream = this.#session.request({ ...this.#headersOf(method, token), ...headers })
    let error: GrpcError | undefined
    const asked: Asked = {
      onMessage: () => {}, onEnd: () => {},
      end: (e) => {
        error ??= e
        stream.close(constants.NGHTTP2_CANCEL)
        // The stream closes when the member could be told: never, if it does not even take the connection.
        asked.onEnd(error)
      },
      send: (request, isLast) => {
        if (isLast) stream.end(framed(method, request))
        else stream.write(framed(method, request))
      },
    }
    // Its state comes with the first headers if there is nothing else, or with the last ones.
    const state = ({ 'grpc-status': code = '0', 'grpc-message': why = '' }: IncomingHttpHeaders) => {
      if (code !== '0') error ??= new GrpcError(Number(code), textOf(String(why)))
    }
    stream.on('response', (headers) => {
      if (headers[':status'] === 200) state(headers)
      else error ??= new GrpcError(UNAVAILABLE, `HTTP status ${headers[':status']}`)
    })
    stream.on('trailers', state)
    const messages = new Messages()
    stream.on('data', (part: Buffer) => {
      try {
        messages.take(part, (message) => asked.onMessage(method.responseDeserialize(message)))
      } catch {
        asked.end(new GrpcError(INTERNAL, 'an answer that etcd does not give'))
      }
    })
    stream.on('error', (e: Error) => {
      error ??= new GrpcError(UNAVAILABLE, ((e.cause as Error | undefined) ?? e).message)
    })
    stream.on('close', () => asked.onEnd(error))
    return asked
  }

  #open(): Socket {
    const path = this.#socketPath
    if (path !== undefined) return connectSocket(path)
    const { hostname, port } = this.#url
    const host = hostname.replace(/^\[|\]$/g, '')
    if (!this.#certificates) return connectSocket(Number(port || 80), host)
    const names = { ALPNProtocols: ['h2'], ...(isIP(host) === 0 && { servername: host }) }
    return connectTls(Number(port || 443), host, { ...names, ...this.#certificates })
  }

  #connect(): ClientHttp2Session {
    const settings = { initialWindowSize: WINDOW_BYTES, enablePush: false }
    const session = connect(this.#url, { settings, createConnection: () => (this.#socket = this.#open()) })
    session.on('error', () => { /* told to all that waits */ })
    // A member that ends would wait for who listens to it.
    session.on('goaway', () => session.destroy())
    session.once('connect', () => {
      session.setLocalWindowSize(WINDOW_BYTES)
      const silent = setTimeout(() => session.destroy(new Error('it says nothing')), SILENT_MS)
      for (const event of ['remoteSettings', 'close']) session.once(event, () => clearTimeout(silent))
    })
    return session
  }
}

function framed(method: Method, request: object): Buffer {
  const message = method.requestSerialize(request)
  const bytes = Buffer.allocUnsafe(PREFIX_BYTES + message.length)
  bytes[0] = 0
  bytes.writeUInt32BE(message.length, 1)
  message.copy(bytes, PREFIX_BYTES)
  return bytes
}

/** Undefined unless `body` is one whole message. */
function messageIn(method: Method, body: Buffer): object | undefined {
  if (body.length < PREFIX_BYTES || body[0] !== 0 || body.readUInt32BE(1) !== body.length - PREFIX_BYTES) return undefined
  try {
    return method.responseDeserialize(body.subarray(PREFIX_BYTES))
  } catch {
    return undefined
  }
}

/** Joins messages that come in parts. */
class Messages {
  #parts: Buffer[] = []
  #length = 0
  /** So many bytes say more. */
  #wanted = PREFIX_BYTES

  /** Throws for what is none. */
  take(part: Buffer, onMessage: (message: Buffer) => void): void {
    this.#parts.push(part)
    this.#length += part.length
    while (this.#length >= this.#wanted) {
      const all = this.#parts.length === 1 ? this.#parts[0] : Buffer.concat(this.#parts, this.#length)
      this.#parts = [all]
      if (this.#wanted === PREFIX_BYTES) this.#wanted += all.readUInt32BE(1)
      if (this.#wanted > MAX_ANSWER_BYTES || all[0] !== 0) throw new Error('no message')
      if (this.#length < this.#wanted) break
      const message = all.subarray(PREFIX_BYTES, this.#wanted)
      this.#parts = [all.subarray(this.#wanted)]
      this.#length -= this.#wanted
      this.#wanted = PREFIX_BYTES
      onMessage(message)
    }
  }
}

function closed(): GrpcError { return new GrpcError(CANCELLED, 'the connection was closed') }

/** Some characters come as in a URL. */
function textOf(message: string): string {
  try {
    return decodeURIComponent(message)
  } catch {
    return message
  }
}
