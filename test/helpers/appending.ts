/** Simulates devices that append to files among other operations, and checks the invariants after a full sync. */
import { INO_HIGH, type ContentOp } from '../../lib/log/ops.js'
import { UnstableEntries } from '../../lib/order/causal/unstable-entries.js'
import { ROOT_INO, S_IFREG } from '../../lib/tree/inode.js'
import { COPY_INO } from '../../lib/tree/merge.js'
import { undo } from '../../lib/tree/undo.js'
import { decodeUndo } from '../../lib/tree/undo-record.js'
import { Programs, TestDevice } from './device.js'
import { compareAll, exchangeAll } from './merging.js'
import { TestTree } from './tree.js'
import { withDrawnKnobs } from './knobs.js'

/**
 * The workload `what` is one of:
 * - 'appends': only appends, all to one file
 * - 'writes': that file is also overwritten, truncated and emptied
 * - 'all': any operation
 */
export interface AppendCourse {
  devices: number
  steps: number
  settles: boolean
  what: 'appends' | 'writes' | 'all'
}

/** A content op for line `n`. The chunk hash encodes `n`, so that the line can be identified later. */
export function line(d: TestDevice, ino: number, n: number, length: number, cut?: number): ContentOp {
  const inode = d.t.tree.get(ino)!
  const h = Buffer.alloc(32, 9)
  h.writeUInt32LE(n, 1)
  const time = { sec: Math.floor(d.clockMs / 1000), nsec: 0 }
  const base = {
    type: 'content',
    ino,
    base: inode.version,
    cut: Infinity,
    chunks: [{ id: Buffer.from(h).reverse(), h, len: 4096 }],
    mtime: time,
    ctime: time,
  } as const
  const pieces = [{ off: 0, len: length, chunk: 0, coff: 0 }]
  return cut === undefined
    ? { ...base, chunks: [...base.chunks], size: length, pieces, appends: true }
    : { ...base, chunks: [...base.chunks], cut, size: Math.max(length, Math.min(cut, inode.size)), pieces }
}

/** The numbers of the lines in all linked files, once per occurrence. */
function linesOf(d: TestDevice): number[] {
  d.t.rows.flush()
  const rows = d.t.db.sql
    .prepare(
      'SELECT c.h AS h, e.len AS len FROM extent e JOIN chunk c ON c.num = e.chunk JOIN inode i ON i.ino = e.ino WHERE i.nlink > 0 ORDER BY e.ino, e.off',
    )
    .all() as { h: Buffer }[]
  return rows.filter((r) => r.h[0] === 9).map((r) => r.h.readUInt32LE(1))
}

/** For each line, the linked files that contain it. */
function placesOf(d: TestDevice): Map<number, Set<number>> {
  const query = `SELECT c.h, e.ino FROM extent e JOIN chunk c ON c.num = e.chunk JOIN inode i ON i.ino = e.ino
    WHERE i.nlink > 0`
  const places = new Map<number, Set<number>>()
  for (const [h, ino] of d.t.db.sql.prepare(query).raw(true).all() as [Buffer, number][]) {
    const n = h.readUInt32LE(1)
    if (h[0] === 9) places.set(n, (places.get(n) ?? new Set<number>()).add(ino))
  }
  return places
}

/** Runs one seed, and throws if a check fails. */
export const runAppends = withDrawnKnobs(playAppends)

