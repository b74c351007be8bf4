/** Requests to the server that served the page. They use only the public API. */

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

export type FileType = 'file' | 'directory' | 'symlink' | 'fifo' | 'socket' | 'chardev' | 'blockdev'

/** `url` identifies the file even if its name is not valid UTF-8. */
export interface Entry {
  name: string
  type: FileType
  size: number
  mtimeMs: number
  url: string
  here?: number
  elsewhere?: number
  pinned?: 'no' | 'itself' | 'below'
}
export interface Listing {
  path: string
  entries: Entry[]
  next: number | null
}
export interface Session {
  mayWrite: boolean
  folder: string
  drive: string
  device: string
  deviceName: string
  /** All of the drive's content is on this device. */
  isAllHere: boolean
}
export interface Peer {
  device: string
  name: string
  via: string
  address: string
  rttMs: number
}
export interface Finding {
  level: 'safe' | 'busy' | 'warning' | 'danger'
  title: string
  text: string
  /** Commands are in backticks. */
  advice?: string
}
export interface Verdict extends Finding {
  others: Finding[]
}
export interface Status {
  verdict?: Verdict | undefined
  conflicts?: number
  name: string
  order?: string
  deviceName: string
  device: string
  http?: string | null
  keyKind: string
  files: number
  logicalBytes: number
  warnings?: string[]
  peers: Peer[]
  mountpoints: { dir: string }[]
  chunks: { hereBytes: number; owed: number; owedBytes: number }
  cache: { limitBytes: number | null; usedBytes: number; pins: number }
  disk: { freeBytes: number }
  scrub: {
    last: { endedMs: number; found: number; mended: number } | null
    running: { bytes: number; totalBytes: number } | null
  }
}
export interface Device {
  device: string
  name: string
  role: string
  isThisDevice: boolean
  isConnected: boolean
  lastSeenMs: number | null
  isAway: boolean
  isDiscarded?: true
  placement?: {
    heldBytes: number | null
    usedBytes: number | null
    capacityBytes: number | null
    zone: string
    lacksBytes: number | null
    isLeaving: boolean
  }
}
export interface Version {
  timeMs: number
  what: string
  path: string
  pathBase64?: string
  type: FileType
  size: number | null
  deviceName: string
  isThisDevice: boolean
}
export interface VersionLog {
  fromMs: number | null
  retentionMs: number
  events: Version[]
}
export interface Side {
  path: string
  pathBase64?: string
  type: FileType
  size: number
  mtimeMs: number
  deviceName: string
  isThisDevice: boolean
}
export interface Conflict {
  aside: Side
  plain: Side | null
}
export interface Share {
  id: string
  path: string
  createdMs: number
  expiresMs: number | null
  endedMs: number | null
  hasPassword: boolean
  address?: string
  url?: string
}
export interface Setting {
  name: string
  path?: string
  value: string | null
  default: string
  about: string
}
export interface Member {
  device: string
  name: string
  isThisDevice: boolean
}
export interface ChainView {
  height: number
  final: number
  waiting: number
  branches: { height: number; hash: string }[]
  coins: (Member & { coins: number })[]
  blocks: { height: number; hash: string; timeMs: number; miner: Member; changes: number; confirms: number }[]
}
export interface Sample {
  timeMs: number
  in: number
  out: number
  rttMs: number | null
  usedBytes: number
  freeBytes: number
}
export interface Progress {
  phase: string
  done: number
  total: number
  unit: string
}

export class ApiError extends Error {
  readonly code: string
  readonly status: number
  constructor(status: number, code: string, message: string) {
    super(message)
    this.status = status
    this.code = code
  }
}

export async function ask(
  method: string,
  url: string,
  body?: unknown,
  headers: Record<string, string> = {},
): Promise<Response> {
  const isJson = body !== undefined && !(body instanceof Blob)
  let answer: Response
  try {
    answer = await fetch(url, {
      method,
      headers: { ...(isJson && { 'content-type': 'application/json' }), accept: 'application/json', ...headers },
      ...(body !== undefined && { body: isJson ? JSON.stringify(body) : body }),
    })
  } catch {
    throw new ApiError(0, 'OFFLINE', 'Cannot reach dfs. Check that the daemon is running and that you are connected.')
  }
  if (answer.ok) return answer
  const said = (await answer.json().catch(() => ({}))) as { code?: string; message?: string }
  throw new ApiError(answer.status, said.code ?? 'FAILED', said.message ?? answer.statusText)
}

