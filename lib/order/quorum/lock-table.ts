/**
 * The locks of all programs on all devices, as of the calls applied so far. The table is a function of the log, and so
 * is the same on every device. Its semantics follow Linux's fs/locks.c for locks on one machine.
 *
 *   held      granted locks, which exclude other owners
 *   waiting   blocked requests in log order, which is also the order in which they are granted when possible
 *
 * An owner is a process (range locks) or an open file (flock), in a session of a device.
 */
import type { LockOp } from '../../log/ops.js'
import { Signal } from '../../util/signal.js'

/** Limit on held and waiting locks in the whole drive, because all are stored in one value of the index. */
export const MAX_LOCKS = 4096

export interface Lock {
  session: number
  owner: string
  isFlock: boolean
  isWrite: boolean
  /** Bytes from `start` up to, and not including, `end`. */
  start: number
  end: number
  pid: number
}
interface Request extends Lock {
  ask: number
}
interface File {
  held: Lock[]
  waiting: Request[]
}

/** '' means that the lock was granted, released or queued. */
export type LockOutcome = '' | 'EAGAIN' | 'EDEADLK' | 'ENOLCK'

export class LockTable {
  readonly #files: Map<number, File>
  readonly #maxLocks: number
  #count = 0
  /** Emitted when the request with number `ask` is granted, while a call is being applied. */
  readonly granted = new Signal<[session: number, ask: number]>()
  /** Emitted when a request starts waiting for a lock. */
  readonly waiterAdded = new Signal()
  /** Changed since `save`. */
  isChanged = false

  /** `saved` is the result of `save`. */
  constructor(saved?: string, maxLocks = MAX_LOCKS) {
    this.#maxLocks = maxLocks
    this.#files = new Map(
      saved ? (JSON.parse(saved, (_, v: unknown) => (v === null ? Infinity : v)) as [number, File][]) : [],
    )
    for (const file of this.#files.values()) this.#count += file.held.length + file.waiting.length
  }

