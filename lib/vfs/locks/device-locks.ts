/**
 * The locks of programs on a drive whose changes are merged (docs/reference/locks.md). This device grants them itself, as the
 * kernel would. A lock freezes the file's view, and with the setting `locks connected` it needs a delegation of the
 * whole file.
 */
import type { Timers } from '../../clock.js'
import type { Files } from '../../file/files.js'
import type { ReadEngine } from '../../file/read.js'
import type { AppliedLog } from '../../log/log.js'
import type { LockOp } from '../../log/ops.js'
import { LockTable, type Lock } from '../../order/quorum/lock-table.js'
import type { Replica } from '../../replica/replica.js'
import { isSqliteLock, isWalDatabase, SQLITE_HEADER_BYTES } from '../../tree/companions.js'
import { NEVER_LINKED, type Inode } from '../../tree/inode.js'
import type { Settings } from '../../tree/settings.js'
import type { FileView } from '../views/file-view.js'
import type { FileViews } from '../views/file-views.js'
import type { Watchers } from '../watchers.js'
import type { Place } from '../views/view-tree.js'
import { Signal } from '../../util/signal.js'
import { delay } from '../../util/wait.js'
import type { Claim } from './claims.js'
import { Delegations } from './delegations.js'
import { idOfName, includes, isSame, type FileKey } from './file-key.js'
import { FolderKeys } from './folder-keys.js'
import { HeldNames } from './held-names.js'
import type { FoundLock, LockMode, LockRequest, LockResult, MountLocks } from './mount-locks.js'
import type { Tasks } from '../../faults/tasks.js'

/** Locks that are held or waited for on this device. */
const MAX_LOCKS = 262_144
/** Timeout for kernel cache invalidation, which normally takes a few milliseconds. */
const TOLD_MS = 10_000
/** How long the first lock on a file waits for this device to catch up. Local changes wait equally long. */
const CATCH_UP_MS = 10_000
/** How long locks wait for the other writers to reconnect after a restart, or a fault within RECENT_FAULT_MS. */
const RECONNECT_MS = 5000
const RECENT_FAULT_MS = 60_000
/** The delay between attempts for a blocking lock. The holder's grace period sets the actual pace. */
const RETRY_MS = 10
/** No program holds the delegation of a folder, so a request fails only if another device asks at the same moment. */
const FOLDER_TRIES = 20
const WHOLE_FILE = { isWrite: true, start: 0, end: Infinity, pid: 0 }

export interface DeviceLocksHost {
  readonly device: { readonly publicKey: Buffer }
  readonly keys: { readonly canWrite: boolean }
  readonly timers: Timers
  readonly tasks: Pick<Tasks, 'isSuspended' | 'log'>
  readonly files: Files
  readonly reader: Pick<ReadEngine, 'read'>
  readonly replica: Replica
  readonly settings: Pick<Settings, 'get'>
  readonly posix: { readonly watchers: Watchers; readonly holders: Set<(ino: number) => boolean> }
}

interface Call {
  session: number
  request: LockRequest
  mode: LockMode
  waits: boolean
  isOver: boolean
}

export class DeviceLocks {
  readonly delegations: Delegations
  /** The file with this node has no lock now. */
  readonly freed = new Signal<[node: number]>()
  readonly #host: DeviceLocksHost
  readonly #views: FileViews
  readonly #names: HeldNames
  readonly #folders: FolderKeys
  readonly #table = new LockTable(undefined, MAX_LOCKS)
  readonly #locked = new Map<number, FileView>()
  /** The locked files that had already lost their name in a merge when they were locked. */
  readonly #displaced = new Set<FileView>()
  /** The files whose locks programs got from an earlier daemon, and still rely on. */
  readonly #reserved = new Set<{ nodes: readonly number[]; keys: FileKey[]; shared: FileKey[] }>()
  /** The calls that wait for a turn or a delegation. */
  readonly #waiting = new Set<Call>()
  /** Programs that wait in the table. */
  readonly #asks = new Map<number, (result: LockResult) => void>()
  /** The journal mode of SQLite databases, at the version at which it was read. */
  readonly #headers = new WeakMap<FileView, { version: number; isWal: boolean }>()
  #ask = 0
  #session = 0
  /** The value of `Watchers.count` when the kernels were last known to have processed all invalidations. */
  #told = 0
  #reconnectedMs: number
  /** The number of mounts that can outlive this daemon. */
  #keptMounts = 0

