/**
 * Sends this device's changes to the quorum. A change passes through these states:
 *
 *   queued    Not sent yet, so it certainly has not happened. Refused with EROFS if no majority answers for
 *             REFUSED_AFTER_MS.
 *   sent      Part of a call, which is retried until it has its place.
 *   decided   The call came back and was applied at its place, so the outcome is known.
 *
 * A name change that stays `sent` for UNKNOWN_AFTER_MS fails with EIO, although it may still happen. Content keeps
 * waiting, because a program that wrote it again would duplicate it. So do attributes, which were already reported to
 * the program as set.
 *
 * A call is put only when the previous one has its place. So calls are placed in the order of their numbers, and the
 * changes that arrive meanwhile are batched. Programs that were answered together usually return together, so the first
 * waits briefly for the others. Otherwise they would alternate forever, and each would wait for two calls.
 */
import type { Timers } from '../../clock.js'
import type { Op } from '../../log/ops.js'
import type { Outcome } from '../../tree/tree.js'
import { MAX_CALL_BYTES } from '../../limits.js'
import { Alarm } from '../../util/alarm.js'
import { Backoff } from '../../util/backoff.js'
import { delay } from '../../util/wait.js'
import { opBytes, type CallChunk } from './call.js'
import type { Named, Sequencer } from './sequencer.js'

export const REFUSED_AFTER_MS = 3000
export const UNKNOWN_AFTER_MS = 30_000
/** How long changes wait instead after `expectPause`. */
export const PAUSE_MS = 10_000
const LOOK_MS = 100
/** Delay before retrying a failed put. It doubles each time. */
const AGAIN_MS = 20
const AGAIN_LONGEST_MS = 1000
const MAX_CALL_OPS = 4096
/**
 * A change that no program waits for is sent with the next one that a program does wait for, or this long after the
 * device's last answer. A program that unpacks files creates the next file soon, and would otherwise have to wait for
 * the call with the previous file's content.
 */
const REST_MS = 10
/**
 * Bounds on the wait for programs that were just answered. The wait is as long as their call took, which is the time
 * that a program loses if it misses the next call. It ends early if no change arrives for GATHER_GAP_SHARE of that
 * time.
 */
const GATHER_SHORTEST_MS = 4
const GATHER_LONGEST_MS = 20
const GATHER_GAP_SHARE = 0.5
/** Limit on calls that have their place but have not come back. */
const MAX_SENT = 8

/** Submitted ops, and the callback for their outcomes. */
interface Wanted {
  readonly ops: Op[]
  readonly chunks: CallChunk[]
  readonly bytes: number
  readonly sinceMs: number
  /** The program was already told that the ops succeeded, so they wait without a timeout. */
  readonly isAnswered: boolean
  /** Called once. */
  settle: ((outcomes: Outcome[]) => void) | null
}

interface Sent {
  readonly number: number
  readonly wanted: Wanted[]
  readonly sinceMs: number
  hasPlace: boolean
}

export interface ProposerParts {
  readonly timers: Timers
  /** Begins a session, whose calls are numbered from 1. `introduction` is sent before any other op. */
  begin(): {
    introduction: Op
    seal(number: number, ops: Op[], chunks: CallChunk[]): Named
  }
}

export class Proposer {
  /** How often changes were refused because no majority answered. */
  refusals = 0
  readonly #p: ProposerParts
  #sequencer: Sequencer | null = null
  #maySend = (): boolean => false
  #session: ReturnType<ProposerParts['begin']> | undefined
  #queue: Wanted[] = []
  /** Invariant: all but the last have their place. */
  #sent: Sent[] = []
  /** The number of the last call. */
  #number = 0
  /** Whether this device has caught up with the calls that were decided while it was offline. */
  #isReady = false
  /**
   * Since when no majority has answered. Undefined if one does, or if the device is not ready and nothing was
   * submitted.
   */
  #downSinceMs: number | undefined
  /** No change is refused before this time. */
  #pauseEndMs = -Infinity
  readonly #looking: Alarm
  /** Set while the queued changes may be delayed (REST_MS). */
  #isResting = false
  readonly #restEnd: Alarm
  /**
   * The number of programs expected in the next call, including those already queued. 0 if the queue waits for none.
   */
  #company = 0
  /** Set while the queue waits for those programs, until `#gatherUntilMs` at the latest. */
  readonly #gathering: Alarm
  #gatherUntilMs = 0
  #gatherGapMs = 0
  #isClosed = false
  #isHurried = false
  /** The pending outcomes that `settled` waits for. */
  readonly #open = new Set<Promise<unknown>>()

