/** Turns the knobs of lib/knobs.ts in tests. */
import type { Assert } from 'brittle'
import { allKnobs, drawnFrom, turnKnobs, type KnobChooser } from '../../lib/knobs.js'

/** Gives the named knobs these values, and leaves the others to `others`. Throws for an unknown name or an illegal value. */
export function exactly(values: Record<string, number>, others: KnobChooser = ({ real }) => real): KnobChooser {
  for (const [name, value] of Object.entries(values)) {
    const knob = allKnobs().find((one) => one.name === name)
    if (!knob) throw new Error(`there is no knob ${name}`)
    if (!Number.isInteger(value) || value < knob.min) throw new Error(`${name} must be an integer from ${knob.min} on`)
  }
  return (knob) => values[knob.name] ?? others(knob)
}

/** Restores the knobs that were in effect before the current test turned any. */
let reset: (() => void) | undefined

function turnFor(t: Pick<Assert, 'teardown'>, chooser: KnobChooser): void {
  const undo = turnKnobs(chooser)
  if (reset) return
  reset = undo
  const teardown = (): void => {
    reset?.()
    reset = undefined
  }
  t.teardown(teardown, { force: true, order: Infinity })
}

/** Sets knobs for the rest of a test, or until the next call. No drive may be open. */
export function setKnobs(t: Pick<Assert, 'teardown'>, values: Record<string, number>): void {
  turnFor(t, exactly(values))
}

/** Like `setKnobs`, with the values that a seed draws. */
export function drawKnobs(t: Pick<Assert, 'teardown'>, seed: number): void {
  turnFor(t, drawnFrom(seed))
}

/** Wraps a synchronous function whose first argument is a seed, so that it runs with the knobs of that seed. */
export function withDrawnKnobs<Rest extends unknown[]>(run: (seed: number, ...rest: Rest) => void): typeof run {
  return (seed, ...rest) => {
    const undo = turnKnobs(drawnFrom(seed))
    try {
      run(seed, ...rest)
    } finally {
      undo()
    }
  }
}