  constructor(host: DeviceLocksHost, views: FileViews) {
    this.#host = host
    this.#views = views
    this.#folders = new FolderKeys(host.replica)
    // A reservation goes by node, so that it passes to a saved version of its folder as an open file does.
    host.posix.holders.add((ino) => this.#reserved.size > 0 && this.reserved.includes(ino))
    this.#reconnectedMs = host.tasks.log.wasInterrupted(RECENT_FAULT_MS)
      ? host.timers.nowMs() + RECONNECT_MS
      : -Infinity
    this.delegations = new Delegations({
      timers: host.timers,
      device: host.device.publicKey.toString('hex'),
      use: (file) => this.#use(file),
      lasting: () => this.#lasting(),
      handOver: (file) => this.#handOver(file),
      // If the changes cannot arrive, programs work on this device's version, as they do while it is offline.
      hasApplied: (logs) => host.tasks.isSuspended('receiving') || this.#hasApplied(logs),
    })
    this.#names = new HeldNames(this.delegations, host.timers)
    this.#table.granted.on((_session, ask) => this.#asks.get(ask)?.(''))
  }

  /** The locks of one mount. */
  forMount(): MountLocks {
    const session = ++this.#session
    const unlock = (request: LockRequest) => this.#unlock(session, request)
    return {
      isLocked: (ino) => this.#table.isLocked(ino),
      test: (request, isWrite) =>
        this.#test({ session, request, mode: isWrite ? 'write' : 'read', waits: false, isOver: false }),
      lock: (request, mode, waits, onInterrupt) =>
        this.#lock({ session, request, mode, waits, isOver: false }, onInterrupt),
      unlock,
      closed: (ino, owner, isFlock) =>
        this.#table.isLocked(ino) ? unlock({ ino, owner, isFlock, start: 0, end: Infinity, pid: 0 }) : undefined,
      end: () => {
        for (const ino of this.#table.end(session)) this.#changed(ino)
      },
    }
  }

  /**
   * Registers a mount whose programs can outlive this daemon. `isInherited`: they have outlived the previous one.
   * Returns the function to call once they have lost the mount.
   */
  keep(isInherited: boolean): () => void {
    if (isInherited) this.#reconnectedMs = this.#host.timers.nowMs() + RECONNECT_MS
    this.#keptMounts++
    return () => {
      this.#keptMounts--
      this.delegations.claims.reviewLater()
    }
  }

  /** The inodes whose locks programs got from an earlier daemon. Their handles fail, but the programs may go on by path. */
  get reserved(): number[] {
    return [...this.#reserved].flatMap(({ nodes }) => nodes.map((node) => this.#views.nodes.inodeOf(node)))
  }

  /** The inodes for which a program has asked for a lock that another device may have. */
  get awaited(): number[] {
    return Array.from(this.#waiting, ({ request }) => this.#views.nodes.inodeOf(request.ino))
  }

  /**
   * Refuses all locks on these inodes, and on any file that stands for one of the `places`, here and to other devices.
   * Returns the function that ends this.
   */
  reserve(inos: readonly number[], places: readonly Place[]): () => void {
    const [keys, shared] = [[] as FileKey[], [] as FileKey[]]
    for (const ino of inos) {
      const view = this.#views.forLock(this.#views.nodes.nodeOf(ino))
      const key = view && this.#keyOf(view)
      if (key) keys.push(key)
      if (key) shared.push(this.#sharedKeyOf(view)!)
      this.#views.released(ino)
    }
    for (const { dir, name } of places) {
      const key = this.#host.replica.tree.keyOf(dir, name)
      for (const list of key ? [keys, shared] : []) list.push({ name: key!.toString('latin1'), inode: idOfName(key!) })
    }
    const reserved = { nodes: inos.map((ino) => this.#views.nodes.nodeOf(ino)), keys, shared }
    this.#reserved.add(reserved)
    return () => {
      this.#reserved.delete(reserved)
      this.delegations.claims.reviewLater()
      this.delegations.wake()
    }
  }

  /**
   * Runs `change` while no connected device may change the folder in the same way, and after their earlier changes have
   * arrived. If those do not come, it runs anyway, as it would offline.
   */
  exclusively<T>(folder: Inode, change: () => T): T | Promise<Awaited<T>> {
    const id = idOf(this.#host.replica, folder)
    const key = { name: id, inode: id }
    const isFree = (): boolean => !this.#isDelegating || this.delegations.has(key, 'write')
    const acquired = async (): Promise<Awaited<T>> => {
      for (let tries = 0; tries < FOLDER_TRIES && !isFree(); tries++)
        if ((await this.delegations.acquire(key, 'write', true)) === 'ENOLCK') break
      return await change()
    }
    return isFree() ? change() : acquired()
  }

  /** Undefined while locks apply only to this device. */
  get names(): HeldNames | undefined {
    return this.#isDelegating ? this.#names : undefined
  }

  /** Whether a program on another device may be using a database without this device knowing of its locks. */
  mayBeUsing(device: Buffer): boolean {
    return !this.#isDelegating && this.delegations.isConnected(device.toString('hex'))
  }

  get #isDelegating(): boolean {
    const { keys, settings } = this.#host
    return !this.delegations.isAlone && keys.canWrite && settings.get('locks') === 'connected'
  }

  /** After a restart, programs retry at once, and would get locks that are held on devices which are about to connect. */
  get #isReconnecting(): boolean {
    const { timers, keys, settings, replica, device: own } = this.#host
    if (timers.nowMs() > this.#reconnectedMs || !keys.canWrite || settings.get('locks') !== 'connected') return false
    return replica.members
      .writers()
      .some(({ device }) => !device.equals(own.publicKey) && !this.delegations.isConnected(device.toString('hex')))
  }

  #test(call: Call): FoundLock | undefined | Promise<FoundLock | undefined> {
    const { session, request, mode } = call
    const here = () => {
      const found =
        this.#table.conflict(request.ino, { ...request, session, isWrite: mode === 'write' }) ??
        this.#lockOutsideTable(call)
      return found && { ...found, isHere: true }
    }
    // SQLite ignores a hot journal if it finds a writer. There can be none elsewhere while this device has a lock.
    const isSqliteReader = isSqliteLock(request) && this.#table.isLocked(request.ino)
    if (here() || isSqliteReader || this.#mayLock(call)) return here()
    // Other devices do not say which ranges they have locked.
    return this.#acquire(call).then((result) => (result === '' ? here() : { ...WHOLE_FILE, isHere: false }))
  }

  #lock(call: Call, onInterrupt: (stop: () => void) => void): LockResult | Promise<LockResult> {
    const { session, request } = call
    const turn = this.#table.isLocked(request.ino) ? undefined : (this.#caughtUp() ?? this.#turn(request.ino))
    if (!turn && !this.#lockOutsideTable(call) && this.#mayLock(call)) return this.#take(call, onInterrupt)
    // As in flock(2), a conversion first releases the existing lock.
    if (request.isFlock) this.#unlock(session, request)
    this.#waiting.add(call)
    return new Promise<LockResult>((resolve, reject) => {
      let stop = () => {
        call.isOver = true
        resolve('EINTR')
      }
      onInterrupt(() => stop())
      const take = () => {
        this.#waiting.delete(call)
        stop = () => {}
        return this.#take(call, (next) => {
          stop = next
        })
      }
      Promise.resolve(turn)
        .then(() => this.#acquire(call, take))
        .then(resolve, reject)
    }).finally(() => this.#waiting.delete(call))
  }

  /** Gets the delegation that a call needs, and runs `take` in the same step. */
  async #acquire(call: Call, take: () => LockResult | Promise<LockResult> = () => ''): Promise<LockResult> {
    while (!call.isOver) {
      if (this.#lockOutsideTable(call) || this.#isReconnecting) {
        if (!call.waits && this.#lockOutsideTable(call)) return 'EAGAIN'
        await delay(this.#host.timers, RETRY_MS)
        continue
      }
      if (this.#mayLock(call)) return take()
      const view = this.#viewOf(call.request)!
      const mode = this.#neededMode(view, call)
      if (!mode) {
        await this.#readHeader(view)
        continue
      }
      const file = this.#sharedKeyOf(view)!
      // The answer proves that the claim has arrived.
      this.#claim(view, call.mode)
      const result = await this.delegations.acquire(file, mode, call.waits)
      if (result === '') continue
      // Once the database turns out not to be shareable, its read permit must be dropped.
      if (mode !== call.mode) this.delegations.forget(file)
      if (!call.waits) return result
      await delay(this.#host.timers, RETRY_MS * (1 + Math.random()))
    }
    return 'EINTR'
  }

  /** A conflicting lock that the table does not have for this file, so that it cannot let the call wait for it. */
  #lockOutsideTable(call: Call): Omit<FoundLock, 'isHere'> | undefined {
    return this.#isReserved(call.request) ? WHOLE_FILE : this.#namesakeLock(call)
  }

  #isReserved(request: LockRequest): boolean {
    if (this.#reserved.size === 0) return false
    if ([...this.#reserved].some(({ nodes }) => nodes.includes(request.ino))) return true
    const view = this.#viewOf(request)
    const file = view && this.#keyOf(view)
    return file !== undefined && this.#hasReserved(file, 'keys')
  }

  #hasReserved(file: FileKey, among: 'keys' | 'shared'): boolean {
    return [...this.#reserved].some((reserved) => reserved[among].some((key) => isSame(key, file)))
  }

  /**
   * A conflicting lock of this device on another file that stands for the same name, because devices have created that
   * lock file concurrently. Two versions of a database are independent, so SQLite's locks are exempt.
   */
  #namesakeLock({ session, request, mode }: Call): Lock | undefined {
    const view = this.#locked.size === 0 || isSqliteLock(request) ? undefined : this.#viewOf(request)
    if (!view) return undefined
    for (const other of this.#views.lostName(view) ? this.#locked.values() : this.#displaced) {
      const lock =
        other === view ? undefined : this.#table.rival(other.node, { ...request, session, isWrite: mode === 'write' })
      const name = lock && this.#keyOf(other)?.name
      if (name !== undefined && name === this.#keyOf(view)?.name) return lock
    }
    return undefined
  }

  /** Whether the call needs nothing from other devices. */
  #mayLock(call: Call): boolean {
    if (this.#isReconnecting) return false
    if (!this.#isDelegating || includes(this.#table.strongest(call.request.ino), call.mode)) return true
    const view = this.#viewOf(call.request)
    const file = view && this.#sharedKeyOf(view)
    if (!file || this.delegations.has(file, 'write')) return true
    return this.#neededMode(view, call) === 'read' && this.delegations.has(file, 'read')
  }

  /**
   * The mode of the delegation that a call needs, or undefined if that is not known yet. The users of a database in WAL
   * mode share memory, so they must all be on one device. So must those of a whole folder.
   */
  #neededMode(view: FileView, { request, mode }: Call): LockMode | undefined {
    if (this.#folderNameOf(view) !== undefined) return 'write'
    if (mode === 'write' || !isSqliteLock(request)) return mode
    const header = this.#headers.get(view)
    if (!header || header.version !== view.main!.version) return undefined
    return header.isWal ? 'write' : 'read'
  }

  async #readHeader(view: FileView): Promise<void> {
    const main = view.main!
    const { version } = main
    let isWal = false
    try {
      isWal = isWalDatabase(Buffer.concat(await this.#host.reader.read(main, 0, SQLITE_HEADER_BYTES)))
    } catch {
      /* the program gets the error when it reads the header itself */
    }
    this.#headers.set(view, { version, isWal })
  }

  /**
   * While the log is held, a lock would freeze a version that is known to be out of date, and a write would cause a
   * conflict.
   */
  #caughtUp(): Promise<void> | undefined {
    const {
      timers,
      replica: { localLog },
    } = this.#host
    if (!localLog.isHeld) return undefined
    return new Promise((resolve) => {
      const stop = timers.after(CATCH_UP_MS, resolve)
      localLog.whenReady(() => {
        stop()
        resolve()
      })
    })
  }

  #turn(node: number): Promise<void> | undefined {
    const view = this.delegations.isAlone ? undefined : this.#views.forLock(node)
    const file = view && this.#sharedKeyOf(view)
    return file && this.delegations.turn(file)
  }

  #take(
    { session, request, mode, waits }: Call,
    onInterrupt: (stop: () => void) => void,
  ): LockResult | Promise<LockResult> {
    const { ino } = request
    const ask = ++this.#ask
    let isGranted = false
    this.#asks.set(ask, () => {
      isGranted = true
    })
    const op = opOf(request, mode, waits, ask)
    const isStronger = !includes(this.#table.strongest(ino), mode)
    const result = this.#table.apply(session, op)
    this.#asks.delete(ask)
    const view = this.#locked.get(ino) ?? this.#viewOf(request)
    if (view && isStronger) this.#claim(view, mode)
    if (view && isSqliteLock(request)) this.#views.lockedBySqlite(view)
    if (view && !view.isLocked && this.#table.isLocked(ino)) {
      this.#locked.set(ino, view)
      if (this.#views.lostName(view)) this.#displaced.add(view)
      this.#views.locked(view)
    }
    this.#changed(ino)
    if (result !== '') return result
    if (isGranted) return this.#whenTold()
    return new Promise<LockResult>((resolve) => {
      this.#asks.set(ask, resolve)
      onInterrupt(() => {
        if (this.#table.apply(session, { ...op, mode: 'withdraw' }) !== '') return
        resolve('EINTR')
        this.#changed(ino)
      })
    }).then((outcome) => {
      this.#asks.delete(ask)
      return outcome || this.#whenTold()
    })
  }

  /** Waits for cache invalidation, so that a program with a lock cannot read stale data from the kernel's cache. */
  #whenTold(): '' | Promise<''> {
    const { watchers } = this.#host.posix
    const { count } = watchers
    if (count === this.#told) return ''
    return watchers.told(TOLD_MS).then(() => {
      this.#told = count
      return ''
    })
  }

  #unlock(session: number, request: LockRequest): '' {
    this.#table.apply(session, opOf(request, 'none'))
    this.#changed(request.ino)
    return ''
  }

  #changed(ino: number): void {
    const view = this.#table.isLocked(ino) ? undefined : this.#locked.get(ino)
    if (view) {
      this.#locked.delete(ino)
      this.#displaced.delete(view)
      this.#views.unlocked(view)
    }
    if (!this.#table.isLocked(ino)) this.freed.emit(ino)
    this.delegations.claims.reviewLater()
    this.delegations.wake()
  }

  #viewOf({ ino }: LockRequest): FileView | undefined {
    return this.#views.forLock(ino)
  }

  /** Undefined for a file that no other device knows. */
  #keyOf(view: FileView): FileKey | undefined {
    const { tree } = this.#host.replica
    const main = view.original
    if (!main || main.flags & NEVER_LINKED) return undefined
    const place = this.#views.lostName(view) ?? view.names?.shown
    const inode = idOf(this.#host.replica, main)
    return { name: (place && tree.keyOf(place.dir, place.name)?.toString('latin1')) ?? inode, inode }
  }

  // --- for other devices ------------------------------------------------------

  /** The key of the delegation that a lock needs. */
  #sharedKeyOf(view: FileView): FileKey | undefined {
    const key = this.#keyOf(view)
    const name = key && this.#folderNameOf(view)
    return name ? { name, inode: key.inode } : key
  }

  #folderNameOf(view: FileView): string | undefined {
    const file = this.#host.replica.settings.keepsFoldersWhole ? view.original : undefined
    return file && this.#folders.nameFor(view, file)
  }

  /** The mode in which other devices have to respect a lock. */
  #sharedModeOf(view: FileView, mode = this.#table.strongest(view.node)): LockMode | undefined {
    return mode && this.#folderNameOf(view) !== undefined ? 'write' : mode
  }

  /** Without other devices there is nobody to tell. One that connects later gets the result of `#lasting`. */
  #claim(view: FileView, mode: LockMode): void {
    const file = this.#keptMounts > 0 && !this.delegations.isAlone ? this.#sharedKeyOf(view) : undefined
    if (file) this.delegations.claims.add(file, this.#sharedModeOf(view, mode)!)
  }

  #lasting(): Claim[] {
    if (this.#keptMounts === 0) return []
    const claims = [...this.#reserved].flatMap(({ shared }) => shared.map((file): Claim => ({ file, mode: 'write' })))
    for (const view of this.#locked.values()) {
      const [file, mode] = [this.#sharedKeyOf(view), this.#sharedModeOf(view)]
      if (file && mode) claims.push({ file, mode })
    }
    return claims
  }

  #lockedAs(file: FileKey): FileView[] {
    return [...this.#locked.values()].filter((view) => {
      const key = this.#sharedKeyOf(view)
      return key !== undefined && isSame(key, file)
    })
  }

  #use(file: FileKey): LockMode | undefined {
    if (this.#hasReserved(file, 'shared') || this.#names.has(file)) return 'write'
    const modes = this.#lockedAs(file).map((view) => this.#sharedModeOf(view))
    return modes.includes('write') ? 'write' : modes[0]
  }

  /** Flushes all files, because a lock often guards files other than the locked one. */
  async #handOver(file: FileKey): Promise<AppliedLog[]> {
    const {
      files,
      posix: { watchers },
      replica,
    } = this.#host
    const { journal, log, fencing } = replica
    const open = [...files.openForWriting()].find(({ inode }) => idOf(replica, inode) === file.inode)
    if (open) {
      // This makes the kernel write back the pages that a mapping has changed.
      watchers.tell(null, (w) => w.inodeChanged(open.inode.ino, 0, 0, false, open.inode.size))
      await watchers.told()
    }
    await files.flushAll()
    await journal.entered()
    return [...log.heads()]
      .filter(([inc]) => !fencing.isEnded(inc) || inc === journal.incarnation)
      .map(([inc, seq]) => ({ incarnation: log.incarnationId(inc), device: log.deviceOf(inc), seq }))
      .filter(({ seq }) => seq > 0)
  }

  #hasApplied(logs: AppliedLog[]): boolean {
    const { log, fencing } = this.#host.replica
    return logs.every(({ incarnation, seq }) => {
      const inc = log.find(incarnation)
      return inc >= 0 && log.head(inc).seq >= Math.min(seq, fencing.cap(inc))
    })
  }
}

/** Spreading the request would take several times as long. */
function opOf(
  { ino, owner, isFlock, start, end, pid }: LockRequest,
  mode: LockOp['mode'],
  waits = false,
  ask = 0,
): LockOp {
  return { type: 'lock', ino, owner, isFlock, start, end, pid, mode, waits, ask }
}

function idOf({ tree }: Replica, inode: Inode): string {
  return tree.globalId(inode).toString('latin1')
}
