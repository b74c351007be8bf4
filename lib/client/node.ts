/**
 * Connects to a remote node. Its HTTP server upgrades the connection to the control protocol (lib/gateway/control.ts).
 */
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { fail, type DfsError } from '../errors.js'
import { greeting, type Connection } from './connection.js'
import { unreachable } from './unreachable.js'

const ANSWER_TIMEOUT_MS = 10_000
const MAX_REFUSAL_BYTES = 64 * 1024

export interface NodeAddress {
  /** `http://HOST:PORT` or `https://HOST:PORT`, with a path if a proxy has one. */
  url: string
  /** A secret from `dfs token create`. The node refuses a client without one. */
  token?: string
  /**
   * The SHA-256 fingerprint of the node's certificate. If set, only that certificate is accepted, regardless of its
   * issuer.
   */
  fingerprint?: string
  /** The local address to connect from. By default the system chooses. */
  localAddress?: string
}

export function isNodeUrl(text: string): boolean {
  return /^https?:\/\//i.test(text)
}

/**
 * Throws USAGE if `text` is not a node's URL. It must not contain a token, which would end up in logs and histories.
 */
export function parseNodeUrl(text: string): URL {
  let url: URL
  try {
    if (!isNodeUrl(text)) throw new TypeError('another protocol')
    url = new URL(text)
  } catch {
    throw fail(
      'USAGE',
      `expected the URL of a remote device, such as https://nas.local:4000, not '${text.replace(/\/\/[^/]*@/, '//')}'`,
    )
  }
  if (url.username || url.password || url.search || url.hash)
    throw fail(
      'USAGE',
      'the URL of a remote device cannot contain a user name, password or query; put the token in DFS_TOKEN',
    )
  return url
}

/** Throws USAGE, DAEMON_UNREACHABLE, or EACCES if the node refuses. */
export async function connectNode({ url: text, token, fingerprint, localAddress }: NodeAddress): Promise<Connection> {
  const url = parseNodeUrl(text)
  if (token !== undefined && !/^[\x21-\x7e]+$/.test(token))
    throw fail('USAGE', 'invalid token: it must be a single word, exactly as dfs token create printed it')
  // Imported lazily, because every command loads this file at startup.
  const { request } = await (url.protocol === 'https:' ? import('node:https') : import('node:http'))
  const headers = {
    connection: 'Upgrade',
    upgrade: 'dfs',
    ...(token !== undefined && { authorization: `Bearer ${token}` }),
  }
  const local = localAddress === undefined ? {} : { localAddress }
  const pinned =
    fingerprint === undefined
      ? undefined
      : await (await import('./pinned.js')).connectPinned(url, fingerprint, { ...local, timeout: ANSWER_TIMEOUT_MS })
  const way = pinned ? { createConnection: () => pinned } : { agent: false, ...local }
  const socket = await new Promise<Socket>((resolve, reject) => {
    const sent = request(new URL(`${url.pathname.replace(/\/+$/, '')}/control`, url), {
      ...way,
      headers,
      timeout: ANSWER_TIMEOUT_MS,
    })
    sent.on('upgrade', (_: IncomingMessage, upgraded: Socket, head: Buffer) => {
      upgraded.setTimeout(0)
      upgraded.setKeepAlive(true, 60_000)
      if (head.length > 0) upgraded.unshift(head)
      resolve(upgraded)
    })
    sent.on('response', (answer) => void refusal(answer, url).then(reject, reject))
    sent.on('timeout', () => sent.destroy(new Error(`no response within ${ANSWER_TIMEOUT_MS / 1000} s`)))
    sent.on('error', (error: NodeJS.ErrnoException) => reject(unreachable(url, error)))
    sent.end()
  })
  return { socket, ...(await greeting(socket, url.origin)), node: url.origin }
}

async function refusal(answer: IncomingMessage, { origin }: URL): Promise<DfsError> {
  let text = ''
  for await (const part of answer.setEncoding('utf8')) if ((text += part).length > MAX_REFUSAL_BYTES) break
  let message: unknown
  try {
    message = (JSON.parse(text) as { message?: unknown } | null)?.message
  } catch {
    /* not JSON, so another kind of server has answered */
  }
  if (typeof message !== 'string' || answer.statusCode === 404)
    return fail(
      'DAEMON_UNREACHABLE',
      `the server at ${origin} (status ${answer.statusCode}) is not a compatible dfs device; check the address`,
    )
  return fail([401, 403, 421].includes(answer.statusCode!) ? 'EACCES' : 'DAEMON_UNREACHABLE', `${origin}: ${message}`)
}
