/** A change follows its file into a dot folder other than a trash, such as `.github`. Listings omit it, so the user is told. */
import { foldersUpFrom } from '../git/directories.js'
import { isMove } from './recent-ops.js'
import type { Scene } from './scene.js'

/** The steps of this rule. It changes nothing. */
export function* noticeHiddenWork(scene: Scene): Generator<() => void, undefined> {
  /** By item, the move that has hidden it. */
  const hidings = new Map<number, number>()
  for (const ino of scene.ops.renamed) yield () => noteHiding(scene, ino, hidings)
  for (const ino of hidings.size > 0 ? scene.ops.written : []) yield () => check(scene, ino, hidings)
}

function noteHiding({ tree, ops, places, notice }: Scene, ino: number, hidings: Map<number, number>): void {
  const item = tree.get(ino)
  if (!item?.nlink) return
  const move = ops
    .changesOf(ino)
    .filter(isMove)
    .findLast(({ lost, gained }) => places.isHidden(gained) && !places.isHidden(lost))
  const place = move && places.of(item)
  if (!place || !places.isHidden(place) || !places.isOrdinary(item, place)) return
  hidings.set(ino, move.id)
  // Another device has let a save follow its document there.
  const facts = ops.factsOf(move.id)
  if (facts?.reason === 'moved-save' && facts.succession) notice({ kind: 'hidden', ino, op: move.id })
}

function check({ tree, ops, places, notice }: Scene, ino: number, hidings: Map<number, number>): void {
  const inode = tree.get(ino)
  if (!inode?.nlink) return
  for (const item of [inode, ...foldersUpFrom(tree, places.parentOf(inode))]) {
    const hiding = hidings.get(item.ino)
    const isUnaware = (write: number): boolean =>
      !ops.isTidying(write) && !ops.isNaming(item.ino, write) && ops.areConcurrent(write, hiding!)
    if (hiding !== undefined && ops.writesTo(ino).some(isUnaware)) notice({ kind: 'hidden', ino: item.ino, op: hiding })
  }
}