export async function get<T>(url: string): Promise<T> {
  return (await ask('GET', url)).json() as Promise<T>
}

export async function call<T>(name: string, args: object = {}): Promise<T> {
  return (await ask('POST', addressOf(`/api/${name}`), args)).json() as Promise<T>
}

/** Runs a long call, and reports its progress. */
export async function work(
  name: string,
  args: object,
  onProgress: (p: Progress) => void,
  signal?: AbortSignal,
): Promise<unknown> {
  const answer = await fetch(addressOf(`/api/${name}`), {
    method: 'POST',
    headers: { 'content-type': 'application/json', accept: 'text/event-stream' },
    body: JSON.stringify(args),
    ...(signal && { signal }),
  })
  if (!answer.ok || !answer.body)
    throw new ApiError(
      answer.status,
      'FAILED',
      ((await answer.json().catch(() => ({}))) as { message?: string }).message ?? answer.statusText,
    )
  let event = ''
  for await (const line of lines(answer.body)) {
    if (line.startsWith('event: ')) event = line.slice(7)
    if (!line.startsWith('data: ')) continue
    const value = JSON.parse(line.slice(6)) as Progress & { code: string; message: string }
    if (event === 'progress') onProgress(value)
    if (event === 'failed') throw new ApiError(500, value.code, value.message)
    if (event === 'done') return value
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

// --- paths: percent-encoded byte by byte, as in the server's URLs, because names need not be UTF-8 ---

/** '/files/a%20b' to 'a%20b'; '' is the root. */
export function placeOf(url: string): string {
  return routeOf(url)
    .replace(/^(\/s\/[^/]+)?\/files\/?/, '')
    .replace(/\/$/, '')
}

export function urlOf(place: string, base = addressOf('')): string {
  return `${base}/files/${place}`
}

let home = ''

/** The folder of the session's token; '' for the whole drive. History and settings belong to the whole drive. */
export function homePlace(): string {
  return home
}

export function setHome({ folder }: Session): void {
  home = placeOfPath({ path: folder })
}

export function below(place: string, name: string): string {
  return `${place ? `${place}/` : ''}${encodeURIComponent(name)}`
}

export function parentOf(place: string): string {
  return place.includes('/') ? place.slice(0, place.lastIndexOf('/')) : ''
}

/** Decodes a place for display. */
export function textOf(place: string): string {
  return new TextDecoder().decode(bytesOf(place))
}

export function nameOf(place: string): string {
  return textOf(place.slice(place.lastIndexOf('/') + 1))
}

/** Encodes a place as the path argument of a call. */
export function pathArg(place: string, name = 'path'): Record<string, string> {
  return { [`${name}Base64`]: btoa(`/${String.fromCharCode(...bytesOf(place))}`) }
}

export function placeOfPath({ path, pathBase64 }: { path: string; pathBase64?: string }): string {
  const bytes =
    pathBase64 === undefined
      ? new TextEncoder().encode(path)
      : Uint8Array.from(atob(pathBase64), (c) => c.charCodeAt(0))
  return [...bytes]
    .map((b) =>
      b === 0x2f || /[\w.~-]/.test(String.fromCharCode(b))
        ? String.fromCharCode(b)
        : `%${b.toString(16).toUpperCase().padStart(2, '0')}`,
    )
    .join('')
    .replace(/^\/+/, '')
}

function bytesOf(place: string): Uint8Array {
  const out: number[] = []
  for (let i = 0; i < place.length; i++) {
    if (place[i] === '%') {
      out.push(parseInt(place.slice(i + 1, i + 3), 16))
      i += 2
    } else out.push(...new TextEncoder().encode(place[i]))
  }
  return Uint8Array.from(out)
}
