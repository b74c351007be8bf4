/**
 * Delegations, which connected devices pass to each other: the right to lock a file without asking (docs/reference/locks.md).
 *
 * This is the mutual exclusion algorithm of Ricart and Agrawala with the refinement of Carvalho and Roucairol: a device
 * needs a permit from every connected writer, and keeps it until that writer asks for one in turn or the link ends.
 *
 * Invariant: two linked devices never hold permits from each other for one file unless both are for reading. A device
 * gives up its own permit before it grants one, and ignores a grant if it has granted a conflicting one since it asked.
 */
import type { Timers } from '../../clock.js'
import type { AppliedLog } from '../../log/log.js'
import { Port } from '../../util/port.js'
import { RecentMap } from '../../util/recent-map.js'
import { OwnClaims, ReceivedClaims, type Claim, type LockClaim } from './claims.js'
import { bytesOf, excludes, fileKeyOf, includes, isSame, type FileKey } from './file-key.js'
import type { LockMode } from './mount-locks.js'

/** `name` identifies the file by its name and `inode` by its global id. `waits`: the program waits for the lock. */
export interface LockAsk {
  type: 'lockAsk'
  request: number
  name: Buffer
  inode: Buffer
  isWrite: boolean
  waits: boolean
}
/**
 * 'pending' is sent first if the answer takes a while. With 'granted', `logs` lists all that the sender has applied.
 */
export interface LockAnswer {
  type: 'lockAnswer'
  request: number
  answer: (typeof LOCK_ANSWERS)[number]
  logs: AppliedLog[]
}
export type LockMessage = LockAsk | LockAnswer | LockClaim
export const LOCK_ANSWERS = ['pending', 'busy', 'granted'] as const

export interface DelegationsHost {
  readonly timers: Timers
  /** This device's public key in hex. The smaller one wins when two devices ask at once. */
  readonly device: string
  /** The strongest lock that programs here hold or wait for on the file. */
  use(file: FileKey): LockMode | undefined
  /** The locks of programs that would outlive this daemon. */
  lasting(): Claim[]
  /** Makes all local writes available to other devices, and returns the log positions that this device has applied. */
  handOver(file: FileKey): Promise<AppliedLog[]>
  hasApplied(logs: AppliedLog[]): boolean
}

/** The port through which the network links the writers that this device reaches only through others. */
export interface IndirectWriters {
  /** Whether the drive has devices that are reached only through others. */
  readonly hasIndirect: boolean
  readonly indirect: readonly string[]
  /** Resolves when the writers are linked, or cannot be. Undefined if there is nothing to wait for. */
  reachWriters(): Promise<void> | undefined
}

/** A device that does not answer within this time is skipped. */
const ANSWER_MS = 2000
/** A device that has answered gets this long to hand its changes over. */
const HAND_OVER_MS = 10_000
const PENDING_MS = 200
const STEP_MS = 200
/**
 * How long a holder waits for its programs to unlock before it answers 'busy', for non-blocking and blocking requests.
 */
const GRACE_MS = { tries: 100, waits: 500 }
/** The number of files for which permits are remembered. A forgotten permit is requested again. */
const MAX_FILES = 16_384
/** The maximum number of concurrent requests from one device. */
const MAX_REQUESTS = 1024
/** How long the claims of a device that has vanished stand. Its mounts wait equally long (mount/kept/guard.ts). */
const RESTART_MS = 60_000
/** A device that has claims repeats them within this time of being linked. */
const REPEAT_MS = 5000

interface Permit {
  mode: LockMode
  isAssumed: boolean
}

class Partner {
  /** The partner missed a deadline. Until it answers again, it is not waited for and its permits are assumed. */
  isSilent = false
  /** When it fell silent, or its link ended. */
  vanishedMs: number | undefined
  requests = 0
  claims = new ReceivedClaims()
  /** The claims of its former link, which count if it vanishes again before it has repeated them. */
  #former: { claims: ReceivedClaims; untilMs: number } | undefined
  readonly #byName = new RecentMap<string, Permit>(MAX_FILES)
  readonly #byInode = new RecentMap<string, Permit>(MAX_FILES)

