/** Keeps one view consistent while a slice of other devices' entries is merged. */
import type { Op } from '../../log/ops.js'
import { JOURNALS, SHARED_MEMORY, type Suffix } from '../../tree/companions.js'
import { isUnchanged } from '../../tree/content-mark.js'
import { WAS_APPENDED_TO, type Inode } from '../../tree/inode.js'
import type { FileView, Members } from './file-view.js'
import { isReplayable, type ReplaysHost } from './journal-replays.js'
import type { Effect, SliceEffects } from './slice-effects.js'
import type { Snapshot, ViewTree } from './view-tree.js'

/**
 * Call this after the merge. Returns whether the view must be published because the tree has lost part of its writes.
 */
export type AfterMerge = () => boolean

/**
 * Call it before the merge. An op may move a member without naming it, for example by bringing a removed file back, so
 * every view is compared afterwards.
 */
export function guard(
  view: FileView,
  effects: SliceEffects,
  tree: ViewTree,
  host: ReplaysHost,
): AfterMerge | undefined {
  const original = view.clones.get('')?.of
  if (original) {
    view.isDiverged ||= effects.onInode(original.inode.ino).some((e) => isRewrite(e) && !e.by.sees(original.version))
    return undefined
  }
  const { files } = host
  const members = view.members()
  const main = members.get('')
  if (!main) return undefined
  // A restored device can recover its journal after another version has arrived. They must not be kept as a pair.
  const strays = view.isLocked ? [] : strayJournals(members, main, tree)
  for (const suffix of strays) members.delete(suffix)
  const home = view.names?.home
  const onMain = effects.onInode(main.ino)
  const mayWrite = (files.find(main.ino)?.writers ?? 0) > 0
  const isRaced = onMain.some((e) => e.op.type === 'content' && !e.by.sees(main.version))
  const isLog = (main.flags & WAS_APPENDED_TO) !== 0 || !onMain.some(isRewrite)
  const hasOwnJournal = view.hasOwnJournal && strays.length === 0
  // Copying the extents of a log at every merge would take time proportional to its length.
  const mayFreeze = view.isLocked || hasOwnJournal || (mayWrite && isRaced && !isLog)
  const snapshots = (inodes: Members<Inode>): Members<Snapshot> =>
    new Map(
      [...inodes].map(([suffix, inode]) => {
        return [suffix, tree.snapshot(inode, mayFreeze && effects.onInode(inode.ino).length > 0)]
      }),
    )
  const before = snapshots(members)
  const paired = view.hasCompanions && !view.isLocked && mayWrite ? tree.pairs.membersFor(view) : undefined
  const kept = paired ? snapshots(paired) : before
  const own = [...before].filter(([suffix, { isOwn, size }]) => suffix !== SHARED_MEMORY && isOwn && size > 0)
  const writers = own.length > 0 ? effects.viewsOf(mayDisturb(view, host)) : []
  const hasOwnUnseen = own.some(([, { version }]) => writers.some((by) => !by.sees(version)))
  const toCommit = view.isLocked ? view.journalToCommit : undefined
  // A commit writes nothing more to the database, so it would not publish the view.
  const mayCommit = toCommit !== undefined && isReplayable(toCommit, host)

  return () => {
    const was = before.get('')!
    const isChanged = mayFreeze ? tree.hasChanged(was) : !isUnchanged(was)
    // Appends that were merged with this version have not replaced it.
    const isReplaced = isChanged && ((isRaced && !isLog) || tree.copiesOf(was).length > 0)
    if (!isChanged && view.hasCompanions) view.follow(before)
    const isRemoved = main.nlink === 0 && home !== undefined
    const isParted =
      view.hasCompanions &&
      JOURNALS.some((suffix) => {
        const journal = before.get(suffix)
        return !view.isAtHome(suffix, journal?.inode) || (journal !== undefined && tree.hasChanged(journal))
      })
    const isDisturbed = isChanged || isRemoved || isParted
    const isTorn = isDisturbed && hasOwnJournal && (hasOwnUnseen || mayCommit)
    // Before SQLite's first lock, only a journal shows that the file is a database.
    const isDatabase = view.isDatabase || JOURNALS.some((suffix) => kept.get(suffix)?.size)
    const freezes = view.isLocked ? isDisturbed : isTorn || (mayWrite && (isReplaced || (isRemoved && isDatabase)))
    const memory = before.get(SHARED_MEMORY)
    if (memory && !files.find(memory.inode.ino)) kept.delete(SHARED_MEMORY)
    else if (memory && !freezes && (tree.hasChanged(memory) || !view.isAtHome(SHARED_MEMORY, memory.inode)))
      view.keepSharedMemory(memory)
    if (!freezes) {
      if (isChanged && view.hasCompanions) view.follow(new Map())
      return false
    }
    view.freeze(kept)
    view.isDiverged = isReplaced
    return isTorn || (isReplaced && hasOwnUnseen)
  }
}

/** Returns a predicate for ops on a member, or on a removed file or a conflict copy, which may take a member's name. */
function mayDisturb(view: FileView, { replica: { tree } }: ReplaysHost): (op: Op) => boolean {
  const touches = view.touchedBy()
  return (op) => {
    const ino = op.type === 'content' || 'parent' in op ? op.ino : 0
    return touches(op) || tree.rows.resolve(ino) !== ino || tree.get(ino)?.nlink === 0 || tree.rows.conflicts.has(ino)
  }
}

/** This device's journals that belong to another version of the database. */
function strayJournals(members: Members<Inode>, main: Inode, tree: ViewTree): Suffix[] {
  return JOURNALS.filter((suffix) => {
    const journal = members.get(suffix)
    return journal && tree.isOwn(journal) && tree.pairs.isForeign(main, journal)
  })
}

function isRewrite({ op }: Effect): boolean {
  return op.type === 'content' && !op.appends
}
