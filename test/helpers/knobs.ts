/** Turns the knobs of lib/knobs.ts in tests. */
import type { Assert } from 'brittle'
import { allKnobs, turnKnobs, type KnobChooser } from '../../lib/knobs.js'

/** Gives the named knobs these values, and leaves the others to `others`. Throws for an unknown name or an illegal value. */
export function exactly(values: Record<string, number>, others: KnobChooser = ({ real }) => real): KnobChooser {
  for (const [name, value] of Object.entries(values)) {
    const knob = allKnobs().find((one) => one.name === name)
    if (!knob) throw new Error(`there is no knob ${name}`)
    if (!Number.isInteger(value) || value < knob.min) throw new Error(`${name} must be an integer from ${knob.min} on`)
  }
  return (knob) => values[knob.name] ?? others(knob)
}

/** Sets knobs for the rest of a test. Call it before the test opens a drive. */
export function setKnobs(t: Assert, values: Record<string, number>): void {
  t.teardown(turnKnobs(exactly(values)), { force: true, order: Infinity })
}
