/**
 * What this device wants to change, on its way to the quorum:
 *
 *   queued    nobody else has heard of it. Refused with EROFS when no majority answers for REFUSED_AFTER_MS: it is
 *             surely not done.
 *   sent      in a call. Put again until that has its place.
 *   decided   it came back in its place, and was applied: its outcome is known.
 *
 * A name that waits as `sent` for UNKNOWN_AFTER_MS fails with EIO: it may yet be done. Content waits on, since who
 * writes it again would have it twice. So do attributes, which a program was told are set.
 *
 * A call is put when the one before has its place. So they have their places in the order of their numbers, and what
 * comes meanwhile goes together. Programs that were answered together mostly come back together: the first waits a
 * moment for the others, or they would go by turns for ever, and each wait twice.
 */
import type { Timers } from '../../clock.js'
import type { Op } from '../../log/ops.js'
import type { Outcome } from '../../tree/tree.js'
import { MAX_CALL_BYTES } from '../../limits.js'
import { Alarm } from '../../util/alarm.js'
import { Backoff } from '../../util/backoff.js'
import { delay } from '../../util/wait.js'
import { opBytes, type CallChunk } from './call.js'
import type { Sequencer } from './sequencer.js'

export const REFUSED_AFTER_MS = 3000
export const UNKNOWN_AFTER_MS = 30_000
const LOOK_MS = 100
/** A put that failed is tried again so soon, and then after twice as long each time. */
const AGAIN_MS = 20
const AGAIN_LONGEST_MS = 1000
const MAX_CALL_OPS = 4096
/**
 * What nobody waits for goes with the next change that somebody does wait for, or so long after this device's last answer: a program
 * that unpacks files makes the next one soon, and would have to wait for a call of its own content.
 */
const REST_MS = 10
/**
 * Programs that were just answered are awaited for as long as their call took, within these bounds: one that misses the
 * next call loses as much. The wait ends sooner when none has come for a share of that time.
 */
const GATHER_SHORTEST_MS = 4
const GATHER_LONGEST_MS = 20
const GATHER_GAP_SHARE = 0.5
/** Calls that have their place and have not come back. */
const MAX_SENT = 8

/** Ops that this device wants, and what waits for them. */
interface Wanted {
  readonly ops: Op[]
  readonly chunks: CallChunk[]
  readonly bytes: number
  readonly sinceMs: number
  /** It was answered already, and waits for as long as it takes. */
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
  /** The session has begun, and its calls are numbered from 1. `introduction`: goes before anything else. */
  begin(): {
    introduction: Op
    name(number: number): string
    seal(number: number, ops: Op[], chunks: CallChunk[]): Buffer
  }
}

export class Proposer {
  /** So often changes were refused because no majority answered. */
  refusals = 0
  readonly #p: ProposerParts
  #sequencer: Sequencer | null = null
  #session: ReturnType<ProposerParts['begin']> | undefined
  #queue: Wanted[] = []
  /** Invariant: all but the last have their place. */
  #sent: Sent[] = []
  /** Of the last call. */
  #number = 0
  /** What was decided before this device was there is here. */
  #isReady = false
  /** No majority has answered since; undefined: one does, or nothing was wanted before this device was ready. */
  #downSinceMs: number | undefined
  readonly #looking: Alarm
  /** Set while all that is queued may rest. */
  #isResting = false
  readonly #restEnd: Alarm
  /** So many programs may want something in a moment, or do already: what is queued waits for them. 0: for nobody. */
  #company = 0
  /** Set while they are waited for, and until when. */
  readonly #gathering: Alarm
  #gatherUntilMs = 0
  #gatherGapMs = 0
  #isClosed = false
  #isHurried = false
  /** Of all that waits. */
  readonly #open = new Set<Promise<unknown>>()

  constructor(parts: ProposerParts) {
    this.#p = parts
    this.#looking = new Alarm(parts.timers)
    this.#restEnd = new Alarm(parts.timers)
    this.#gathering = new Alarm(parts.timers)
  }

  /** Whether a change would have its place in a moment. */
  get isUp(): boolean {
    return this.#isReady && this.#downSinceMs === undefined
  }

  /** So many changes wait. */
  get waiting(): number {
    return this.#queue.length + this.#sent.reduce((n, s) => n + s.wanted.length, 0)
  }

  /** Whether a call is on its way. */
  get hasSent(): boolean {
    return this.#sent.length > 0
  }

  connect(sequencer: Sequencer): void {
    this.#sequencer = sequencer
  }

