/**
 * Claims tell other devices which files are locked by programs that would outlive this daemon. Those devices leave the
 * files alone while it restarts (docs/internals/protocol.md#lock-delegation).
 *
 * Invariant: a claim is sent before its program gets the lock, and is withdrawn only after the lock has ended.
 */
import type { Timers } from '../../clock.js'
import { Alarm } from '../../util/alarm.js'
import { BoundedMap } from '../../util/bounded-map.js'
import { bytesOf, excludes, fileKeyOf, includes, isSame, type FileKey } from './file-key.js'
import type { LockMode } from './mount-locks.js'

export const CLAIM_MODES = ['none', 'read', 'write'] as const
export interface LockClaim {
  type: 'lockClaim'
  name: Buffer
  inode: Buffer
  mode: (typeof CLAIM_MODES)[number]
}

export interface Claim {
  file: FileKey
  mode: LockMode
}

/** A claim outlasts its lock by up to twice this time, so that a program that locks repeatedly causes no messages. */
const LINGER_MS = 500
const MAX_CLAIMS = 16_384

export interface OwnClaimsHost {
  readonly timers: Timers
  /** The locks that would outlive this daemon. */
  held(): Claim[]
  /** Sends to all linked writers. */
  broadcast(m: LockClaim): void
}

export class OwnClaims {
  readonly #host: OwnClaimsHost
  readonly #alarm: Alarm
  #sent = new Map<string, Claim>()
  /** The claims that programs have needed since the last review. */
  #recent = new Map<string, Claim>()

  constructor(host: OwnClaimsHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
  }

  /** Call it before a program gets a lock, or other devices are asked for it. */
  add(file: FileKey, mode: LockMode): void {
    strengthen(this.#recent, { file, mode })
    if (strengthen(this.#sent, { file, mode })) this.#host.broadcast(messageOf(file, mode))
    this.reviewLater()
  }

  /** Call it when locks have ended. */
  reviewLater(): void {
    if (this.#sent.size > 0 && !this.#alarm.isSet) this.#alarm.after(LINGER_MS, () => this.#review())
  }

  /** Brings the claims up to date, and returns them for a device that is about to be linked. */
  all(): LockClaim[] {
    this.#review()
    return [...this.#sent.values()].map(({ file, mode }) => messageOf(file, mode))
  }

  /** Withdraws the claims that only linger. Call it before the links are closed. */
  settle(): void {
    this.#recent.clear()
    this.#alarm.cancel()
    this.#review()
  }

  #review(): void {
    const before = this.#sent
    const hasRecent = this.#recent.size > 0
    this.#sent = this.#recent
    this.#recent = new Map()
    for (const claim of this.#host.held()) strengthen(this.#sent, claim)
    // New claims go first, so that a file that was renamed always has one.
    for (const [id, { file, mode }] of this.#sent)
      if (before.get(id)?.mode !== mode) this.#host.broadcast(messageOf(file, mode))
    for (const [id, { file }] of before) if (!this.#sent.has(id)) this.#host.broadcast(messageOf(file, 'none'))
    if (hasRecent) this.reviewLater()
  }
}

/** The claims of one other device. */
export class ReceivedClaims {
  readonly #claims = new BoundedMap<string, Claim>(MAX_CLAIMS)

  get isEmpty(): boolean {
    return this.#claims.size === 0
  }

  take(m: LockClaim): void {
    const file = fileKeyOf(m)
    if (m.mode === 'none') this.#claims.delete(idOf(file))
    else this.#claims.set(idOf(file), { file, mode: m.mode })
  }

  exclude(file: FileKey, mode: LockMode): boolean {
    return [...this.#claims.values()].some((claim) => isSame(claim.file, file) && excludes(claim.mode, mode))
  }
}

/** Returns false if `claims` already covers the claim. */
function strengthen(claims: Map<string, Claim>, claim: Claim): boolean {
  const id = idOf(claim.file)
  if (includes(claims.get(id)?.mode, claim.mode)) return false
  claims.set(id, claim)
  return true
}

/** Unambiguous, because `inode` has a fixed length. */
function idOf({ name, inode }: FileKey): string {
  return inode + name
}

function messageOf(file: FileKey, mode: LockClaim['mode']): LockClaim {
  return { type: 'lockClaim', ...bytesOf(file), mode }
}
