/** What dfs does for a log that was joined while a program had it open (lib/vfs/), and for lines after a resync. */
import { chunksOf, movedOrigin, type ContentOp, type Op } from '../../../lib/log/ops.js'
import { originOf } from '../../../lib/log/origin.js'
import { writing } from '../../../lib/tree/clone-content.js'
import { INO_HIGH, type Inode } from '../../../lib/tree/inode.js'
import { slice } from '../../../lib/tree/seen-file.js'
import { find, LINE_BYTES, timeOf } from './calls.js'
import type { Device } from './device.js'
import { linesOf } from './view.js'

const submit = (d: Device, op: Op): boolean => d.engine.submitNow(op) === ''

/** The open file, if it is a conflict copy, with its original, and the offset of its first line that this lacks. */
function openCopy(d: Device): { log: Inode; file: Inode; from: number } | undefined {
  const { tree } = d
  const [log, file] = [tree.get(d.handle), tree.get(tree.rows.conflicts.get(d.handle)?.of ?? 0)]
  if (log?.nlink !== 1 || !file?.isFile || file.nlink === 0) return undefined
  const isMissing = linesOf(d, log).map((text) => !linesOf(d, file).includes(text))
  const first = isMissing.includes(true) ? isMissing.indexOf(true) : isMissing.length
  return isMissing.slice(first).every(Boolean) ? { log, file, from: first * LINE_BYTES } : undefined
}

function gathering(identify: (d: Device, log: Inode, from: number) => Partial<ContentOp>): (d: Device) => boolean {
  return (d) => {
    const copy = openCopy(d)
    if (!copy || copy.from === copy.log.size) return false
    const { log, file, from } = copy
    const { rows } = d.tree
    const isOwn = (op: number): boolean => Math.floor(op / INO_HIGH) === Math.floor(d.nextId / INO_HIGH)
    if (!rows.appended.of(log.ino).every(({ op, off }) => off < from || isOwn(op))) return false
    const [op] = writing({
      ino: file.ino,
      base: () => file.version,
      size: log.size - from,
      extents: slice(rows.allExtents(log.ino), from, log.size, 0),
      chunk: (num) => ({ ...rows.chunks.identity(num)!, num, seg: 0, off: 0 }),
      mtime: timeOf(d),
      ctime: timeOf(d),
    })
    return submit(d, { ...op, appends: true, ...identify(d, log, from) })
  }
}

export const LOG_MOVES: Record<string, (d: Device) => boolean> = {
  /** Gives the open log its conflict name back. */
  relink(d) {
    const log = d.tree.get(d.handle)
    const lost = log && d.tree.lostName(log)
    const dir = lost && d.tree.get(lost.dir)
    if (!dir?.nlink || d.tree.lookup(dir, lost!.name) !== 0) return false
    return submit(d, { type: 'link', ino: d.handle, parent: dir.ino, name: lost!.name, time: timeOf(d) })
  },
  /** Moves its further lines to the file that has its name. */
  gather: gathering((d, log, from) => ({ moved: d.applier.linesFrom(log, from) })),
  /** The same op as release 1.2 wrote it. */
  'gather-1.2': gathering((d, log, from) => {
    const first = d.tree.rows.appended.of(log.ino).find(({ off }) => off === from)
    return first ? { again: movedOrigin(d.applier.order.to.originOf(first.op)!) } : {}
  }),
  /** Removes it, if that file has all its lines. */
  retire(d) {
    const copy = openCopy(d)
    if (!copy || copy.from < copy.log.size) return false
    const { ino, parent } = copy.log
    const place = d.tree.rows.findName(parent, ino)!
    const name = d.tree.openName(place.key, place.name)
    return submit(d, {
      type: 'unlink',
      parent: place.parent,
      name,
      ino,
      dir: false,
      time: timeOf(d),
      facts: { reason: 'joined-log' },
    })
  },
}

/** Repeats the last append of `other` in the file `f`, if `d` lacks it, as a copy of that device does after a resync. */
export function repeatAppend(d: Device, other: Device): boolean {
  d.commit()
  const entry = d.lacks(other).findLast(({ log }) => log === other.id)
  const [op, file] = [entry && d.opsOf(entry).at(0), find(d, 'f').inode]
  if (op?.type !== 'content' || !op.appends || !file?.isFile) return false
  const known = d.entries.flatMap((one) => d.opsOf(one)).flatMap(chunksOf)
  if (op.chunks.some(({ h }) => known.some((chunk) => chunk.h.equals(h)))) return false
  const again = originOf(op, entry!.first, Buffer.alloc(16, other.id))
  return submit(d, { ...op, ino: file.ino, base: file.version, again })
}
