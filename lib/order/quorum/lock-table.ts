/**
 * The locks of all programs on all devices, as the calls so far have made them: a function of the log, and the same on
 * every device. Follows fs/locks.c of Linux, where a lock on one machine would.
 *
 *   held      owners that exclude others
 *   waiting   those who asked to wait, in the order of the log; who is free to have the lock gets it in this order
 *
 * An owner is a process (range locks) or an open file (flock), in a session of a device.
 */
import type { LockOp } from '../../log/ops.js'
import { Signal } from '../../util/signal.js'

/** Held and waited for, in the whole drive: all are kept in one value of the index. */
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

/** '': it is held, or not any more, or waited for. */
export type LockOutcome = '' | 'EAGAIN' | 'EDEADLK' | 'ENOLCK'

export class LockTable {
  readonly #files: Map<number, File>
  readonly #maxLocks: number
  #count = 0
  /** A request that `ask` numbers is granted; in the middle of applying a call. */
  readonly granted = new Signal<[session: number, ask: number]>()
  /** Somebody waits for a lock that another has. */
  readonly waiterAdded = new Signal()
  /** Changed since `save`. */
  isChanged = false

  /** `saved`: as `save` gave it. */
  constructor(saved?: string, maxLocks = MAX_LOCKS) {
    this.#maxLocks = maxLocks
    this.#files = new Map(
      saved ? (JSON.parse(saved, (_, v: unknown) => (v === null ? Infinity : v)) as [number, File][]) : [],
    )
    for (const file of this.#files.values()) this.#count += file.held.length + file.waiting.length
  }

  /** JSON has no infinity, but null. */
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
      // As flock(2) has it: who changes its kind lets go of it first.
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

  /** What stands against a lock; undefined: nothing. */
  conflict(ino: number, lock: Lock): Lock | undefined {
    return this.#files.get(ino)?.held.find((h) => excludes(h, lock))
  }

  /** All that a session has and waits for goes. Gives the files that it had locked. */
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

  /** All that have a lock or wait for one. */
  sessions(): Set<number> {
    const all = new Set<number>()
    for (const { held, waiting } of this.#files.values()) for (const l of [...held, ...waiting]) all.add(l.session)
    return all
  }

  #hold(file: File, { ask, ...lock }: Request): void {
    carve(file, lock)
    // Ranges that go on become one: else a program that locks byte by byte fills the table.
    const next = file.held.filter(
      (h) => isSame(h, lock) && h.isWrite === lock.isWrite && (h.end === lock.start || h.start === lock.end),
    )
    file.held = file.held.filter((h) => !next.includes(h))
    lock.start = Math.min(lock.start, ...next.map((h) => h.start))
    lock.end = Math.max(lock.end, ...next.map((h) => h.end))
    file.held.push(lock)
    this.granted.emit(lock.session, ask)
  }

  #grant(file: File): void {
    for (let i = 0; i < file.waiting.length; i++) {
      const request = file.waiting[i]
      if (file.held.some((h) => excludes(h, request))) continue
      file.waiting.splice(i, 1)
      this.#hold(file, request)
      // A lock that became a weaker one may let others in, who came before.
      i = -1
    }
  }

  /** Follows who waits for whom, as posix_locks_deadlock does. */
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

/** The owner lets go of a range. */
function carve(file: File, lock: Lock): void {
  file.held = file.held.flatMap((h) => {
    if (!isSame(h, lock) || h.end <= lock.start || lock.end <= h.start) return [h]
    return [
      { ...h, end: lock.start },
      { ...h, start: lock.end },
    ].filter((part) => part.start < part.end)
  })
}