  /** The state of the sequencer has changed, or this device has what was decided before it was there. */
  changed(isReady: boolean): void {
    this.#isReady ||= isReady
    const isUp = this.#isReady && this.#sequencer?.state.isUp === true
    if (isUp) this.#downSinceMs = undefined
    else if (this.#isReady) this.#downSinceMs ??= this.#p.timers.nowMs()
    this.#send()
  }

  /**
   * Resolves with the outcome of each op, when they are applied in their place or it is known that they will not be.
   * `isAnswered`: a program was told that they are done.
   */
  submit(ops: Op[], chunks: CallChunk[] = [], isAnswered = false): Promise<Outcome[]> {
    const bytes = ops.reduce((n, op) => n + opBytes(op), 0) + chunks.reduce((n, c) => n + c.data.length + 64, 0)
    if (bytes > MAX_CALL_BYTES) return Promise.resolve(ops.map(() => 'EFBIG'))
    // However long this device took to start, the first program waits until it has met the others.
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

  /** Somebody waits for what is queued. What is wanted in the same turn goes together. */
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

  /** While a call is on its way, this goes on until that is answered. */
  #rest(): void {
    this.#isResting = true
    this.#restEnd.after(REST_MS, () => {
      if (this.#sent.length === 0) this.hurry()
    })
  }

  /** A call has come back in its place. Gives what was wanted by it, as it was submitted, if it is ours. */
  decided(number: number): { ops: Op[]; settle(outcomes: Outcome[]): void } | undefined {
    const sent = this.#sent.find((s) => s.number === number)
    if (!sent) return undefined
    this.#sent.splice(this.#sent.indexOf(sent), 1)
    // What waits goes while this is applied.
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

  /** Resolves when all has an outcome that was submitted so far; undefined: it has. */
  settled(): Promise<void> | undefined {
    this.hurry()
    return this.#open.size > 0 ? Promise.all(this.#open).then(() => {}) : undefined
  }

  /**
   * The session has ended, and none of its calls counts that has not come back: what waits goes in the next one. Not what was
   * written to `lost`, files on which others may have the locks now, nor what the session wanted of locks.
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

  /** Nothing more is sent; what waits is refused. */
  close(): void {
    this.#isClosed = true
    this.#gathering.close()
    this.#restEnd.close()
    for (const w of this.#queue.splice(0)) refuse(w, 'EROFS')
    for (const { wanted } of this.#sent.splice(0)) for (const w of wanted) refuse(w, 'EIO')
    this.#stopLookingIfDone()
  }

  /** Whether changes fail at once, for no majority has answered for a while. */
  get isRefusing(): boolean {
    return this.#downSinceMs !== undefined && this.#p.timers.nowMs() - this.#downSinceMs >= REFUSED_AFTER_MS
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
      // It may be this session that ends: then what follows is of the next.
      if (next.ops[0]?.type === 'end') break
    }
    const sent = { number: ++this.#number, wanted, sinceMs: this.#p.timers.nowMs(), hasPlace: false }
    this.#sent.push(sent)
    void this.#put(
      sent,
      this.#session.name(sent.number),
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

  /** Until it is there. The next call waits for that: a later one would count for nothing without it. */
  async #put(sent: Sent, name: string, value: Buffer): Promise<void> {
    // It may come back although its answer is lost.
    const pause = new Backoff(AGAIN_MS, AGAIN_LONGEST_MS)
    while (this.#sent.includes(sent)) {
      try {
        await this.#sequencer!.put(name, value)
        break
      } catch {
        if (this.#sent.includes(sent)) await delay(this.#p.timers, pause.next())
      }
    }
    sent.hasPlace = true
    if (this.#sent.includes(sent) && this.#gathers(sent)) this.#beginGathering(sent)
    else this.#send()
  }

  /** Whether what is queued waits for the programs that this call answers. */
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

  /** Ends when nobody has come for a moment. */
  #gather(): void {
    this.#gathering.after(this.#gatherGapMs, () => this.#gathered())
  }

  /** While something waits it is looked for how long. */
  #look(): void {
    if (this.#looking.isSet) return
    this.#looking.after(LOOK_MS, () => {
      const nowMs = this.#p.timers.nowMs()
      const isLate = (w: Wanted) => !w.isAnswered && nowMs - w.sinceMs >= REFUSED_AFTER_MS
      const sent = this.#sent.flatMap((s) => s.wanted)
      // While a call has no answer, or nobody is there to get one, nothing behind it has been sent.
      const isStuck = !this.isUp || sent.some(isLate)
      // All of it: what is refused and tried again must not come after what was behind it.
      if (isStuck && this.#queue.some(isLate)) {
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

/** Whether an op must not go on in the next session. `lost`: the files that the last one had locked. */
export function endsWithSession(op: Op, lost: readonly number[]): boolean {
  return op.type === 'lock' || (op.type === 'content' && lost.includes(op.ino))
}

/** How many programs wait. */
function programsIn(wanted: readonly Wanted[]): number {
  return wanted.reduce((n, w) => n + (w.settle && !w.isAnswered && w.ops[0]?.type !== 'content' ? 1 : 0), 0)
}

function refuse(w: Wanted, code: 'EROFS' | 'EIO'): void {
  w.settle?.(w.ops.map(() => code))
  w.settle = null
}
