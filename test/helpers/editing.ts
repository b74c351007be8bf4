/**
 * Several devices save, append to and resolve the same two files, and sync in random order, all derived from a seed. In
 * the end the trees must be equal, and a text may be missing only if a program that saw it removed it.
 */
import type { Op } from '../../lib/log/ops.js'
import { wholeContent } from '../../lib/tree/clone-content.js'
import { isConflictName, plainName } from '../../lib/tree/conflict-name.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { line, toldBy } from './appending.js'
import { Programs, TestDevice } from './device.js'
import { compareAll, exchangeAll, Witnesses } from './merging.js'
import { withDrawnKnobs } from './knobs.js'

export interface EditCourse {
  devices: number
  steps: number
  /** Whether entries become final during the run. */
  settles: boolean
  /**
   * The step at which the first device enables the feature `saves`. The others state no basis until they learn of it.
   */
  beginsAt?: number
  /** Each step is checked by a witness. */
  witnessed?: boolean
}

const FILES = ['f', 'g']

/** A program on a device. Each method is one system call, and does nothing if that call would fail. */
class Editor {
  readonly #device: TestDevice
  readonly #texts: { count: number }

  constructor(device: TestDevice, texts: { count: number }) {
    this.#device = device
    this.#texts = texts
  }

  write(name: string, how: 'whole' | 'start' | 'line' | 'raw'): void {
    const device = this.#device
    const ino = device.child(name) || device.make(name)
    const { size } = device.t.tree.get(ino)!
    const op = line(device, ino, ++this.#texts.count, 10, how === 'line' ? undefined : how === 'whole' ? 0 : Infinity)
    if (how === 'raw') Object.assign(op, { isRaw: true, size: size + 10, pieces: [{ ...op.pieces[0], off: size }] })
    device.submit(op)
  }

  /** Like copy_file_range(2). */
  copy(from: string, to: string): void {
    const { tree, rows, chunks } = this.#device.t
    const [source, target] = [from, to].map((name) => tree.get(this.#device.child(name)))
    if (!source || !target || source.size === 0) return
    const ops = wholeContent({
      ino: target.ino,
      base: () => target.version,
      size: source.size,
      extents: rows.allExtents(source.ino),
      chunk: (num) => ({ ...chunks.identity(num)!, num, seg: 0, off: 0 }),
      mtime: TIME,
      ctime: TIME,
    })
    for (const op of ops) this.#device.submit(op)
  }

  rename(from: string, to: string): void {
    const ino = this.#device.child(from)
    if (ino && ino !== this.#device.child(to)) this.#device.rename(from, to)
  }

  rm(name: string): void {
    if (this.#device.child(name)) this.#device.unlink(name)
  }

  link(from: string, to: string): void {
    this.#submit({ type: 'link', ino: this.#device.child(from), parent: ROOT_INO, name: Buffer.from(to), time: TIME })
  }

  exchange(one: string, other: string): void {
    const [ino, over] = [this.#device.child(one), this.#device.child(other)]
    if (!over || ino === over) return
    const names = { parent: ROOT_INO, name: Buffer.from(one), newParent: ROOT_INO, newName: Buffer.from(other) }
    this.#submit({ type: 'rename', ...names, ino, over, exchange: true, time: TIME })
  }

  #submit(op: Op & { ino: number }): void {
    if (op.ino) this.#device.submit(op)
  }
}

const TIME = { sec: 1, nsec: 0 }

type Call = (editor: Editor) => void

/** Picks a program's next calls. If `copy` is given, it is a conflict copy of `f`. */
function draw(p: Programs, f: string, copy: string | undefined): Call[] {
  const write =
    (name: string, how: Parameters<Editor['write']>[1] = 'whole'): Call =>
    (e) =>
      e.write(name, how)
  const rename =
    (from: string, to: string): Call =>
    (e) =>
      e.rename(from, to)
  const rm =
    (name: string): Call =>
    (e) =>
      e.rm(name)
  const [backup, tmp] = [`${f}~`, `${f}.tmp`]
  if (copy) {
    return p.pick<Call[]>([
      [rm(copy)],
      [rm(f)],
      [rename(copy, f)],
      [rename(copy, `${f}2`)],
      [write(f), rm(copy)],
      [write(copy, 'line')],
      [(e) => e.copy(copy, f), rm(copy)],
    ])
  }
  return p.pick<Call[]>([
    [write(f)],
    [write(f, 'start')],
    [write(f, 'line')],
    [write(f, 'line')],
    [write(f, 'line')],
    [write(f, 'raw')],
    [rm(f), write(f, 'line')],
    [rename(f, `${f}.1`), write(f, 'line')],
    [write(tmp), rename(tmp, f)],
    [rename(f, backup), write(f), rm(backup)],
    [rename(f, backup), write(f)],
    [rm(backup), (e) => e.link(f, backup), write(tmp), rename(tmp, f)],
    [write(tmp), (e) => e.exchange(tmp, f), rm(tmp)],
  ])
}

/** For each text, the number of file names under which it appears. */
function textsOf(device: TestDevice): Map<number, number> {
  device.t.rows.flush()
  const query = `SELECT c.h, sum(i.nlink) FROM extent e JOIN chunk c ON c.num = e.chunk JOIN inode i ON i.ino = e.ino
    WHERE i.nlink > 0 GROUP BY c.h`
  const rows = device.t.db.sql.prepare(query).raw(true).all() as [Buffer, number][]
  return new Map(rows.map(([h, count]) => [h.readUInt32LE(1), count]))
}

/** Runs one seed, and throws if a check fails. */
export const runEdits = withDrawnKnobs(playEdits)

function playEdits(seed: number, course: EditCourse): void {
  const p = new Programs(seed)
  const devices = Array.from({ length: course.devices }, (_, i) => new TestDevice(i + 1, 1000 + p.below(2000)))
  const texts = { count: 0 }
  const pending = new Map<TestDevice, Call[]>(devices.map((d) => [d, []]))
  const removed = new Set<number>()
  const witnesses = new Witnesses(course.witnessed ? devices : [])
  for (const d of devices) {
    d.engine.appliesInPlace = d.inc % 2 === 1
    d.isWriting = d.inc === 1 + (seed % 4)
    d.statesBasis = course.beginsAt === undefined
  }
  try {
    for (let step = 0; step < course.steps; step++) {
      if (step === course.beginsAt) devices[0].statesBasis = true
      const d = p.pick(devices)
      const calls = pending.get(d)!
      if (calls.length === 0) {
        const copies = p.below(3) === 0 ? d.names().filter((name) => isConflictName(Buffer.from(name))) : []
        const copy = copies.length > 0 ? p.pick(copies) : undefined
        calls.push(...draw(p, copy ? plainName(Buffer.from(copy)).toString() : p.pick(FILES), copy))
      }
      const before = textsOf(d)
      calls.shift()!(new Editor(d, texts))
      witnesses.check(d)
      const after = textsOf(d)
      for (const [text, count] of before) if ((after.get(text) ?? 0) < count) removed.add(text)
      d.clockMs += p.below(50)
      if (p.below(2) === 0) d.commit()
      if (p.below(4) === 0) {
        const from = p.pick(devices.filter((other) => other !== d))
        const isAll = p.below(2) === 0
        d.pull(from, isAll ? Infinity : 1 + p.below(3))
        d.statesBasis ||= isAll && from.statesBasis
      }
      if (step % 40 === 39) {
        d.commit()
        d.t.rows.reload()
        d.engine.reload()
      }
      if (course.settles && p.below(6) === 0) {
        d.commit(true)
        d.engine.settle(devices.map((other) => [other.inc]))
      }
    }
    exchangeAll(devices)
    compareAll(devices)
    const there = textsOf(devices[0])
    const lost = Array.from({ length: texts.count }, (_, i) => i + 1).filter((n) => !there.has(n) && !removed.has(n))
    if (lost.length > 0 && course.beginsAt === undefined) throw new Error(`these texts are lost: ${lost.join(' ')}`)
  } catch (error) {
    const text = error instanceof Error ? error.message : String(error)
    const logs = devices.map(toldBy).join('\n')
    throw new Error(`seed ${seed}, ${JSON.stringify(course)}: ${text}\n${logs}`, { cause: error })
  } finally {
    for (const d of [...devices, witnesses]) d.close()
  }
}
