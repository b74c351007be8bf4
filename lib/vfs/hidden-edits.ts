/**
 * A merge can put a change before a later one, which then still gives the file or folder its times. Git and backup
 * programs would miss an edit that keeps the size, and mail indexers skip a folder whose time is the same. This device
 * therefore updates the ctime of such a file, and both times of such a folder.
 */
import type { Clock } from '../clock.js'
import { tidyingOf, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import { hasSameTimes } from '../tree/merged-edits.js'
import type { Tree } from '../tree/tree.js'

export interface HiddenEditsHost extends TidyingHost {
  readonly replica: Replica
  readonly clock: Pick<Clock, 'now'>
}

/** Call it after a merge, before watchers are told of the changes. */
export function revealEdits(host: HiddenEditsHost, changes: ChangeSet): void {
  const { replica, clock } = host
  if (!replica.engine.rules.mergesContent || tidyingOf(host) === 'never') return
  const facts = { reason: 'hidden-edit' } as const
  for (const ino of changes.hidden)
    if (replica.tree.get(ino)?.nlink) void replica.engine.submit({ type: 'setattr', ino, ctime: clock.now(), facts })
  for (const ino of changes.dentries.keys()) {
    if (!hidesNames(replica.tree, ino, changes)) continue
    const time = clock.now()
    void replica.engine.submit({ type: 'setattr', ino, mtime: time, ctime: time, facts })
  }
}

/** A program that sets the mtime of a folder back on purpose, as rsync does, changes its ctime. */
function hidesNames(tree: Tree, ino: number, changes: ChangeSet): boolean {
  const [before, now] = [changes.inodes.get(ino), tree.get(ino)]
  if (!before || now?.ino !== ino || now.nlink === 0 || !hasSameTimes(before, now)) return false
  for (const [key, old] of changes.dentries.get(ino)!)
    if (tree.rows.dentry(ino, Buffer.from(key, 'latin1')) !== (old?.ino ?? 0)) return true
  return false
}
