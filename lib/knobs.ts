/**
 * Sizes that tests make small, so that a few files reach the code that otherwise runs only beyond a full batch, page or
 * cache. The idea is from FoundationDB's simulation. docs/internals/simulation.md explains how to use them.
 *
 * A knob keeps its real value unless a test turns it, or the environment variable DFS_KNOBS holds a seed. Its value
 * never changes while a drive is open, and nothing that is stored or sent may depend on it for its meaning.
 */
import { createHash } from 'node:crypto'

export interface Knob {
  readonly name: string
  readonly real: number
  /** The smallest value with which the code is correct and makes progress. */
  readonly min: number
  /** Read it where it is used: a copy in a module's constant would miss a test's change. */
  readonly value: number
}

export type KnobChooser = (knob: Knob) => number

/** Each seed turns one of these shares of the knobs. Some faults need a small size next to a large one. */
const SHARES = [0, 0.25, 0.5, 0.5, 0.75, 0.75, 1, 1]
/** A drawn value is at most this multiple of the minimum. Half of them are below three times the minimum. */
const MAX_TIMES = 64

const knobs = new Map<string, { -readonly [Key in keyof Knob]: Knob[Key] }>()
let choose: KnobChooser = process.env.DFS_KNOBS ? drawnFrom(process.env.DFS_KNOBS) : ({ real }) => real

/** Declares a knob. By convention, `name` is the file's name, a dot, and the constant's name. */
export function knob(name: string, real: number, min = 1): Knob {
  if (knobs.has(name) || min > real) throw new Error(`invariant: the knob ${name} is not unique, or below its minimum`)
  const declared = { name, real, min, value: real }
  declared.value = choose(declared)
  knobs.set(name, declared)
  return declared
}

/** The knobs of the modules that are loaded. */
export function allKnobs(): Knob[] {
  return [...knobs.values()]
}

/** Sets all knobs, including those of modules that are loaded later. Returns a function that undoes this. */
export function turnKnobs(chooser: KnobChooser): () => void {
  const before = choose
  choose = chooser
  for (const one of knobs.values()) one.value = choose(one)
  return () => void turnKnobs(before)
}

/** Draws small values from a seed. A knob's value does not depend on which other knobs exist. */
export function drawnFrom(seed: number | string): KnobChooser {
  const share = SHARES[Math.floor(fraction(`${seed}`) * SHARES.length)]
  return ({ name, real, min }) => {
    if (fraction(`${seed} turns ${name}`) >= share) return real
    return Math.min(real, Math.round(min * MAX_TIMES ** (fraction(`${seed} sets ${name}`) ** 2)))
  }
}

/** Maps a text to a number from 0 up to 1. */
function fraction(text: string): number {
  return createHash('sha256').update(text).digest().readUInt32LE() / 2 ** 32
}
