/**
 * The footprint of an op lists all that it has read and changed. Two ops depend on each other if one writes an inode
 * that the other uses, or if both use the same name. Independent ops can change places: the tree is the same, and so
 * are the rows that each finds, its decisions and its undo record.
 *
 * Ops on different names of one directory are independent, although they share its link count and times. Undo records
 * hold only the difference of the count. No rule reads the times, and rework.ts corrects them.
 *
 * Rules also search the log for concurrent ops on an inode. That counts as reading the inode, and an op counts as writing
 * the inodes that it names, even if it has no effect.
 */
import type { Op } from '../../log/ops.js'
import type { UndoRecorder } from '../../tree/undo-record.js'
import { kindOfUse, subjectOf, USE, useOf, Uses, type Use } from '../../tree/uses.js'
import type { Reader, Writer } from '../../util/codec.js'

/** Raise it when stored footprints may lack something that the rules depend on. */
const FORMAT = 1

export type Footprint = readonly Use[]

/** The footprint of an op that has just been applied with this recorder. */
export function footprintOf(op: Op, { images, uses }: UndoRecorder): Footprint {
  addNamed(op, uses)
  for (const image of images) {
    if (image.t === 'dentry') {
      uses.read(image.parent)
      uses.name(image.key)
      if (image.old) uses.write(image.old.ino)
    } else if (image.t === 'names') {
      uses.read(image.ino)
      uses.add(USE.times, image.ino)
      if (!uses.stamped.includes(image.ino)) uses.add(USE.keptTimes, image.ino)
    } else {
      uses.write(image.ino)
      if (image.t === 'conflict' && image.old) uses.write(image.old.of)
    }
  }
  return uses.all
}

/** The part of its footprint that is known before an op is applied. */
export function namedBy(op: Op): Footprint {
  const uses = new Uses()
  addNamed(op, uses)
  return uses.all
}

function addNamed(op: Op, uses: Uses): void {
  if (!('ino' in op) || op.type === 'lock' || op.type === 'stamp' || op.type === 'close') return
  uses.write(op.ino)
  if ('parent' in op) uses.read(op.parent)
  if (op.type === 'rename') {
    uses.write(op.over)
    uses.read(op.newParent)
  }
  const basis = 'basis' in op ? op.basis : undefined
  if (basis?.replaces) uses.write(basis.replaces.ino)
  for (const { ino } of basis?.keeps ?? []) uses.write(ino)
}

/** The uses that make another op depend on one with this footprint. */
export function rivalsOf(footprint: Footprint): Use[] {
  const rivals: Use[] = []
  for (const use of footprint) {
    const kind = kindOfUse(use)
    if (kind === USE.name) rivals.push(use)
    else if (kind === USE.read) rivals.push(useOf(USE.write, subjectOf(use)))
    else if (kind === USE.write) rivals.push(use, useOf(USE.read, subjectOf(use)))
  }
  return rivals
}

export function isAnswer(use: Use): boolean {
  return kindOfUse(use) >= USE.beforeHorizon
}

export function writeFootprints(w: Writer, footprints: readonly Footprint[]): void {
  w.byte(FORMAT)
  for (const footprint of footprints) {
    w.uint(footprint.length)
    for (const use of footprint) w.uint(use)
  }
}

/** Undefined if another version of dfs has applied the entry. */
export function readFootprints(r: Reader, ops: number): Footprint[] | undefined {
  if (ops > 0 && (r.left === 0 || r.byte() !== FORMAT)) return undefined
  return Array.from({ length: ops }, () => {
    const footprint: Use[] = []
    for (let n = r.uint(); n > 0; n--) footprint.push(r.uint())
    return footprint
  })
}
