import { Signal } from './signal.js'

/** A device closes in these phases, in this order. */
export const PHASES = [
  /** Parts that change the drive by themselves stop. */
  'intake',
  /** The last changes go to other devices. */
  'handOver',
  'network',
  /** Background work stops. */
  'upkeep',
  /** Unflushed writes become durable. */
  'flush',
  'order',
  'disk',
  /** The index is closed, so its files can be replaced. The lock of the store is released last. */
  'release',
] as const

export type Phase = (typeof PHASES)[number]

/** `isSound` is false if an earlier step has failed, or if the device could not be opened. */
type Step = (isSound: boolean) => unknown

/**
 * Owns the parts of a device and closes them. Within a phase, the part that was added last closes first. Every step
 * runs even if another one throws, so the store is always released.
 */
export class Lifetime {
  /** Emitted before the first step. The error is the reason if the device could not be opened. */
  readonly closing = new Signal<[error: Error | undefined]>()
  readonly #steps = new Map<Phase, Step[]>(PHASES.map((phase) => [phase, []]))
  #isClosing = false
  #closed: Promise<void> | undefined

  get isClosing(): boolean {
    return this.#isClosing
  }

  own<T extends { close(): unknown }>(phase: Phase, part: T): T {
    this.defer(phase, () => part.close())
    return part
  }

  defer(phase: Phase, step: Step): void {
    this.#steps.get(phase)!.unshift(step)
  }

  /** Like `defer`, for steps that run in the given order. */
  inTurn(phase: Phase, steps: Step[]): void {
    this.#steps.get(phase)!.unshift(...steps)
  }

  /** Runs `open`. If that throws, closes the parts that it has added and throws its error. */
  async open<T>(open: () => T | Promise<T>): Promise<T> {
    try {
      return await open()
    } catch (error) {
      await this.abort(error as Error)
      throw error
    }
  }

  /** Closes a device whose state must not be saved. Ignores further errors. */
  async abort(error: Error): Promise<void> {
    await (this.#closed ??= this.#close(error)).catch(() => {})
  }

  /** Rejects with the first error of a step. May be called twice. */
  close(): Promise<void> {
    return (this.#closed ??= this.#close(undefined))
  }

  async #close(reason: Error | undefined): Promise<void> {
    this.#isClosing = true
    const errors: unknown[] = reason ? [reason] : []
    for (const step of [() => this.closing.emit(reason), ...[...this.#steps.values()].flat()]) {
      try {
        await step(errors.length === 0)
      } catch (error) {
        errors.push(error)
      }
    }
    if (errors.length > 0) throw errors[0]
  }
}
