/**
 * Ends the clashes between files that had one name only because their directories were united (namesakes.ts). A displaced
 * file gets its name back, a file that was dropped as equal returns, and joined logs part.
 */
import type { Time } from '../../clock.js'
import { plainName } from '../conflict-name.js'
import { listIfMarked } from './listing.js'
import { isCopyNumber } from './numbers.js'
import { lastNamingOf, markOf, wasRemoved } from './placements.js'
import type { Side, Sides } from './sides.js'
import type { Entry, MergeInode, MergeState } from './state.js'
import type { MergeSteps } from './steps.js'

/** A name of the united directory, and where it has gone. */
export interface Parted extends Entry {
  side: Side
}

export interface Separation {
  sides: Sides
  united: MergeInode
  dirs: Record<Side, MergeInode>
  parted: Parted[]
}

export function endClashes(state: MergeState, steps: MergeSteps, separation: Separation, time: Time): void {
  const { sides } = separation
  const named = new Map([...restoreNames(state, separation, time), ...restoreDropped(state, separation, time)])
  const files = new Set([...separation.parted.map(({ ino }) => ino), ...named.values()])
  for (const ino of files) {
    const file = state.linked(ino)
    for (const other of file?.isFile ? sourcesOf(state, file) : []) {
      // A file that is still listed may be removed in the belief that the other one has its lines.
      if (state.conflictOf(other.ino) || sides.of(other.ino) === sides.of(ino)) continue
      steps.versions.dropShared(file!, other)
    }
  }
}

/** The other named files to which lines of this one were appended. */
function sourcesOf(state: MergeState, file: MergeInode): Set<MergeInode> {
  const sources = state.runs(file).flatMap(({ op }) => {
    const append = state.opOf(op)
    return (append?.type === 'content' && append.ino !== file.ino && state.linked(append.ino)) || []
  })
  return new Set(isCopyNumber(file.ino) ? [] : sources)
}

/** Both functions return the files that have got their names back, each with the file that had taken it. */
function restoreNames(state: MergeState, { sides, dirs, parted }: Separation, time: Time): [number, number][] {
  const restored: [number, number][] = []
  for (const { ino, name, op, side } of parted) {
    const conflict = isCopyNumber(ino) ? undefined : state.conflictOf(ino)
    if (!conflict?.of || sides.of(conflict.of) === side) continue
    const placement = sides.placementOf(ino, op)
    const [dir, wanted] = [dirs[side], placement?.name ?? plainName(name)]
    const holder = state.at(dir, wanted)
    if (holder && holder.ino !== ino) state.setConflict(ino, { ...conflict, of: holder.ino })
    if (holder || wasRemoved(state, ino)) continue
    state.take(dir, name)
    state.put(dir, wanted, ino, markOf(placement), null)
    state.touchNames(dir, 0)
    state.stamp(dir, time)
    state.setConflict(ino, null)
    const file = state.get(ino)!
    if (!file.isDir && file.nlink > 1) listIfMarked(state, file, conflict)
    restored.push([ino, conflict.of])
  }
  return restored
}

function restoreDropped(state: MergeState, { sides, united, dirs }: Separation, time: Time): [number, number][] {
  const restored: [number, number][] = []
  for (const placement of sides.placements().reverse()) {
    const { id, ino, parent, name } = placement
    const [file, side] = [state.get(ino), sides.numbers.get(parent)!]
    const conflict = file?.nlink === 0 && !isCopyNumber(ino) ? state.conflictOf(ino) : undefined
    if (!file || !conflict || state.graveOf(file)?.parent !== united.ino) continue
    if (lastNamingOf(state, ino) !== id || sides.of(conflict.of) === side || state.at(dirs[side], name)) continue
    state.name(file, dirs[side], name, markOf(placement), time)
    state.stamp(dirs[side], time)
    state.setConflict(ino, null)
    restored.push([ino, conflict.of])
  }
  return restored
}
