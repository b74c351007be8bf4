/**
 * Plays a script on several devices, and compares them with a plain replay of their entries.
 *
 * A script is a list of steps such as `1 mv f f~`: a device, and one of the calls of calls.ts or log-moves.ts, or an event below. A write
 * without a text gets one that no other step has. Each call makes an entry, unless its step ends with `&`.
 */
import { checkTree } from '../../../lib/tree/check.js'
import { CALLS } from './calls.js'
import { Device, type Entry, type Traits } from './device.js'
import { LOG_MOVES, repeatAppend } from './log-moves.js'
import type { Witness } from './witness.js'

export type Script = readonly string[]

/** Asked before a device applies anything. Returns 0 to finalize nothing, or one of its `ways`, counted from 1. */
export type Schedule = (device: number, ways: number) => number

const MAX_REVIEWS = 4
const AHEAD_MS = 3_600_000

export const NEVER: Schedule = () => 0

export function parse(text: string): Script {
  return text.trim().split(/,\s+/)
}

/** The tree of a device that applies each entry once and in order, never finalizes, and keeps nothing in a cache. */
export function replay(entries: readonly Entry[], { build }: Traits = {}): string[] {
  const d = new Device(4, { build, alwaysUndoes: true })
  for (const entry of entries.toSorted((a, b) => a.key - b.key || a.log - b.log)) {
    d.receive([entry])
    if (entry.ops.length > 0) d.restart()
  }
  const tree = d.dump()
  d.store.release()
  return tree
}

export class Play {
  readonly devices: Device[]
  schedule = NEVER
  /** It reads the trees between the steps, which fills caches and flushes rows. So convergence is checked without it too. */
  witness: Witness | undefined
  readonly #traits: Traits
  /** The entries on a storage device, which applies and reviews nothing. */
  readonly #stored: Entry[] = []
  #steps = 0

  constructor(traits: readonly Traits[]) {
    this.#traits = traits[0]
    this.devices = traits.map((one, i) => new Device(i + 1, one))
  }

  /** Returns false if the step was not possible, or had nothing to do. */
  step(step: string): boolean {
    const [id, action, file = '', argument = String(10 + (this.#steps % 200))] = step.replace(' &', '').split(' ')
    const d = this.devices[Number(id) - 1]
    this.#steps++
    for (const one of this.devices) one.clockMs = 1000 * (this.#steps + 1) + one.aheadMs
    switch (action) {
      case 'pull':
        return this.#receive(d, d.lacks(this.devices[Number(file) - 1]), true)
      // One entry, without an acknowledgment.
      case 'fetch':
        return this.#receive(d, d.lacks(this.devices[Number(file) - 1]).slice(0, 1), false)
      // All entries, without an acknowledgment.
      case 'hear':
        return this.#receive(d, d.lacks(this.devices[Number(file) - 1]), false)
      case 'deposit':
        return this.#deposit(d)
      case 'collect':
        return this.#receive(
          d,
          this.#stored.filter((entry) => !d.entries.includes(entry)),
          true,
        )
      case 'sync':
        this.meet(true)
        this.meet()
        return true
      case 'review':
        return this.#review(d)
      // A review that stops after its first change, and goes on at the next.
      case 'stepreview':
        return this.#review(d, true)
      case 'rest':
        this.rest()
        return true
      case 'ahead':
        d.aheadMs += AHEAD_MS
        return true
      case 'restart':
        d.restart()
        return true
      case 'check':
        this.check(d)
        return true
    }
    this.#finalize(d)
    const call = () =>
      action === 'repeat'
        ? repeatAppend(d, this.devices[Number(file) - 1])
        : (CALLS[action] ?? LOG_MOVES[action])(d, file, argument)
    const isDone = this.witness ? this.witness.watch(d, action, file, argument, call) : call()
    if (!step.endsWith('&')) d.commit()
    return isDone
  }

  meet(acknowledges = false): void {
    for (const d of this.devices) for (const other of this.devices) this.#receive(d, d.lacks(other), acknowledges)
  }

  /** The devices meet and review at the same time, until none has anything to do. Then all work must be in its place. */
  rest(): void {
    for (let round = 0; this.meet(), this.devices.filter((d) => this.#review(d)).length > 0; round++)
      if (round === MAX_REVIEWS) throw new Error('the reviews do not come to rest')
    this.witness?.checkPlaces(this.devices[0])
  }

  /** Throws if a device has another tree than expected. */
  check(d: Device, expected?: string[]): void {
    d.commit()
    const [actual, wanted] = [d.dump(), expected ?? replay(d.entries, this.#traits)]
    if (actual.join() === wanted.join()) return
    const only = (sign: string, a: string[], b: string[]) =>
      a.filter((row) => !b.includes(row)).map((row) => sign + row)
    throw new Error([`device ${d.id} differs`, ...only('+ ', actual, wanted), ...only('- ', wanted, actual)].join('\n'))
  }

  /** Lets the devices meet, and checks them thoroughly. Returns their tree. */
  finish(): string[] {
    this.meet()
    const expected = replay(this.devices[0].entries, this.#traits)
    for (const d of this.devices) {
      this.check(d, expected)
      for (const { detail } of checkTree(d.store.db)) throw new Error(`device ${d.id} is inconsistent: ${detail}`)
      this.witness?.checkLoss(d)
    }
    return expected
  }

  close(): void {
    for (const d of this.devices) d.store.release()
  }

  #receive(d: Device, entries: Entry[], acknowledges: boolean): boolean {
    if (entries.length === 0) return false
    this.#finalize(d)
    d.receive(entries)
    this.witness?.look(d)
    if (acknowledges && d.engine.owesStatement(1, Infinity)) d.commit(true)
    return true
  }

  #deposit(d: Device): boolean {
    d.commit()
    const entries = d.entries.filter((entry) => !this.#stored.includes(entry))
    this.#stored.push(...entries)
    return entries.length > 0
  }

  #review(d: Device, isInterrupted = false): boolean {
    const hasChanged = d.review({ isInterrupted })
    if (hasChanged) this.witness?.look(d)
    return hasChanged
  }

  #finalize(d: Device): void {
    const ways = this.schedule === NEVER ? [] : d.waysToFinalize(this.devices)
    if (ways.length > 0) ways[this.schedule(d.id, ways.length) - 1]?.()
  }
}

/** Runs `work` on new devices. */
export function playing<T>(traits: readonly Traits[], work: (play: Play) => T): T {
  const play = new Play(traits)
  try {
    return work(play)
  } finally {
    play.close()
  }
}

/** The message of the error that `check` throws, if any. */
export function failureOf(check: () => unknown): string | undefined {
  try {
    check()
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}
