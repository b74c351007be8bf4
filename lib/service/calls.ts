/**
 * Runs the calls of the control protocol, as the call table defines them. One Session a connection: it owns the files
 * and directories that its client opened, and closes them when the client goes away.
 */
import type { AlertsReport } from '../alerts/alert.js'
import { fail } from '../errors.js'
import type { Dirent, DriveApi, DriveStatus, FileHandle, Path, Watch } from '../api.js'
import { dispatch, type Call, type ParamsOf } from '../calls/call.js'
import type { Args, Incoming } from '../calls/fields.js'
import { plain, type Reply } from '../calls/results.js'
import { CONTROL_CALLS, OTHER_CALLS, type CallName, type Rows } from '../calls/table.js'
import type { DaemonSetup } from '../client/daemon-setup.js'
import { SERVERS, type HttpAnswer, type HttpRequest } from '../client/http-request.js'
import type { MountAnswer, LeaveOptions, MountRequest, UnmountAnswer } from '../client/mounting.js'
import { allDataFrom, MAX_BATCH_ENTRIES, MAX_HANDLES } from '../client/protocol.js'
import { digestFiles } from '../transfer/digest.js'
import { lstatFiles, makeFiles, placeFiles, readFiles } from '../transfer/file-batches.js'
import { renewFiles } from '../transfer/renew.js'
import { readPayload } from './payloads.js'
import { SessionWatches } from './session-watches.js'

/** What the daemon itself offers beside its drive. */
export interface ServiceApi {
  readonly drive: DriveApi
  /** While that is being replaced: resolves when it has been. */
  ready?(): Promise<void> | undefined
  /** EACCES for a call that this client may not make. Absent: it may all. */
  permit?(call: Call, args: Args): Promise<void>
  mount(request: MountRequest): Promise<MountAnswer>
  unmount(dir: string, options: { lazy: boolean } & LeaveOptions): Promise<UnmountAnswer>
  /** Resolves when nothing is mounted at `dir` any more. NOT_MOUNTED if nothing is. */
  unmounted(dir: string): Promise<void>
  /** Of the drive, with what the daemon knows of itself. */
  status(): Promise<DriveStatus>
  /** These five are absent where only tokens are served. */
  setup?(): Promise<DaemonSetup | undefined>
  vacate?(): Promise<void>
  restart?(options: { force?: boolean }): Promise<void>
  mountpoints?(): { dir: string }[]
  alerts?(isTest: boolean): Promise<AlertsReport> | undefined
  http(request: HttpRequest): Promise<HttpAnswer>
  stop(options: { lazy: boolean } & LeaveOptions): Promise<Pick<UnmountAnswer, 'onlyHere'>>
}

/** `mayWrite`: opened to be written. */
type Handle = { file: FileHandle; mayWrite: boolean } | { entries: AsyncIterator<Dirent> } | { watch: Watch }

export class Session {
  readonly watches = new SessionWatches()
  #service: ServiceApi
  #handles = new Map<number, Handle>()
  /** Names under which its client is building something. */
  #temporaries = new Map<string, Path>()
  #opening = 0
  #nextHandle = 1
  #isClosed = false
  #hasState = false

  constructor(service: ServiceApi) {
    this.#service = service
  }

  async call(name: string, request: Incoming): Promise<Reply> {
    const call = CONTROL_CALLS.get(name)
    await this.#service.ready?.()
    if (!call?.survivesReopen) this.#hasState = true
    if (!call) throw fail('EINVAL', `the daemon knows no call '${name.slice(0, 40)}'; it may be older than this command: restart it with \`dfs stop\``)
    await this.#service.permit?.(call, request.args)
    const result = await this.#dispatch(name, call, request)
    if (call.changesTree) await this.drive.told?.()
    return (call.result ?? plain).pack(result)
  }

