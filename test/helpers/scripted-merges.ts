/**
 * Plays scripts of whole saves under the rules of `merge-2`, which apply while a drive has a device of release 1.0. Each
 * device must end with the tree of one that applies all entries once, in order. convergence/ checks the current rules.
 *
 * A script is a list of steps such as `1 append f 0`: a device, an action, a file and a variant. A file is a name, or
 * the index of a conflict copy.
 */
import { ROOT_INO } from '../../lib/tree/inode.js'
import { line } from './appending.js'
import { TestDevice } from './device.js'
import { compareAll, exchangeAll } from './merging.js'

interface Step {
  d: TestDevice
  all: TestDevice[]
  name: string
  /** 0 if the name is free. */
  ino: number
  variant: number
}

const LINE_BYTES = 10

const timeOf = (d: TestDevice) => ({ sec: Math.floor(d.clockMs / 1000), nsec: 0 })
const opened = ({ d, name, ino }: Step) => ino || d.make(name)
const put = ({ d, variant }: Step, ino: number, cut?: number) => d.submit(line(d, ino, variant, LINE_BYTES, cut))
const settle = ({ d, all }: Step) => d.engine.settle(all.map(({ inc }) => [inc]))
const temporary = ({ d }: Step) => d.child(`tmp${d.inc}`) || d.make(`tmp${d.inc}`)

function replace(step: Step, cut?: number): void {
  put(step, temporary(step), cut)
  step.d.rename(`tmp${step.d.inc}`, step.name)
}

const CHANGES: Record<string, (step: Step) => unknown> = {
  append: (step) => put(step, opened(step)),
  write: (step) => put(step, opened(step), 0),
  patch: (step) => put(step, opened(step), Infinity),
  empty: ({ d, ino }) => ino && d.submit({ ...line(d, ino, 0, 0, 0), chunks: [], pieces: [] }),
  download: ({ d, ino, variant }) => {
    if (!ino) return
    const op = line(d, ino, variant, LINE_BYTES, Infinity)
    const off = d.t.tree.get(ino)!.size
    d.submit({ ...op, size: off + LINE_BYTES, pieces: [{ ...op.pieces[0], off }], isRaw: true })
  },
  replace: (step) => replace(step, 0),
  relog: (step) => replace(step),
  backup: (step) =>
    step.ino &&
    step.d.rename(step.name, 'f~') === '' &&
    put(step, opened({ ...step, ino: step.d.child(step.name) }), 0),
  exchange: (step) => {
    const { d, ino: over } = step
    if (!over) return
    const [ino, name, newName] = [temporary(step), Buffer.from(`tmp${d.inc}`), Buffer.from(step.name)]
    put(step, ino, 0)
    const dirs = { parent: ROOT_INO, newParent: ROOT_INO }
    d.submit({ type: 'rename', ...dirs, name, newName, ino, over, exchange: true, time: timeOf(d) })
    d.unlink(`tmp${d.inc}`)
  },
  rm: ({ d, name, ino }) => ino && d.unlink(name),
}

const EVENTS: Record<string, (step: Step) => unknown> = {
  pull: (step) => {
    step.d.pull(step.all[(step.d.inc + (step.variant % (step.all.length - 1))) % step.all.length])
    step.d.commit(true)
    if (step.d.inc === 1) settle(step)
  },
  /** All devices meet, but only this one learns that everything is final. */
  sync: (step) => {
    exchangeAll(step.all)
    for (const d of step.all) d.commit(true)
    exchangeAll(step.all)
    settle(step)
  },
}

/** Throws if the trees differ. */
function play(script: readonly string[]): void {
  const count = Math.max(2, ...script.map((step) => parseInt(step)))
  const all = Array.from({ length: count }, (_, i) => new TestDevice(i + 1))
  const reference = new TestDevice(count + 1)
  for (const d of all) d.t.notesBasis = (feature) => feature !== 'merge-3'
  all[1].engine.appliesInPlace = false
  try {
    script.forEach((step, i) => {
      const [device, action, file = 'f', variant = 0] = step.split(' ')
      const d = all[Number(device) - 1]
      for (const one of all) one.clockMs = 1000 * (i + 2)
      const name = /^\d/.test(file) ? (d.names().filter((n) => n.includes('(conflict'))[Number(file)] ?? 'f') : file
      ;(CHANGES[action] ?? EVENTS[action])({ d, all, name, ino: d.child(name), variant: Number(variant) })
      d.commit()
      if (action === 'sync' && new Set(all.map((one) => one.dump())).size > 1) compareAll(all)
    })
    exchangeAll(all)
    reference.pull(all[0])
    compareAll([reference, ...all])
  } finally {
    for (const d of [reference, ...all]) d.close()
  }
}

/** The error message, or undefined if the script passes. */
export function failureOf(script: readonly string[]): string | undefined {
  try {
    play(script)
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}
