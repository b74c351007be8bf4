/**
 * Keeps the rule for offline work (docs/internals/merging.md, "Offline work"): after a merge, whatever a device has saved
 * is at the path where it saved it, or has plainly moved with its file or folder to a visible place, or is listed as a
 * conflict. If dfs does not know whether two files are one document, it keeps both and says so. Each rule acts only on ops that were concurrent, and its own ops have seen those, so the work comes to rest.
 */
import type { Reason } from '../log/facts.js'
import type { Vector } from '../log/version-vector.js'
import type { Order } from '../replica/concurrency.js'
import { closeDisplaced } from './displaced-versions.js'
import { EmptiedFolders } from './emptied-folders.js'
import { giveWay } from './giving-way.js'
import { noticeHiddenWork } from './hidden-work.js'
import { joinVersions } from './moved-saves.js'
import { keepOverwritten } from './overwritten-files.js'
import { Places } from './places.js'
import { RecentOps } from './recent-ops.js'
import { copyToFormerPath } from './replaced-paths.js'
import { moveBackRestored } from './restored-items.js'
import type { Scene } from './scene.js'
import { pairTrashInfos } from './trash-infos.js'
import { TrashMoves } from './trash-moves.js'
import { TrashReturns } from './trash-returns.js'
import { TreeEdits, type TreeEditsHost } from './tree-edits.js'
import { removeStrays } from './stray-files.js'

export type ReviewHost = TreeEditsHost &
  Pick<Scene, 'isBeingWritten' | 'notice' | 'knowsGit' | 'versionOf'> & { readonly order: Order }

/** One pass over the ops of a window (lib/replica/concurrency.ts). */
export class Review {
  readonly #ops: RecentOps
  readonly #steps: Iterator<() => void, undefined>
  #step: (() => void) | undefined

  constructor(host: ReviewHost, window: Vector) {
    const { tree, order, isBeingWritten, notice, knowsGit, versionOf } = host
    const ops = (this.#ops = new RecentOps(order, tree, window))
    const places = new Places(tree)
    const trash = new TrashMoves(tree, ops, places)
    const seen = { tree, ops, places, trash, isBeingWritten, notice, knowsGit, versionOf }
    this.#steps = stepsIn(ops, (reason) => ({ ...seen, edits: new TreeEdits(host, reason) }))
  }

  /**
   * Works until `isOver` returns true, and returns whether the pass is complete. The tree may change between calls. If a
   * step throws, the next call repeats it.
   */
  advance(isOver: () => boolean): boolean {
    while (this.#ops.readEntry()) if (isOver()) return false
    while ((this.#step ??= this.#steps.next().value)) {
      this.#step()
      this.#step = undefined
      if (isOver()) return false
    }
    return true
  }
}

/** `because` gives a scene whose edits are marked with a reason. */
function* stepsIn(ops: RecentOps, because: (reason: Reason) => Scene): Generator<() => void, undefined> {
  const { renamed } = ops
  if (renamed.length === 0) return yield* strays(because('stray-file'))
  yield* each(renamed, because('privacy'), closeDisplaced)
  yield* giveWay(because('giving-way'))
  yield* pairTrashInfos(because('trash-info'))
  const trash = new TrashReturns(because('trash-return'))
  for (const ino of renamed) yield () => trash.note(ino)
  for (const ino of trash.isEmpty ? [] : ops.written) yield () => trash.check(ino)
  for (const ino of trash.due) yield () => trash.bringBack(ino)
  const emptied = new EmptiedFolders(because('refill'))
  for (const ino of new Set([...renamed, ...ops.removals.keys()])) yield* emptied.refill(ino)
  yield* each(ops.written, because('former-name'), moveBackRestored)
  yield* each(ops.written, because('overwritten'), keepOverwritten)
  yield* each(ops.succeeded, because('moved-save'), joinVersions)
  yield* each(ops.written, because('former-path'), copyToFormerPath)
  yield* noticeHiddenWork(because('hidden-edit'))
  yield* strays(because('stray-file'))
}

function strays(scene: Scene): Generator<() => void, undefined> {
  const { ops } = scene
  // A folder is removed after its contents, and has to be examined before them.
  const removed = [...ops.removals]
    .filter(([ino]) => scene.tree.get(ino)?.nlink)
    .sort(([, a], [, b]) => ops.compare(b, a))
    .map(([ino]) => ino)
  return each(removed, scene, removeStrays)
}

function* each(
  inos: number[],
  scene: Scene,
  rule: (scene: Scene, ino: number) => void,
): Generator<() => void, undefined> {
  for (const ino of inos) yield () => rule(scene, ino)
}