  /** A query whose connection survives a reopening is repeated if the store was closed under it. */
  async #dispatch(name: string, call: Call, request: Incoming): Promise<unknown> {
    const { drive } = this
    try {
      return await dispatch(name, call, request, HANDLERS, this)
    } catch (error) {
      if (!call.survivesReopen || call.access !== 'read-drive') throw error
      await this.#service.ready?.()
      if (this.drive === drive) throw error
      return this.#dispatch(name, call, request)
    }
  }

  /** Whether its client may take what it was told for what the drive is. */
  get hasState(): boolean {
    return this.#hasState
  }

  get service(): ServiceApi {
    return this.#service
  }

  get drive(): DriveApi {
    return this.#service.drive
  }

  /** EINVAL once too many are open. */
  async add(open: () => Promise<Handle>): Promise<number> {
    // Counted before the wait: many opens may be under way at once.
    if (this.#handles.size + this.#opening >= MAX_HANDLES) throw fail('EINVAL', `too many open files on this connection (the limit is ${MAX_HANDLES}); close some first`)
    this.#opening++
    try {
      const handle = await open()
      if (this.#isClosed) {
        await release(handle)
        throw fail('EBADF', 'the client has disconnected')
      }
      const id = this.#nextHandle++
      this.#handles.set(id, handle)
      if ('watch' in handle) void this.watches.follow(id, handle.watch)
      return id
    } finally {
      this.#opening--
    }
  }

  file(id: number): FileHandle {
    const handle = this.#handles.get(id)
    if (!handle || !('file' in handle)) throw fail('EBADF', 'the file is not open')
    return handle.file
  }

  entries(id: number): AsyncIterator<Dirent> {
    const handle = this.#handles.get(id)
    if (!handle || !('entries' in handle)) throw fail('EBADF', 'the directory is not open')
    return handle.entries
  }

  /** Whether something may have been written. */
  async release(id: number): Promise<boolean> {
    const handle = this.#handles.get(id)
    this.#handles.delete(id)
    if (handle && 'watch' in handle) this.watches.forget(id)
    if (handle) await release(handle)
    return handle !== undefined && 'file' in handle && handle.mayWrite
  }

  /** EINVAL once there are too many. */
  async temporary(path: Path): Promise<Path> {
    if (this.#temporaries.size >= MAX_HANDLES) throw fail('EINVAL', `too many temporary files and folders on this connection (the limit is ${MAX_HANDLES})`)
    const temporary = await this.drive.temporary(path)
    this.#temporaries.set(keyOf(temporary), temporary)
    return temporary
  }

  /** It was renamed, or removed. */
  finished(path: Path): void {
    this.#temporaries.delete(keyOf(path))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    const handles = [...this.#handles.values()]
    this.#handles.clear()
    await Promise.allSettled(handles.map(release))
    const temporaries = [...this.#temporaries.values()]
    this.#temporaries.clear()
    await Promise.allSettled(temporaries.map((path) => this.drive.rm(path, { recursive: true, force: true })))
  }
}

function keyOf(path: Path): string {
  return (typeof path === 'string' ? Buffer.from(path) : path).toString('latin1')
}

async function release(handle: Handle): Promise<void> {
  if ('file' in handle) await handle.file.close()
  else if ('watch' in handle) await handle.watch.close()
  else await handle.entries.return?.()
}

type Handlers = { [Name in CallName]: (session: Session, ...params: ParamsOf<Rows[Name]>) => Promise<unknown> }

/** The calls that concern the session or the daemon. All others go straight to the drive. */
const HANDLERS: Partial<Handlers> & Pick<Handlers, Exclude<keyof typeof OTHER_CALLS, 'copy'>> = {
  opendir: (session, path, options) =>
    session.add(async () => ({ entries: session.drive.opendir(path, options)[Symbol.asyncIterator]() })),
  async readdir(session, handle, limit) {
    const entries = session.entries(handle)
    const batch: Dirent[] = []
    while (batch.length < Math.min(limit, MAX_BATCH_ENTRIES)) {
      const next = await entries.next()
      if (next.done) return { batch, done: true }
      batch.push(next.value)
    }
    return { batch, done: false }
  },
  open: (session, path, flags, mode) =>
    session.add(async () => ({ file: await session.drive.open(path, flags, mode), mayWrite: flags !== undefined && flags !== 'r' })),
  openKeptFile: (session, id) => session.add(async () => ({ file: await session.drive.openKeptFile(id), mayWrite: false })),
  watch: (session, path, options) => session.add(async () => ({ watch: await session.drive.watch!(path, options) })),
  async watchEvents({ service, watches }, signal) {
    await watches.wait(signal)
    // The token may have been revoked during the wait.
    await service.permit?.(OTHER_CALLS.watchEvents, {})
    return watches.take()
  },
  read: (session, handle, offset, length) => readPayload(session.file(handle), offset, length),
  write: (session, handle, offset, data) => session.file(handle).write(offset, data),
  nextData: async (session, handle, offset) => await session.file(handle).nextData?.(offset) ?? allDataFrom(offset),
  fstat: (session, handle) => session.file(handle).stat(),
  truncate: (session, handle, size) => session.file(handle).truncate(size),
  fsync: (session, handle, options) => session.file(handle).sync(options),
  async close(session, handle) {
    if (await session.release(handle)) await session.drive.told?.()
  },
  lstatFiles: ({ drive }, folder, names) => lstatFiles(drive, folder, names),
  readFiles: ({ drive }, folder, files) => readFiles(drive, folder, files),
  async makeFiles({ drive }, folder, files, options) {
    for (const error of await makeFiles(drive, folder, files, options)) if (error) throw error
  },
  placeFiles: ({ drive }, from, to, files) => placeFiles(drive, from, to, files),
  renewFiles: ({ drive }, paths) => renewFiles(drive, paths),
  digestFiles: ({ drive }, paths, signal) => digestFiles(drive, paths, signal),
  temporary: (session, path) => session.temporary(path),
  async rm(session, path, options) {
    await session.drive.rm(path, options)
    session.finished(path)
  },
  async rename(session, from, to, options) {
    await session.drive.rename(from, to, options)
    session.finished(from)
  },
  status: ({ service }) => service.status(),
  mount: ({ service }, request) => service.mount(request),
  unmount: ({ service }, dir, { notices: _, ...options }) => service.unmount(dir, options),
  mountpoints: async ({ service }) => service.mountpoints?.().map(({ dir }) => dir),
  alerts: async ({ service }, { isTest }) => service.alerts?.(isTest),
  unmounted: ({ service }, dir) => service.unmounted(dir),
  stop: ({ service }, { notices: _, ...options }) => service.stop(options),
  setup: async ({ service }) => service.setup?.(),
  vacate: async ({ service }) => service.vacate?.(),
  restart: async ({ service }, options) => service.restart?.(options),
  http: ({ service }, request) => service.http(request),
  gateway({ service }, request) {
    const kind = SERVERS.find((one) => one === request.kind)
    if (!kind) throw fail('USAGE', 'the daemon does not support this kind of server')
    return service.http({ ...request, kind })
  },
}
