/**
 * Keeps the rule for offline work (docs/internals/merging.md, "Offline work"): after a merge, whatever a device has saved
 * is at the path where it saved it, or has plainly moved with its file or folder to a visible place, or is listed as a
 * conflict. Each rule acts only on ops that were concurrent, and its own ops have seen those, so the work comes to rest.
 */
import type { Vector } from '../log/version-vector.js'
import type { Order } from '../replica/concurrency.js'
import { closeDisplaced } from './displaced-versions.js'
import { EmptiedFolders } from './emptied-folders.js'
import { followMoves } from './moved-saves.js'
import { Places } from './places.js'
import { RecentOps } from './recent-ops.js'
import { copyToFormerPath } from './replaced-paths.js'
import { moveBackRestored } from './restored-items.js'
import type { Scene } from './scene.js'
import { pairTrashInfos } from './trash-infos.js'
import { TrashReturns } from './trash-returns.js'
import { TreeEdits, type TreeEditsHost } from './tree-edits.js'

export type ReviewHost = TreeEditsHost & Pick<Scene, 'isBeingWritten' | 'returned'> & { readonly order: Order }

/** One pass over the ops of a window (lib/replica/concurrency.ts). */
export class Review {
  readonly #scene: Scene
  readonly #steps: Iterator<() => void, undefined>
  #step: (() => void) | undefined

  constructor(host: ReviewHost, window: Vector) {
    const { tree, order, isBeingWritten, returned } = host
    const ops = new RecentOps(order, tree, window)
    this.#scene = { tree, ops, places: new Places(tree), edits: new TreeEdits(host), isBeingWritten, returned }
    this.#steps = stepsIn(this.#scene)
  }

  /**
   * Works until `isOver` returns true, and returns whether the pass is complete. The tree may change between calls. If a
   * step throws, the next call repeats it.
   */
  advance(isOver: () => boolean): boolean {
    while (this.#scene.ops.readEntry()) if (isOver()) return false
    while ((this.#step ??= this.#steps.next().value)) {
      this.#step()
      this.#step = undefined
      if (isOver()) return false
    }
    return true
  }
}

function* stepsIn(scene: Scene): Generator<() => void, undefined> {
  const { ops } = scene
  const { renamed } = ops
  if (renamed.length === 0) return
  for (const ino of renamed) yield () => closeDisplaced(scene, ino)
  yield* pairTrashInfos(scene)
  const trash = new TrashReturns(scene)
  for (const ino of renamed) yield () => trash.note(ino)
  for (const ino of trash.isEmpty ? [] : ops.written) yield () => trash.check(ino)
  for (const ino of trash.due) yield () => trash.bringBack(ino)
  const emptied = new EmptiedFolders(scene)
  for (const ino of renamed) yield* emptied.refill(ino)
  for (const ino of ops.written) yield () => moveBackRestored(scene, ino)
  for (const ino of ops.written) yield () => copyToFormerPath(scene, ino)
  for (const ino of renamed) yield () => followMoves(scene, ino)
}
