/** Plays the calls of several devices in every order, and describes the trees that result. */
import { parse, playing, type Script } from './play.js'
import type { Device } from './device.js'
import { namesOf } from './view.js'
import { Witness } from './witness.js'

/** All ways to interleave the calls of the devices 1, 2 and so on. */
export function orders(...calls: Script[]): Script[] {
  if (calls.every(({ length }) => length === 0)) return [[]]
  return calls.flatMap(([first, ...rest], i) =>
    first ? orders(...calls.with(i, rest)).map((later) => [`${i + 1} ${first}`, ...later]) : [],
  )
}

/** The distinct results if the devices play `start` and sync, and then each makes its calls while they are apart. */
export function outcomesOf(start: string, ...calls: string[]): string[] {
  const before = start ? `${start}, 1 sync, ` : ''
  return [...new Set(orders(...calls.map(parse)).map((order) => outcomeOf(before + order.join(', '))))].sort()
}

/**
 * Lists each file with the texts of its lines, such as `d/f=1+2`. `f*` is a conflict name for `f`, and `f?` is such a name
 * that is not listed as a conflict. Throws if a step is impossible, or if a check for convergence, loss or exposure fails.
 */
export function outcomeOf(script: string): string {
  const steps = parse(script)
  const devices = Array.from({ length: Math.max(2, ...steps.map((step) => parseInt(step))) }, () => ({}))
  try {
    return playing(devices, (play) => {
      play.witness = new Witness()
      for (const step of steps) if (!play.step(step)) throw new Error(`${step} is impossible`)
      play.finish()
      return describe(play.devices[0])
    })
  } catch (error) {
    throw new Error(`${script}: ${(error as Error).message}`, { cause: error })
  }
}

export function describe(d: Device): string {
  const names = namesOf(d)
  const listed = new Set(names.flatMap(({ id, isListed }) => (isListed ? id : [])))
  return names
    .filter(({ isFolder }) => !isFolder)
    .map(({ path, id, above, lines }) => {
      const mark = [id, ...above].some((one) => listed.has(one)) ? '*' : '?'
      return `${path.slice(1).replace(/ \(conflict.*?\)/g, mark)}=${lines.join('+')}`
    })
    .sort()
    .join(' ')
}