  /** JSON stores Infinity as null, which the constructor converts back. */
  save(): string {
    this.isChanged = false
    return JSON.stringify([...this.#files])
  }

  apply(session: number, op: LockOp): LockOutcome {
    const { ino, owner, isFlock, start, end, pid, ask } = op
    const of = this.#files.get(ino)
    const file = of ?? { held: [], waiting: [] }
    const before = file.held.length + file.waiting.length
    const lock: Request = { session, owner, isFlock, isWrite: op.mode === 'write', start, end, pid, ask }
    const outcome = this.#apply(file, lock, op)
    this.isChanged = true
    this.#count += file.held.length + file.waiting.length - before
    if (file.held.length + file.waiting.length === 0) this.#files.delete(ino)
    else if (!of) this.#files.set(ino, file)
    return outcome
  }

  #apply(file: File, lock: Request, { mode, waits }: LockOp): LockOutcome {
    if (mode === 'withdraw') {
      const at = file.waiting.findIndex((w) => w.session === lock.session && w.ask === lock.ask)
      if (at < 0) return 'EAGAIN'
      file.waiting.splice(at, 1)
      return ''
    }
    if (mode === 'none') {
      carve(file, lock)
      this.#grant(file)
      return ''
    }
    if (this.#count >= this.#maxLocks) return 'ENOLCK'
    if (lock.isFlock) {
      // As in flock(2), converting a lock releases it first.
      const own = file.held.find((h) => isSame(h, lock))
      if (own && own.isWrite !== lock.isWrite) {
        carve(file, lock)
        this.#grant(file)
      }
    }
    if (!file.held.some((h) => excludes(h, lock))) {
      this.#hold(file, lock)
      this.#grant(file)
      return ''
    }
    if (!waits) return 'EAGAIN'
    if (!lock.isFlock && this.#wouldWaitForItself(file, lock)) return 'EDEADLK'
    file.waiting.push(lock)
    this.waiterAdded.emit()
    return ''
  }

  isLocked(ino: number): boolean {
    return this.#files.has(ino)
  }

  /** The strongest lock that is held or waited for on a file. */
  strongest(ino: number): 'read' | 'write' | undefined {
    const file = this.#files.get(ino)
    return file && (file.held.some((h) => h.isWrite) || file.waiting.some((w) => w.isWrite) ? 'write' : 'read')
  }

  isWaitedFor(ino: number): boolean {
    return (this.#files.get(ino)?.waiting.length ?? 0) > 0
  }

  /** Returns a held lock that conflicts with `lock`, if there is one. */
  conflict(ino: number, lock: Lock): Lock | undefined {
    return this.#files.get(ino)?.held.find((h) => excludes(h, lock))
  }

  /** Like `conflict`, but also considers the requests that are waiting. */
  rival(ino: number, lock: Lock): Lock | undefined {
    return this.conflict(ino, lock) ?? this.#files.get(ino)?.waiting.find((w) => excludes(w, lock))
  }

  /** Removes all locks and waiting requests of a session. Returns the files that it had locked. */
  end(session: number): number[] {
    const inos: number[] = []
    for (const [ino, file] of this.#files) {
      const before = file.held.length + file.waiting.length
      const had = file.held.length
      file.held = file.held.filter((h) => h.session !== session)
      file.waiting = file.waiting.filter((w) => w.session !== session)
      if (file.held.length + file.waiting.length === before) continue
      this.isChanged = true
      if (file.held.length < had) inos.push(ino)
      this.#grant(file)
      this.#count += file.held.length + file.waiting.length - before
      if (file.held.length + file.waiting.length === 0) this.#files.delete(ino)
    }
    return inos
  }

  /** Files on which a session has locks. */
  heldBy(session: number): number[] {
    return [...this.#files].flatMap(([ino, { held }]) => (held.some((h) => h.session === session) ? [ino] : []))
  }

  /** All sessions that hold a lock or wait for one. */
  sessions(): Set<number> {
    const all = new Set<number>()
    for (const { held, waiting } of this.#files.values()) for (const l of [...held, ...waiting]) all.add(l.session)
    return all
  }

  #hold(file: File, request: Request): void {
    carve(file, request)
    const lock = withRange(request, request.start, request.end)
    // Merge adjacent ranges, or a program that locks byte by byte would fill the table.
    file.held = file.held.filter((h) => {
      if (!isSame(h, lock) || h.isWrite !== lock.isWrite) return true
      if (h.end === request.start) lock.start = h.start
      else if (h.start === request.end) lock.end = h.end
      else return true
      return false
    })
    file.held.push(lock)
    this.granted.emit(lock.session, request.ask)
  }

  #grant(file: File): void {
    for (let i = 0; i < file.waiting.length; i++) {
      const request = file.waiting[i]
      if (file.held.some((h) => excludes(h, request))) continue
      file.waiting.splice(i, 1)
      this.#hold(file, request)
      // Start over: a downgraded lock may unblock earlier requests.
      i = -1
    }
  }

  /** Detects a deadlock by following the wait-for graph, like posix_locks_deadlock. */
  #wouldWaitForItself(file: File, lock: Request): boolean {
    const seen = new Set<Lock>()
    const next = file.held.filter((h) => excludes(h, lock))
    for (let holder = next.pop(); holder; holder = next.pop()) {
      if (isSame(holder, lock)) return true
      if (seen.has(holder)) continue
      seen.add(holder)
      const who = holder
      for (const other of this.#files.values()) {
        for (const w of other.waiting) if (isSame(w, who)) next.push(...other.held.filter((h) => excludes(h, w)))
      }
    }
    return false
  }
}

function isSame(a: Lock, b: Lock): boolean {
  return a.session === b.session && a.owner === b.owner && a.isFlock === b.isFlock
}

function excludes(held: Lock, wanted: Lock): boolean {
  return (
    held.isFlock === wanted.isFlock &&
    (held.isWrite || wanted.isWrite) &&
    held.start < wanted.end &&
    wanted.start < held.end &&
    !isSame(held, wanted)
  )
}

/** Releases the owner's locks within a range. */
function carve(file: File, lock: Lock): void {
  const left: Lock[] = []
  for (const h of file.held) {
    if (!isSame(h, lock) || h.end <= lock.start || lock.end <= h.start) left.push(h)
    else {
      if (h.start < lock.start) left.push(withRange(h, h.start, lock.start))
      if (lock.end < h.end) left.push(withRange(h, lock.end, h.end))
    }
  }
  file.held = left
}

function withRange({ session, owner, isFlock, isWrite, pid }: Lock, start: number, end: number): Lock {
  return { session, owner, isFlock, isWrite, start, end, pid }
}
