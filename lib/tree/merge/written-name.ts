/** Chooses the hard link beside which a file's conflict copy lies (docs/internals/merging.md, "Conflict copies"). */
import { ROOT_INO, type MergeInode, type MergeState, type Place } from './state.js'

const TRASH = /^\.trash/i

/**
 * The name through which the first of the ops `writes` was made, or else the next one. A name in a trash comes last, and
 * one in another hidden folder is used only if it was written to.
 */
export function writtenName(state: MergeState, inode: MergeInode, writes: number[]): Place | undefined {
  if (inode.nlink < 2 || !state.isMerge4) return state.placeOf(inode)
  const ranked = state.placesOf(inode).map((place) => {
    const folders = foldersAbove(state, place)
    const written = writes.findIndex((id) => isWrittenThrough(state, id, place))
    return {
      place,
      isInTrash: Number(folders.some((name) => TRASH.test(name))),
      written: written < 0 ? writes.length : written,
      isHidden: Number(folders.some((name) => name.startsWith('.'))),
    }
  })
  return ranked.sort((a, b) => a.isInTrash - b.isInTrash || a.written - b.written || a.isHidden - b.isHidden)[0].place
}

/** An op states no name if its device knew only one. */
function isWrittenThrough(state: MergeState, id: number, place: Place): boolean {
  const op = state.opOf(id)
  if (op?.type !== 'content') return false
  const stated = op.rules?.writtenName
  if (!stated) return state.viewOf(id)!.sees(Math.abs(place.op))
  return state.resolve(stated.parent) === place.parent && stated.name.equals(place.name)
}

function foldersAbove(state: MergeState, { parent }: Place): string[] {
  const names: string[] = []
  for (let ino = parent; ino !== ROOT_INO;) {
    const place = state.placeOf(state.get(ino)!)!
    names.push(place.name.toString('latin1'))
    ino = place.parent
  }
  return names
}
