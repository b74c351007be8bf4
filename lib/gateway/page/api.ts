/** Requests to the server that served the page. */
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

export const OFFLINE = 'Cannot reach dfs. Check that the daemon is running and that you are connected.'

export class ApiError extends Error {
  readonly code: string
  readonly status: number
  constructor(status: number, code: string, message: string) {
    super(message)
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
  let answer: Response
  try {
    answer = await fetch(url, {
      method,
      signal,
      // Chromium would shorten a range to the size of the version that it has cached.
      cache: 'no-store',
      headers: { ...(isJson && { 'content-type': 'application/json' }), accept: 'application/json', ...headers },
      ...(body !== undefined && { body: isJson ? JSON.stringify(body) : body }),
    })
  } catch {
    throw new ApiError(0, 'OFFLINE', OFFLINE)
  }
  if (answer.ok) return answer
  if (answer.status === 401) window.dispatchEvent(new Event(UNAUTHORIZED))
  const said = (await answer.json().catch(() => ({}))) as { code?: string; message?: string }
  throw new ApiError(answer.status, said.code ?? 'FAILED', said.message ?? `the server answered ${answer.status}`)
}

export function hasStatus(error: unknown, status: number): boolean {
  return error instanceof ApiError && error.status === status
}

/** Whether the request may succeed once the daemon or the network is back. */
export function isPassing(error: unknown): boolean {
  return [0, 502, 503, 504].some((status) => hasStatus(error, status))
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
    const { value, done } = await reader.read()
    if (done) break
    const parts = (rest + value).split('\n')
    rest = parts.pop()!
    yield* parts
  }
  if (rest) yield rest
}
