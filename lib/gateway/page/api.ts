/** Requests to the server that served the page. */
import { withoutFlags } from '../../util/without-flags.js'
import type { Progress } from './types.js'

/** The path below which the server is reached; empty at the root. The scripts lie in its folder `page`. */
const BASE = new URL('..', import.meta.url).pathname.replace(/\/$/, '')

/** The address of a route, such as '/session'. Addresses that come from the server are complete already. */
export function addressOf(route: string): string {
  return BASE + route
}

/** The inverse of `addressOf`. */
export function routeOf(url: string): string {
  return url.startsWith(`${BASE}/`) ? url.slice(BASE.length) : url
}

const OFFLINE = 'Cannot reach dfs. The network is down, or the server is off; `dfs web` turns it on.'
/** A read that gets no answer in this time is given up. Each further try of the same address waits twice as long. */
const TIMEOUT_MS = 20_000
const timeoutsMs = new Map<string, number>()
/** The pauses between the tries of `persistently`: an hour in all. */
export const RETRIES_MS = [0, 1000, 3000, ...Array<number>(720).fill(5000)]

export class ApiError extends Error {
  readonly code: string
  readonly status: number
  constructor(status: number, code: string, message: string) {
    super(withoutFlags(message))
    this.status = status
    this.code = code
  }
}

/** The window receives this event when the server refuses a request for lack of a login. */
export const UNAUTHORIZED = 'dfs-unauthorized'

/** Throws ApiError unless the response has a status of 2xx. A body other than a Blob is sent as JSON. */
export async function ask(
  method: string,
  url: string,
  body?: unknown,
  headers: Record<string, string> = {},
  signal: AbortSignal | null = null,
): Promise<Response> {
  const isJson = body !== undefined && !(body instanceof Blob)
  const stop = new AbortController()
  const abort = (): void => stop.abort()
  signal?.addEventListener('abort', abort)
  if (signal?.aborted) abort()
  const timeoutMs = timeoutsMs.get(url) ?? TIMEOUT_MS
  // A change may take effect even if its request is given up, so only reads have a timeout.
  const timer = ['GET', 'HEAD'].includes(method) ? setTimeout(abort, timeoutMs) : undefined
  let answer: Response
  try {
    answer = await fetch(url, {
      method,
      signal: stop.signal,
      // Chromium would shorten a range to the size of the version that it has cached.
      cache: 'no-store',
      headers: { ...(isJson && { 'content-type': 'application/json' }), accept: 'application/json', ...headers },
      ...(body !== undefined && { body: isJson ? JSON.stringify(body) : body }),
    })
    // The timeout covers the whole answer, unless that is a file or a stream.
    if (!answer.ok || isPlainJson(answer)) await answer.clone().arrayBuffer()
  } catch {
    if (!stop.signal.aborted || signal?.aborted) throw errorOf(0)
    timeoutsMs.set(url, 2 * timeoutMs)
    throw new ApiError(504, 'TIMEOUT', `dfs has not answered within ${timeoutMs / 1000} seconds.`)
  } finally {
    clearTimeout(timer)
  }
  if (answer.ok) return answer
  if (answer.headers.get('upgrade')?.startsWith('TLS'))
    throw new ApiError(0, 'MOVED', 'This page has moved to an address that starts with https.')
  throw errorOf(answer.status, await answer.text())
}

function isPlainJson({ headers }: Response): boolean {
  return !headers.has('content-disposition') && headers.get('content-type')?.startsWith('application/json') === true
}

/** The error for a response. Status 0 means that there is none. */
export function errorOf(status: number, body = ''): ApiError {
  if (status === 401) window.dispatchEvent(new Event(UNAUTHORIZED))
  try {
    const { code, message } = JSON.parse(body) as { code: string; message: string }
    return new ApiError(status, code, message)
  } catch {
    // A proxy answers in its own format.
    return [0, 502, 503].includes(status)
      ? new ApiError(status, 'OFFLINE', OFFLINE)
      : new ApiError(status, 'FAILED', `the server answered ${status}`)
  }
}

export function hasCode(error: unknown, code: string): boolean {
  return error instanceof ApiError && error.code === code
}

export function hasStatus(error: unknown, status: number): boolean {
  return error instanceof ApiError && error.status === status
}

/** Whether the request may succeed once the daemon or the network is back. */
export function isPassing(error: unknown): boolean {
  return [0, 502, 503, 504].some((status) => hasStatus(error, status))
}

/** Repeats a step that does no harm if it is done twice, until the daemon and the network are back. */
export async function persistently<T>(step: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  for (const pauseMs of RETRIES_MS) {
    try {
      return await step()
    } catch (error) {
      if (!isPassing(error) || signal?.aborted) throw error
    }
    await new Promise((resolve) => setTimeout(resolve, pauseMs))
    signal?.throwIfAborted()
  }
  return step()
}

export async function get<T>(url: string, signal?: AbortSignal): Promise<T> {
  return (await ask('GET', url, undefined, {}, signal)).json() as Promise<T>
}

export async function post<T>(route: string, body?: object): Promise<T> {
  return (await ask('POST', addressOf(route), body)).json() as Promise<T>
}

export function call<T>(name: string, args: object = {}): Promise<T> {
  return post(`/api/${name}`, args)
}

/** The address of a call that changes nothing. */
export function queryOf(name: string, args: Record<string, string> = {}): string {
  return addressOf(`/api/${name}?${new URLSearchParams(args)}`)
}

/** Runs a long call, and reports its progress. */
export async function work<T>(
  name: string,
  args: object,
  onProgress: (p: Progress) => void = () => {},
  signal?: AbortSignal,
): Promise<T> {
  const answer = await ask('POST', addressOf(`/api/${name}`), args, { accept: 'text/event-stream' }, signal)
  let event = ''
  for await (const line of lines(answer.body!)) {
    if (line.startsWith('event: ')) event = line.slice(7)
    if (!line.startsWith('data: ')) continue
    const value = JSON.parse(line.slice(6)) as Progress & { code: string; message: string }
    if (event === 'progress') onProgress(value)
    if (event === 'failed') throw new ApiError(500, value.code, value.message)
    if (event === 'done') return value as T
  }
  throw new ApiError(0, 'OFFLINE', 'The connection to dfs was closed before the task finished.')
}

export async function* lines(body: ReadableStream<Uint8Array>): AsyncGenerator<string> {
  const reader = body.pipeThrough(new TextDecoderStream() as ReadableWritablePair<string, Uint8Array>).getReader()
  let rest = ''
  for (;;) {
    const { value, done } = await reader.read().catch(() => Promise.reject(errorOf(0)))
    if (done) break
    const parts = (rest + value).split('\n')
    rest = parts.pop()!
    yield* parts
  }
  if (rest) yield rest
}