  constructor(parts: ProposerParts) {
    this.#p = parts
    this.#looking = new Alarm(parts.timers)
    this.#restEnd = new Alarm(parts.timers)
    this.#gathering = new Alarm(parts.timers)
  }

  /** Whether a change would get its place promptly. */
  get isUp(): boolean {
    return this.#isReady && this.#downSinceMs === undefined
  }

  /** The number of changes that are queued or sent. */
  get waiting(): number {
    return this.#queue.length + this.#sent.reduce((n, s) => n + s.wanted.length, 0)
  }

  /** Whether a call is in flight. */
  get hasSent(): boolean {
    return this.#sent.length > 0
  }

  /** While `maySend` is false, the quorum counts as down. Call `changed` when its value changes. */
  connect(sequencer: Sequencer, maySend: () => boolean): void {
    this.#maySend = maySend
    this.#sequencer = sequencer
  }

  /** Called when the sequencer's state has changed, or with `isReady` when this device has caught up. */
  changed(isReady: boolean): void {
    this.#isReady ||= isReady
    const isUp = this.#isReady && this.#sequencer?.state.isUp === true && this.#maySend()
    if (isUp) this.#downSinceMs = undefined
    else if (this.#isReady) this.#downSinceMs ??= this.#p.timers.nowMs()
    this.#send()
  }

  /** Announces that the quorum will be down for a moment. Has no effect if changes are being refused already. */
  expectPause(): void {
    if (!this.isRefusing) this.#pauseEndMs = this.#p.timers.nowMs() + PAUSE_MS
  }

  /**
   * Resolves with the outcome of each op, once the ops are applied at their place or known never to be applied.
   * `isAnswered`: a program was already told that they succeeded.
   */
  submit(ops: Op[], chunks: CallChunk[] = [], isAnswered = false): Promise<Outcome[]> {
    const bytes = ops.reduce((n, op) => n + opBytes(op), 0) + chunks.reduce((n, c) => n + c.data.length + 64, 0)
    if (bytes > MAX_CALL_BYTES) return Promise.resolve(ops.map(() => 'EFBIG'))
    // Count the timeout from the first change, so that a program waits for the quorum however long startup took.
    if (!this.#isReady) this.#downSinceMs ??= this.#p.timers.nowMs()
    if (this.#isClosed || (this.isRefusing && !isAnswered)) {
      this.refusals++
      return Promise.resolve(ops.map(() => 'EROFS'))
    }
    const done = new Promise<Outcome[]>((settle) => {
      this.#queue.push({ ops, chunks, bytes, sinceMs: this.#p.timers.nowMs(), isAnswered, settle })
      this.#look()
      if (isAnswered || ops[0]?.type === 'content') {
        if (this.#queue.length === 1 && !this.#isResting) this.#rest()
      } else this.hurry()
    })
    // Locks end with the session.
    if (ops[0]?.type === 'lock' || ops[0]?.type === 'end') return done
    this.#open.add(done)
    void done.then(() => this.#open.delete(done))
    return done
  }

  /** Sends the queue without delay, because a caller is waiting. Changes submitted in the same turn share a call. */
  hurry(): void {
    this.#restEnd.cancel()
    this.#isResting = false
    if (this.#isHurried) return
    this.#isHurried = true
    queueMicrotask(() => {
      this.#isHurried = false
      this.#send()
    })
  }

  /** Delays the queue by REST_MS. If a call is in flight, the delay lasts until that call is answered. */
  #rest(): void {
    this.#isResting = true
    this.#restEnd.after(REST_MS, () => {
      if (this.#sent.length === 0) this.hurry()
    })
  }

  /** Called when a call has come back with its place. If it is ours, returns its ops as they were submitted. */
  decided(number: number): { ops: Op[]; settle(outcomes: Outcome[]): void } | undefined {
    const sent = this.#sent.find((s) => s.number === number)
    if (!sent) return undefined
    this.#sent.splice(this.#sent.indexOf(sent), 1)
    // Send the queued changes now, so that they travel while this call is applied.
    if (!this.#gathers(sent)) this.#send()
    return {
      ops: sent.wanted.flatMap((w) => w.ops),
      settle: (outcomes) => {
        let at = 0
        for (const w of sent.wanted) {
          const own = outcomes.slice(at, (at += w.ops.length))
          w.settle?.(own)
          w.settle = null
        }
        if (this.#company > 0) this.#beginGathering(sent)
        if (this.#isResting) this.#rest()
        this.#stopLookingIfDone()
      },
    }
  }

  /** Resolves when everything submitted so far has an outcome. Returns undefined if that is already so. */
  settled(): Promise<void> | undefined {
    this.hurry()
    return this.#open.size > 0 ? Promise.all(this.#open).then(() => {}) : undefined
  }

  /**
   * Called when the session has ended, which voids its calls that have not come back. Requeues the waiting changes for
   * the next session. Lock requests fail with EIO instead, and so do writes to the files in `lost`, which other devices
   * may have locked by now.
   */
  renew(lost: readonly number[]): void {
    const waiting = [...this.#sent.splice(0).flatMap((s) => s.wanted), ...this.#queue.splice(0)].filter((w) => w.settle)
    this.#session = undefined
    this.#number = 0
    for (const w of waiting) {
      if (w.ops.some((op) => endsWithSession(op, lost))) refuse(w, 'EIO')
      else this.#queue.push(w)
    }
    this.hurry()
  }

  /**
   * Called after a key change, which voids the calls that have not come back. Their changes are sent again in the same
   * session, which keeps its locks.
   */
  resend(): void {
    const voided = this.#sent.splice(0)
    this.#number -= voided.length
    this.#queue = [...voided.flatMap((s) => s.wanted).filter((w) => w.settle), ...this.#queue]
    this.#company = 0
    this.#gathering.cancel()
    this.changed(false)
    this.hurry()
  }

  /** Stops sending, and refuses all waiting changes. */
  close(): void {
    this.#isClosed = true
    this.#gathering.close()
    this.#restEnd.close()
    for (const w of this.#queue.splice(0)) refuse(w, 'EROFS')
    for (const { wanted } of this.#sent.splice(0)) for (const w of wanted) refuse(w, 'EIO')
    this.#stopLookingIfDone()
  }

  /** Whether changes fail at once, because no majority has answered for a while. */
  get isRefusing(): boolean {
    const nowMs = this.#p.timers.nowMs()
    return this.#downSinceMs !== undefined && nowMs - this.#downSinceMs >= REFUSED_AFTER_MS && nowMs >= this.#pauseEndMs
  }

  #send(): void {
    if (this.#isClosed || !this.isUp || this.#queue.length === 0 || this.#isResting) return
    if (this.#company > 0) {
      const isComplete = programsIn(this.#queue) >= this.#company
      if (isComplete || (this.#gathering.isSet && this.#p.timers.nowMs() > this.#gatherUntilMs)) this.#gathered()
      else if (this.#gathering.isSet) this.#gather()
      return
    }
    if (this.#sent.length >= MAX_SENT || this.#sent.at(-1)?.hasPlace === false) return
    this.#session ??= this.#p.begin()
    const wanted: Wanted[] = []
    if (this.#number === 0) {
      const ops = [this.#session.introduction]
      wanted.push({ ops, chunks: [], bytes: 0, sinceMs: this.#p.timers.nowMs(), isAnswered: true, settle: null })
    }
    let [bytes, ops] = [0, 0]
    for (let next = this.#queue[0]; next; next = this.#queue[0]) {
      if (bytes > 0 && (bytes + next.bytes > MAX_CALL_BYTES || ops + next.ops.length > MAX_CALL_OPS)) break
      bytes += next.bytes
      ops += next.ops.length
      wanted.push(this.#queue.shift()!)
      // The op may end this session, and then the following changes belong to the next one.
      if (next.ops[0]?.type === 'end') break
    }
    const sent = { number: ++this.#number, wanted, sinceMs: this.#p.timers.nowMs(), hasPlace: false }
    this.#sent.push(sent)
    void this.#put(
      sent,
      this.#session.seal(
        sent.number,
        wanted.flatMap((w) => w.ops),
        wanted.flatMap((w) => w.chunks),
      ),
    )
  }

  #gathered(): void {
    this.#gathering.cancel()
    this.#company = 0
    this.#send()
  }

  /** Retries until the call has its place. The next call waits for that, because it would be void without this one. */
  async #put(sent: Sent, { name, value }: Named): Promise<void> {
    // The call may come back even though the response to its put was lost.
    const pause = new Backoff(AGAIN_MS, AGAIN_LONGEST_MS)
    while (this.#sent.includes(sent)) {
      try {
        if (this.#maySend()) {
          await this.#sequencer!.put(name, value)
          break
        }
      } catch {
        /* it is retried */
      }
      if (this.#sent.includes(sent)) await delay(this.#p.timers, pause.next())
    }
    sent.hasPlace = true
    if (this.#sent.includes(sent) && this.#gathers(sent)) this.#beginGathering(sent)
    else this.#send()
  }

  /** Decides whether the queue should wait for the programs that this call answers. */
  #gathers({ wanted }: Sent): boolean {
    const company = programsIn(wanted) + programsIn(this.#queue)
    this.#company = company > 1 ? company : 0
    return this.#company > 0
  }

  #beginGathering({ sinceMs }: Sent): void {
    const nowMs = this.#p.timers.nowMs()
    const waitMs = Math.min(GATHER_LONGEST_MS, Math.max(GATHER_SHORTEST_MS, nowMs - sinceMs))
    this.#gatherUntilMs = nowMs + waitMs
    this.#gatherGapMs = Math.ceil(waitMs * GATHER_GAP_SHARE)
    this.#gather()
  }

  /** Stops waiting if no further change arrives within `#gatherGapMs`. */
  #gather(): void {
    this.#gathering.after(this.#gatherGapMs, () => this.#gathered())
  }

  /** Checks for timeouts periodically, as long as changes are waiting. */
  #look(): void {
    if (this.#looking.isSet) return
    this.#looking.after(LOOK_MS, () => {
      const nowMs = this.#p.timers.nowMs()
      const isLate = (w: Wanted) => !w.isAnswered && nowMs - w.sinceMs >= REFUSED_AFTER_MS
      const sent = this.#sent.flatMap((s) => s.wanted)
      // While a call is unanswered or the quorum is down, none of the queued changes has been sent.
      const isStuck = !this.isUp || sent.some(isLate)
      // Refuse the whole queue, so that a change that is retried cannot end up behind a later one.
      if (isStuck && nowMs >= this.#pauseEndMs && this.#queue.some(isLate)) {
        this.refusals++
        const refused = this.#queue.filter((w) => !w.isAnswered)
        this.#queue = this.#queue.filter((w) => w.isAnswered)
        for (const w of refused) refuse(w, 'EROFS')
      }
      for (const w of sent) {
        if (!w.isAnswered && w.ops.every((op) => op.type !== 'content') && nowMs - w.sinceMs >= UNKNOWN_AFTER_MS)
          refuse(w, 'EIO')
      }
      this.#stopLookingIfDone()
      if (this.waiting > 0 && !this.#isClosed) this.#look()
    })
  }

  #stopLookingIfDone(): void {
    if (this.waiting === 0) this.#looking.cancel()
  }
}

/** Whether an op must not be carried over to the next session. `lost`: the files that the ended session had locked. */
export function endsWithSession(op: Op, lost: readonly number[]): boolean {
  return op.type === 'lock' || (op.type === 'content' && lost.includes(op.ino))
}

/** The number of programs that are waiting for these changes. */
function programsIn(wanted: readonly Wanted[]): number {
  return wanted.reduce((n, w) => n + (w.settle && !w.isAnswered && w.ops[0]?.type !== 'content' ? 1 : 0), 0)
}

function refuse(w: Wanted, code: 'EROFS' | 'EIO'): void {
  w.settle?.(w.ops.map(() => code))
  w.settle = null
}