function playAppends(seed: number, c: AppendCourse): void {
  const p = new Programs(seed, true, seed % 2 === 0)
  const devices = Array.from({ length: c.devices }, (_, i) => new TestDevice(i + 1, 1000 + p.below(5000)))
  for (const d of devices) d.engine.appliesInPlace = d.inc % 2 === 1
  for (const d of devices) d.isWriting = d.inc === 1 + (seed % 4)
  try {
    const log = devices[0].make('log')
    exchangeAll(devices)
    let lines = 0
    const appended: number[] = []
    // Lines removed by a program that had seen them.
    const taken = new Set<number>()
    // A file and its conflict copy share lines, so two devices may together remove a line from all files.
    const takenFrom = new Map<number, Map<number, TestDevice>>()
    for (let i = 0; i < c.steps; i++) {
      const d = p.pick(devices)
      const kind = p.below(10)
      const files = (d.t.rows.flush(),
      d.t.db.sql.prepare('SELECT ino FROM inode WHERE nlink > 0 AND mode & 0xf000 = ? ORDER BY ino').all(S_IFREG) as {
        ino: number
      }[]).map((r) => r.ino)
      const ino = c.what === 'all' ? files[p.below(files.length)] : log
      const before = linesOf(d)
      const placesBefore = placesOf(d)
      if (c.what === 'all' && (kind < 4 || ino === undefined)) p.step(d)
      else if (c.what === 'writes' && kind < 2)
        d.submit(line(d, ino, ++lines, 1 + p.below(60), p.below(2) === 0 ? 0 : 1 + p.below(300)))
      else {
        appended.push(++lines)
        if (d.submit(line(d, ino, lines, 1 + p.below(60))) !== '') throw new Error('an append was refused')
      }
      const after = new Set(linesOf(d))
      for (const n of before) if (!after.has(n)) taken.add(n)
      const places = placesOf(d)
      for (const [n, files] of placesBefore) {
        const left = [...(places.get(n) ?? [])]
        const others = takenFrom.get(n) ?? new Map<number, TestDevice>()
        for (const file of files) if (!left.includes(file)) takenFrom.set(n, others.set(file, d))
        if (left.length < files.size && left.every((file) => (others.get(file) ?? d) !== d)) taken.add(n)
      }
      d.clockMs += p.below(50)
      if (p.below(3) === 0) d.commit()
      if (p.below(5) === 0) d.pull(p.pick(devices.filter((o) => o !== d)), 1 + p.below(3))
      if (i % 50 === 49) {
        // Simulate a restart: reload all state from the tables.
        d.commit()
        d.t.rows.reload()
        d.engine.reload()
      }
      if (c.settles && p.below(15) === 0) {
        d.commit(true)
        d.engine.settle(devices.map((o) => [o.inc]))
      }
    }
    exchangeAll(devices)
    compareAll(devices)
    const there = linesOf(devices[0])
    const lost = Array.from({ length: lines }, (_, i) => i + 1).filter((n) => !there.includes(n) && !taken.has(n))
    if (lost.length > 0) throw new Error(`nobody who saw them has taken away ${lost.join(' ')}`)
    const twice = devices[0].t.db.sql
      .prepare(
        'SELECT e.ino, hex(c.h) FROM extent e JOIN chunk c ON c.num = e.chunk GROUP BY e.ino, e.chunk, e.coff HAVING count(*) > 1',
      )
      .all()
    if (c.what !== 'all' && twice.length > 0) throw new Error(`something is in a file twice: ${JSON.stringify(twice)}`)
    if (c.what === 'appends') {
      if (devices[0].names().length !== 1) throw new Error(`there are copies: ${devices[0].names().join(', ')}`)
      if (JSON.stringify([...there].sort(byNumber)) !== JSON.stringify(appended))
        throw new Error(`appended ${appended.join(' ')}, there are ${there.join(' ')}`)
    }
    if (!c.settles) for (const d of devices) takeAllBack(d)
  } catch (e) {
    throw new Error(
      `seed ${seed}, ${JSON.stringify(c)}: ${e instanceof Error ? e.message : String(e)}\n${devices.map(toldBy).join('\n')}`,
      { cause: e },
    )
  } finally {
    for (const d of devices) d.close()
  }
}

/** Describes the entries that a device has written, each with the entries that it had seen. */
export function toldBy(d: TestDevice): string {
  return d.logs
    .get(d.inc)!
    .map(
      (e) =>
        `${d.inc}.${e.seq} at ${e.clockMs} after ${e.context.map((c) => c.join('.')).join(' ') || 'nothing new'}: ${e.ops
          .map((op, i) => {
            if (op.type !== 'content') return JSON.stringify(op, readable)
            const n = op.chunks[0].h.readUInt32LE(1)
            return `${op.appends ? 'append' : `write cut ${op.cut}`} ${n}, ${op.size} bytes, id ${d.inc}/${e.first + i} base ${Math.floor(op.base / INO_HIGH)}/${op.base % INO_HIGH} ino ${idOf(op.ino)}`
          })
          .join('; ')}`,
    )
    .join('\n')
}

function idOf(n: number): string {
  return `${Math.floor(n / INO_HIGH)}/${n % INO_HIGH < COPY_INO ? '' : 'copy '}${n % COPY_INO}`
}

function readable(key: string, value: unknown): unknown {
  if (key === 'time') return undefined
  if (typeof value === 'number' && value >= INO_HIGH) return idOf(value)
  const bytes = value as { type?: string; data: number[] } | null
  return bytes?.type === 'Buffer' ? Buffer.from(bytes.data).toString() : value
}

function byNumber(a: number, b: number): number {
  return a - b
}

/** Undoes all records in reverse order, and checks that the tree is in its initial state with no appends recorded. */
function takeAllBack(d: TestDevice): void {
  const placed = new UnstableEntries(d.t.db)
  for (const e of [...d.engine.timeline.tail].reverse())
    for (const record of decodeUndo(placed.undo(e)).reverse()) undo(d.t.rows, record)
  const began = new TestTree()
  try {
    if (d.t.dump(true) !== began.dump(true)) throw new Error(`device ${d.inc}: taken back, the tree is not as it began`)
    if (d.t.db.sql.prepare('SELECT 1 FROM appended').get())
      throw new Error(`device ${d.inc}: taken back, there are runs left`)
  } finally {
    began.close()
  }
}

export { INO_HIGH, ROOT_INO }
