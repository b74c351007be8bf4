/**
 * A connection to one member of an etcd cluster, by @grpc/grpc-js. That package and @grpc/proto-loader are optional,
 * and loaded only for drives whose order a quorum decides.
 */
import { isIP } from 'node:net'
import type { ConnectionOptions } from 'node:tls'
import type { ChannelCredentials, Client, Metadata, ServiceError } from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import { fail } from '../../errors.js'
import type { EtcdAddress } from './address.js'
import { ETCD_API } from './etcd-api.js'
import { decodeText, isMisread, NOT_UTF8 } from '../../util/text.js'
import { readLocalFile } from '../../util/own-mounts.js'

/** gRPC's status codes. */
export const CANCELLED = 1,
  INVALID_ARGUMENT = 3,
  DEADLINE_EXCEEDED = 4,
  RESOURCE_EXHAUSTED = 8,
  UNAVAILABLE = 14

/** Messages from etcd's api/v3rpc/rpctypes/error.go. etcd's own client also matches on them. */
const AUTH_IS_OFF = 'authentication is not enabled'
const NEEDS_NEW_TOKEN = /invalid auth token|user name is empty|revision of auth store is old/

const CHANNEL_OPTIONS = {
  // A page is limited by its number of calls instead.
  'grpc.max_receive_message_length': -1,
  'grpc-node.flow_control_window': 4 << 20,
  // Give each client its own connection, which is closed with the client.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1000,
  'grpc.enable_retries': 0,
  'grpc.enable_channelz': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
}

export class GrpcError extends Error {
  /** `details` is a human-readable message. */
  constructor(
    readonly code: number,
    readonly details: string,
  ) {
    super(details)
  }
}

export function isTimeout(error: unknown): boolean {
  return error instanceof GrpcError && error.code === DEADLINE_EXCEEDED
}

/** Whether the member could not be reached, or cannot serve the request for now. */
export function isUnavailable(error: unknown): boolean {
  return isTimeout(error) || (error instanceof GrpcError && error.code === UNAVAILABLE)
}

/** The TLS files and credentials for connecting to a member. */
export type EtcdAccess = Omit<EtcdAddress, 'endpoints' | 'prefix'>

type Method = MethodDefinition<object, object>
type Loaded = Awaited<ReturnType<typeof load>>

async function load() {
  const packages = Promise.all([import('@grpc/grpc-js'), import('@grpc/proto-loader')])
  const [grpc, { fromJSON }] = await packages.catch((e: unknown) => {
    throw fail(
      'USAGE',
      'connecting to an etcd cluster requires the package @grpc/grpc-js; install dfs with its optional dependencies',
      e,
    )
  })
  const all = fromJSON(ETCD_API as Parameters<typeof fromJSON>[0], { longs: String, defaults: true, arrays: true })
  const methodOf = (name: string) => {
    const [service, method] = name.split('/')
    return (all[`etcdserverpb.${service}`] as Record<string, Method>)[method]
  }
  return { grpc, methodOf }
}

let loading: Promise<Loaded> | undefined

export class EtcdClient {
  readonly #loaded: Loaded
  readonly #client: Client
  readonly #access: EtcdAccess
  /** Functions that cancel the pending calls and destroy the sockets. Closing the channel would wait for them. */
  readonly #open = new Set<() => void>()
  /** Resolves with undefined if the cluster has authentication turned off. */
  #token: Promise<string | undefined> | undefined
  #isClosed = false

  private constructor(loaded: Loaded, target: string, access: EtcdAccess) {
    const { Client, credentials } = loaded.grpc
    const [ca, key, cert] = [access.cacert, access.key, access.cert].map((path) => (path ? readLocalFile(path) : null))
    const security = ca || cert ? credentials.createSsl(ca, key, cert) : credentials.createInsecure()
    this.#ownSockets(security)
    this.#loaded = loaded
    this.#access = access
    this.#client = new Client(target.startsWith('unix:/') ? target : `dns:${target}`, security, CHANNEL_OPTIONS)
  }

  /** `target` is HOST:PORT or unix:/PATH. Connects on the first request. Throws USAGE without the optional packages. */
  static async at(target: string, access: EtcdAccess = {}): Promise<EtcdClient> {
    return new EtcdClient(await (loading ??= load()), target, access)
  }