  constructor(
    readonly device: string,
    readonly send: (m: LockMessage) => void,
  ) {}

  permits(file: FileKey, mode: LockMode, mayAssume = this.isSilent): boolean {
    const covers = (permit?: Permit) =>
      permit !== undefined && (mayAssume || !permit.isAssumed) && includes(permit.mode, mode)
    return covers(this.#byName.get(file.name)) && covers(this.#byInode.get(file.inode))
  }

  succeed({ claims }: Partner, nowMs: number): void {
    this.#former = { claims, untilMs: nowMs + REPEAT_MS }
  }

  heard(): void {
    this.isSilent = false
    this.vanishedMs = undefined
    if (this.claims === this.#former?.claims) this.claims = new ReceivedClaims()
    this.#former = undefined
  }

  vanish(nowMs: number): void {
    this.vanishedMs ??= nowMs
    if (this.#former && nowMs < this.#former.untilMs) this.claims = this.#former.claims
  }

  /** Whether it has vanished, and its daemon may still come back to the same programs. */
  mayBeRestarting(nowMs: number): boolean {
    return this.vanishedMs !== undefined && nowMs - this.vanishedMs < RESTART_MS
  }

  /** A partner that has granted a permit claims the file only for a program that waits for it. */
  mayHold(file: FileKey, mode: LockMode): boolean {
    return this.claims.exclude(file, mode) && !this.permits(file, mode, false)
  }

  set(file: FileKey, permit: Permit): void {
    this.#byName.set(file.name, permit)
    this.#byInode.set(file.inode, permit)
  }

  /** Keeps only the permits that are compatible with the partner's lock mode `to`. Without `to`, keeps none. */
  yield(file: FileKey, to?: LockMode): void {
    for (const [map, key] of [
      [this.#byName, file.name],
      [this.#byInode, file.inode],
    ] as const) {
      const permit = map.get(key)
      if (permit && to === 'read') map.set(key, { ...permit, mode: 'read' })
      else map.delete(key)
    }
  }
}

/** One question to one partner. 'spoiled': it must be asked again. */
interface Question {
  partner: Partner
  state: 'asked' | 'pending' | 'busy' | 'granted' | 'spoiled'
  logs: AppliedLog[]
}
interface Attempt {
  file: FileKey
  mode: LockMode
  questions: Question[]
}

export class Delegations {
  readonly network = new Port<IndirectWriters>({ hasIndirect: false, indirect: [], reachWriters: () => undefined })
  readonly claims: OwnClaims
  readonly #host: DelegationsHost
  readonly #partners = new Map<string, Partner>()
  /** The partners whose link has ended while they had claims. */
  readonly #unlinked = new Map<string, Partner>()
  readonly #questions = new Map<number, Question>()
  readonly #attempts = new Set<Attempt>()
  /** Requests of other devices that are not answered yet. */
  readonly #requests = new Set<FileKey>()
  #sleepers: (() => void)[] = []
  #request = 0

  constructor(host: DelegationsHost) {
    this.#host = host
    this.claims = new OwnClaims({
      timers: host.timers,
      held: () => host.lasting(),
      broadcast: (m) => this.#partners.forEach((partner) => partner.send(m)),
    })
  }

  /** Registers a linked writer that supports these messages. Does nothing if it is already registered. */
  up(device: string, send: (m: LockMessage) => void): void {
    if (this.#partners.has(device)) return
    for (const claim of this.claims.all()) send(claim)
    const [partner, former, nowMs] = [new Partner(device, send), this.#unlinked.get(device), this.#host.timers.nowMs()]
    if (former?.mayBeRestarting(nowMs)) partner.succeed(former, nowMs)
    this.#partners.set(device, partner)
    this.#unlinked.delete(device)
    this.wake()
  }

  down(device: string): void {
    const partner = this.#partners.get(device)
    partner?.vanish(this.#host.timers.nowMs())
    if (partner && !partner.claims.isEmpty) this.#unlinked.set(device, partner)
    this.#partners.delete(device)
    this.wake()
  }

  /** Whether a device is linked, or connected through others. */
  isConnected(device: string): boolean {
    return this.#partners.has(device) || this.network.to.indirect.includes(device)
  }

  get isAlone(): boolean {
    return this.#partners.size === 0 && !this.network.to.hasIndirect && !this.#awaitsUnlinked
  }

  get #awaitsUnlinked(): boolean {
    for (const [device, partner] of this.#unlinked)
      if (!partner.mayBeRestarting(this.#host.timers.nowMs())) this.#unlinked.delete(device)
    return this.#unlinked.size > 0
  }

  /** Whether a device that has vanished may come back with a program that has locked the file. */
  #isClaimed(file: FileKey, mode: LockMode): boolean {
    for (const partners of [this.#partners, this.#unlinked])
      for (const partner of partners.values())
        if (partner.mayBeRestarting(this.#host.timers.nowMs()) && partner.mayHold(file, mode)) return true
    return false
  }

  message(device: string, m: LockMessage): void {
    const partner = this.#partners.get(device)
    if (!partner) return
    partner.heard()
    if (m.type === 'lockClaim') return partner.claims.take(m)
    if (m.type === 'lockAsk') return void this.#answer(partner, m)
    const question = this.#questions.get(m.request)
    if (question?.partner !== partner || (question.state !== 'asked' && question.state !== 'pending')) return
    question.state = m.answer
    question.logs = m.logs
    this.wake()
  }

  /** Call this when locks were released or entries were applied. */
  wake(): void {
    if (this.#sleepers.length > 0) for (const wake of this.#sleepers.splice(0)) wake()
  }

  /** Whether programs may lock the file without asking. */
  has(file: FileKey, mode: LockMode): boolean {
    if (this.network.to.reachWriters()) return false
    for (const partner of this.#partners.values()) if (!partner.permits(file, mode)) return false
    return !this.#isClaimed(file, mode)
  }

  /** Gives up the permits for a file. */
  forget(file: FileKey): void {
    for (const partner of this.#partners.values()) partner.yield(file)
  }

  /** Resolves when all requests received so far for the file are answered. Undefined if there are none. */
  turn(file: FileKey): Promise<void> | undefined {
    const before = this.#requests.size === 0 ? [] : [...this.#requests].filter((other) => isSame(file, other))
    return before.length === 0
      ? undefined
      : this.#until(() => !before.some((other) => this.#requests.has(other)), Infinity)
  }

  /** Whether a program has been granted a lock, and gets it only once the other device's changes have been applied. */
  get awaitsChanges(): boolean {
    return [...this.#attempts].some(({ questions }) =>
      questions.some((q) => q.state === 'granted' && !this.#host.hasApplied(q.logs)),
    )
  }

  /**
   * Requests the missing permits, and waits for the changes of the devices that grant them. After '', the caller must
   * check `has` again. EAGAIN: a program on another device holds a lock. ENOLCK: a device answered, but its changes did
   * not arrive.
   */
  async acquire(file: FileKey, mode: LockMode, waits: boolean): Promise<'' | 'EAGAIN' | 'ENOLCK'> {
    const reaching = this.network.to.reachWriters()
    if (reaching) await reaching
    if (this.#isClaimed(file, mode)) {
      if (waits) await this.#until(() => !this.#isClaimed(file, mode), GRACE_MS.waits)
      return 'EAGAIN'
    }
    const other = [...this.#attempts].find((attempt) => isSame(attempt.file, file))
    if (other) {
      await this.#until(() => !this.#attempts.has(other), Infinity)
      if (this.has(file, mode)) return ''
    }
    const attempt: Attempt = { file, mode, questions: [] }
    const requests: number[] = []
    for (const partner of this.#partners.values()) {
      if (partner.permits(file, mode)) continue
      const request = ++this.#request
      partner.send({ type: 'lockAsk', request, ...bytesOf(file), isWrite: mode === 'write', waits })
      if (partner.isSilent) {
        partner.set(file, { mode, isAssumed: true })
        continue
      }
      const question: Question = { partner, state: 'asked', logs: [] }
      attempt.questions.push(question)
      this.#questions.set(request, question)
      requests.push(request)
    }
    this.#attempts.add(attempt)
    try {
      return await this.#await(attempt)
    } finally {
      for (const request of requests) this.#questions.delete(request)
      // Let the program take its lock before deferred requests are checked again.
      this.#host.timers.soon(() => {
        this.#attempts.delete(attempt)
        this.wake()
      })
    }
  }

  async #await({ file, mode, questions }: Attempt): Promise<'' | 'EAGAIN' | 'ENOLCK'> {
    const isBusy = () => questions.some((q) => q.state === 'busy')
    const isLinked = ({ partner }: Question) => this.#partners.get(partner.device) === partner
    await this.#until(() => isBusy() || !questions.some((q) => q.state === 'asked' && isLinked(q)), ANSWER_MS)
    if (isBusy()) return 'EAGAIN'
    for (const q of questions) {
      if (q.state !== 'asked') continue
      q.state = 'spoiled'
      q.partner.isSilent = true
      q.partner.vanish(this.#host.timers.nowMs())
      q.partner.set(file, { mode, isAssumed: true })
    }
    const isOwed = (q: Question) => q.state === 'pending' || (q.state === 'granted' && !this.#host.hasApplied(q.logs))
    await this.#until(() => isBusy() || !questions.some((q) => isOwed(q) && isLinked(q)), HAND_OVER_MS)
    if (isBusy()) return 'EAGAIN'
    if (questions.some(isOwed)) return 'ENOLCK'
    for (const q of questions) if (q.state === 'granted') q.partner.set(file, { mode, isAssumed: false })
    return ''
  }

  async #answer(partner: Partner, { request, name, inode, isWrite, waits }: LockAsk): Promise<void> {
    const say = (answer: LockAnswer['answer'], logs: AppliedLog[] = []) => {
      if (this.#partners.get(partner.device) === partner) partner.send({ type: 'lockAnswer', request, answer, logs })
    }
    if (partner.requests >= MAX_REQUESTS) return say('busy')
    const file = fileKeyOf({ name, inode })
    const mode = isWrite ? 'write' : 'read'
    const rivals = () =>
      [...this.#attempts].filter((attempt) => isSame(attempt.file, file) && excludes(attempt.mode, mode))
    const isHeld = () => excludes(this.#host.use(file), mode)
    const goesFirst = () =>
      rivals().some(({ questions }) => {
        return (
          this.#host.device < partner.device || !questions.some((q) => q.partner === partner && q.state !== 'granted')
        )
      })
    partner.requests++
    this.#requests.add(file)
    const cancel = this.#host.timers.after(PENDING_MS, () => say('pending'))
    try {
      // Two readers that both want to write would wait for each other: the loser is refused at once, and unlocks.
      const isDeadlocked = isHeld() && this.#host.device < partner.device && rivals().length > 0 && !waits
      if (!isDeadlocked) await this.#until(() => !isHeld() && !goesFirst(), waits ? GRACE_MS.waits : GRACE_MS.tries)
      if (isHeld() || goesFirst()) return say('busy')
      partner.yield(file, mode)
      for (const { questions } of rivals()) for (const q of questions) if (q.partner === partner) q.state = 'spoiled'
      this.wake()
      say('granted', await this.#host.handOver(file))
    } catch {
      // Local writes could not be stored, so no other device may continue from the drive's outdated content.
      say('busy')
    } finally {
      cancel()
      partner.requests--
      this.#requests.delete(file)
      this.wake()
    }
  }

  /**
   * Resolves when `isDone`, or after `limitMs`. The time is counted in steps, so that a stall of this process, during
   * which it neither sends nor receives, uses up only one step of a partner's deadline.
   */
  async #until(isDone: () => boolean, limitMs: number): Promise<void> {
    const { timers } = this.#host
    let isLate = false
    let cancel: (() => void) | undefined
    const countDown = (leftMs: number): void => {
      cancel = timers.after(Math.min(leftMs, STEP_MS), () => {
        if (leftMs > STEP_MS) return countDown(leftMs - STEP_MS)
        // Answers that have already arrived are read first.
        timers.soon(() => {
          isLate = true
          this.wake()
        })
      })
    }
    if (limitMs !== Infinity) countDown(limitMs)
    while (!isDone() && !isLate)
      await new Promise<void>((resolve) => {
        this.#sleepers.push(resolve)
      })
    cancel?.()
  }
}
