/**
 * WebDAV locks (RFC 4918, 6 and 7). They apply only to WebDAV clients, and are lost when the server stops.
 *
 * Invariant: if two locks cover the same path, both are shared.
 */
import { randomUUID } from 'node:crypto'

export interface Lock {
  /** A URI. */
  token: string
  /** The path from the root of the drive, as latin1, without a trailing slash. Symlinks are resolved. */
  path: string
  /** The path by which the client took the lock, if it differs from `path`. */
  root?: string
  /** The lock also covers everything in the folder. */
  isDeep: boolean
  isShared: boolean
  /** The XML with which the client described itself. */
  owner: string
  timeoutS: number
  endsMs: number
}

const MAX_LOCKS = 10_000
/** Limits the locks on one file, because PROPFIND lists them all. */
const MAX_SHARED = 100
const MAX_TIMEOUT_S = 7 * 86_400
const DEFAULT_TIMEOUT_S = 600

export class Locks {
  readonly #all = new Map<string, Lock>()
  readonly #nowMs: () => number

  constructor(nowMs: () => number = Date.now) {
    this.#nowMs = nowMs
  }

  get isEmpty(): boolean {
    return this.#all.size === 0
  }

  /** Returns undefined if there are too many locks. The caller must have checked `conflicts`. */
  add(wanted: Omit<Lock, 'token' | 'endsMs'>): Lock | undefined {
    this.#clear()
    if (this.#all.size >= MAX_LOCKS || this.on(wanted.path).length >= MAX_SHARED) return undefined
    const lock = { ...wanted, token: `urn:uuid:${randomUUID()}`, endsMs: this.#nowMs() + wanted.timeoutS * 1000 }
    this.#all.set(lock.token, lock)
    return lock
  }

  refresh(lock: Lock, timeoutS: number): void {
    Object.assign(lock, { timeoutS, endsMs: this.#nowMs() + timeoutS * 1000 })
  }

  remove(token: string): void {
    this.#all.delete(token)
  }

  /** Removes the locks on a deleted file or folder, and on everything that was in it. */
  removeBelow(path: string): void {
    for (const lock of this.#all.values()) {
      if (isWithin(path, lock.path) || isWithin(path, lock.root ?? lock.path)) this.#all.delete(lock.token)
    }
  }

  /** Moves the locks that were taken by the path `root` to `path`, where it leads now. */
  rebind(root: string, path: string): void {
    for (const lock of this.#all.values()) if (lock.root === root) lock.path = path
  }

  /** The locks that cover a path. */
  on(path: string): Lock[] {
    return this.#current((lock) => lock.path === path || (lock.isDeep && isWithin(lock.path, path)))
  }

  /** The locks on the contents of a folder. */
  below(path: string): Lock[] {
    return this.#current((lock) => lock.path !== path && isWithin(path, lock.path))
  }

  /** The locks that conflict with a new one. */
  conflicts({ path, isDeep, isShared }: Pick<Lock, 'path' | 'isDeep' | 'isShared'>): Lock[] {
    return [...this.on(path), ...(isDeep ? this.below(path) : [])].filter((lock) => !isShared || !lock.isShared)
  }

  #current(isMeant: (lock: Lock) => boolean): Lock[] {
    if (this.#all.size === 0) return []
    const nowMs = this.#nowMs()
    return [...this.#all.values()].filter((lock) => lock.endsMs > nowMs && isMeant(lock))
  }

  #clear(): void {
    for (const lock of this.#all.values()) if (lock.endsMs <= this.#nowMs()) this.#all.delete(lock.token)
  }
}

export function isWithin(folder: string, path: string): boolean {
  return folder === '/' || path === folder || path.startsWith(`${folder}/`)
}

/** The first supported value in the Timeout header (RFC 4918, 10.7), in seconds. */
export function timeoutIn(header: string | undefined): number {
  for (const wish of (header ?? '').split(',').map((one) => one.trim())) {
    if (/^infinite$/i.test(wish)) return MAX_TIMEOUT_S
    const seconds = /^Second-(\d{1,10})$/i.exec(wish)?.[1]
    if (seconds !== undefined) return Math.max(1, Math.min(MAX_TIMEOUT_S, Number(seconds)))
  }
  return DEFAULT_TIMEOUT_S
}