  /** Makes a unary call, such as 'KV/Txn'. Rejects with a GrpcError. */
  async ask<T>(method: string, request: object, answerMs: number): Promise<T> {
    if (this.#access.user === undefined) return this.#call(method, request, answerMs)
    const token = this.#authenticated(answerMs)
    try {
      return await this.#call(method, request, answerMs, await token)
    } catch (e) {
      // A new token is needed after a few minutes, when the users change, and when authentication is turned on.
      if (!(e instanceof GrpcError) || !NEEDS_NEW_TOKEN.test(e.details)) throw e
      if (this.#token === token) this.#token = undefined
      return this.#call(method, request, answerMs, await this.#authenticated(answerMs))
    }
  }

  /** Passes on the member's messages until the stream ends, and then rejects with a GrpcError. Call `ask` first. */
  async listen<T>(name: string, request: object, onMessage: (message: T) => void): Promise<never> {
    const metadata = this.#metadata(await this.#token)
    // Makes the member end the stream when it has no leader.
    metadata.set('hasleader', 'true')
    const { path, requestSerialize, responseDeserialize } = this.#methodOf(name)
    const stream = this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata)
    const cancel = () => stream.cancel()
    this.#open.add(cancel)
    return new Promise<never>((_, reject) => {
      stream.on('data', onMessage).on('error', (e: ServiceError) => reject(errorOf(e)))
      stream.on('end', () => reject(new GrpcError(UNAVAILABLE, 'the etcd member closed the stream')))
      stream.write(request)
    }).finally(() => this.#open.delete(cancel))
  }

  /** Rejects all pending calls. May be called twice. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const end of [...this.#open]) end()
    this.#client.close()
  }

  /**
   * grpc-js leaves a socket open if its channel is closed while it connects, or while the member is unresponsive. This
   * private method is the only place where it exposes its sockets (docs/internals/architecture.md, "Private interfaces").
   */
  #ownSockets(security: ChannelCredentials): void {
    const create = security._createSecureConnector.bind(security)
    security._createSecureConnector = (...given) => {
      const connector = create(...given)
      // grpc-js also sends an IP address as the TLS server name, which Node refuses. The certificate is checked against `host`.
      const { connectionOptions: tls } = connector as { connectionOptions?: ConnectionOptions }
      if (tls && isIP(tls.servername ?? '')) delete tls.servername
      const connect = connector.connect.bind(connector)
      connector.connect = (socket) => {
        const end = () => {
          socket.destroy()
        }
        socket.once('close', () => this.#open.delete(end))
        if (this.#isClosed) end()
        else this.#open.add(end)
        return connect(socket)
      }
      return connector
    }
  }

  #authenticated(answerMs: number): Promise<string | undefined> {
    return (this.#token ??= (async () => {
      const user = { name: this.#access.user, password: decodeText(readLocalFile(this.#access.password!)).trimEnd() }
      if (isMisread(user.password)) throw fail('USAGE', `the etcd password in ${this.#access.password} ${NOT_UTF8}`)
      return (await this.#call<{ token: string }>('Auth/Authenticate', user, answerMs)).token
    })().catch((e: unknown) => {
      if (e instanceof GrpcError && e.details.includes(AUTH_IS_OFF)) return undefined
      this.#token = undefined
      throw e
    }))
  }

  #call<T>(name: string, request: object, answerMs: number, token?: string): Promise<T> {
    return new Promise((resolve, reject) => {
      const { path, requestSerialize, responseDeserialize } = this.#methodOf(name)
      const call = this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        this.#metadata(token),
        { deadline: Date.now() + answerMs },
        (e, answer) => {
          this.#open.delete(cancel)
          if (e) reject(errorOf(e, answerMs))
          else resolve(answer as T)
        },
      )
      const cancel = () => call.cancel()
      this.#open.add(cancel)
    })
  }

  #methodOf(name: string): Method {
    if (this.#isClosed) throw new GrpcError(CANCELLED, 'the connection was closed')
    return this.#loaded.methodOf(name)
  }

  #metadata(token: string | undefined): Metadata {
    const metadata = new this.#loaded.grpc.Metadata()
    if (token !== undefined) metadata.set('token', token)
    return metadata
  }
}

function errorOf({ code, details }: ServiceError, answerMs = 0): GrpcError {
  // The member gets the deadline, too, and may be the first to notice it.
  const isLate = Number(code) === DEADLINE_EXCEEDED || details.includes('context deadline exceeded')
  if (isLate) return new GrpcError(DEADLINE_EXCEEDED, `no response within ${Number((answerMs / 1000).toFixed(2))} s`)
  return new GrpcError(
    code,
    details.replace(/^No connection established\. Last error: (Error: )?|\.? Resolution note: $/g, ''),
  )
}
