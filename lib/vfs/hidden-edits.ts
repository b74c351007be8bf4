/**
 * A merge can put a change before a later one, which then still gives the file or folder its times. Git, backup programs
 * and ETags would miss an edit that keeps the size, and mail indexers skip a folder whose time is the same. This device
 * therefore updates the ctime of such a file, and both times of such a folder.
 */
import type { Clock } from '../clock.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Tree } from '../tree/tree.js'

const TIMES = ['mtime', 'mtimeNs', 'ctime', 'ctimeNs'] as const
const VISIBLE = ['size', ...TIMES] as const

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
  for (const ino of changes.dentries.keys()) {
    if (!hidesNames(replica.tree, ino, changes)) continue
    const time = clock.now()
    void replica.engine.submit({ type: 'setattr', ino, mtime: time, ctime: time })
  }
}

/** A program that sets the mtime of a folder back on purpose, as rsync does, changes its ctime. */
function hidesNames(tree: Tree, ino: number, changes: ChangeSet): boolean {
  const [before, now] = [changes.inodes.get(ino), tree.get(ino)]
  if (!before || now?.ino !== ino || now.nlink === 0 || TIMES.some((field) => before[field] !== now[field]))
    return false
  for (const [key, old] of changes.dentries.get(ino)!)
    if (tree.rows.dentry(ino, Buffer.from(key, 'latin1')) !== (old?.ino ?? 0)) return true
  return false
}

function isHidden(tree: Tree, ino: number, changes: ChangeSet): boolean {
  const before = changes.inodes.get(ino)
  const now = before && changes.ranges.has(ino) ? tree.get(ino) : undefined
  if (!before || !now || now.nlink === 0 || VISIBLE.some((field) => before[field] !== now[field])) return false
  // An edit that went into a conflict copy has left the file as it was.
  return ![...(tree.rows.conflictsOf(ino) ?? [])].some((copy) => changes.ranges.has(copy))
}
