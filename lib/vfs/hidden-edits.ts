/**
 * A merge can put an edit before a later append or `touch`, which then still gives the file its times. If the size stays
 * the same too, git, backup programs and ETags would miss the edit. This device therefore updates the file's ctime.
 */
import type { Clock } from '../clock.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Tree } from '../tree/tree.js'

const VISIBLE = ['size', 'mtime', 'mtimeNs', 'ctime', 'ctimeNs'] as const

export interface HiddenEditsHost extends TidyingHost {
  readonly replica: Replica
  readonly clock: Pick<Clock, 'now'>
}

/** Call it after a merge, before watchers are told of the changes. */
export function revealEdits(host: HiddenEditsHost, arrived: readonly Arrived[], changes: ChangeSet): void {
  const { replica, clock } = host
  if (!replica.engine.rules.mergesContent || tidyingOf(host) === 'never') return
  for (const { ops } of arrived)
    for (const op of ops)
      if (op.type === 'content' && !op.appends && isHidden(replica.tree, op.ino, changes))
        void replica.engine.submit({ type: 'setattr', ino: op.ino, ctime: clock.now() })
}

function isHidden(tree: Tree, ino: number, changes: ChangeSet): boolean {
  const before = changes.inodes.get(ino)
  const now = before && changes.ranges.has(ino) ? tree.get(ino) : undefined
  if (!before || !now || now.nlink === 0 || VISIBLE.some((field) => before[field] !== now[field])) return false
  // An edit that went into a conflict copy has left the file as it was.
  return ![...(tree.rows.conflictsOf(ino) ?? [])].some((copy) => changes.ranges.has(copy))
}
