/** Keeps one view whole across the merge of a slice of other devices' entries. */
import type { Files } from '../../file/files.js'
import { COMPANIONS, JOURNALS, SHARED_MEMORY } from '../../tree/companions.js'
import { WAS_APPENDED_TO, type Inode } from '../../tree/inode.js'
import { beside, type FileView, type Members } from './file-view.js'
import type { Effect, SliceEffects } from './slice-effects.js'
import type { Snapshot, ViewTree } from './view-tree.js'

/** Call it after the merge. Returns whether the view must be published, because the tree no longer has its work whole. */
export type AfterMerge = () => boolean

/** Call it before the merge. Undefined: the slice does not concern the view. */
export function guard(view: FileView, effects: SliceEffects, tree: ViewTree, files: Files): AfterMerge | undefined {
  const original = view.clones.get('')?.of
  if (original) {
    view.isDiverged ||= effects.onInode(original.inode.ino).some((e) => isRewrite(e) && !e.by.sees(original.version))
    return undefined
  }
  const members = view.members()
  const main = members.get('')
  const home = view.names?.home
  if (!main) return undefined
  const onMain = effects.onInode(main.ino)
  const all = [...members.values()].flatMap(({ ino }) => effects.onInode(ino))
  for (const suffix of home && view.hasCompanions ? ['' as const, ...COMPANIONS] : []) all.push(...effects.onName(beside(home!, suffix)))
  if (all.length === 0) return undefined

  const mayWrite = (files.find(main.ino)?.writers ?? 0) > 0
  const unseen = [...members].filter(([suffix, { size, version }]) => {
    return suffix !== SHARED_MEMORY && (suffix === '' || size > 0) && all.some(({ by }) => !by.sees(version))
  })
  const isRaced = onMain.some((e) => e.op.type === 'content' && !e.by.sees(main.version))
  const isLog = (main.flags & WAS_APPENDED_TO) !== 0 || !onMain.some(isRewrite)
  const mayBeRemoved = view.isDatabase && mayWrite && onMain.some(({ op }) => op.type !== 'content')
  const hasOwnJournal = view.hasOwnJournal
  if (!view.isLocked && !hasOwnJournal && !mayBeRemoved && !(mayWrite && isRaced && !isLog)) {
    return watchCheaply(view, main, tree, mayWrite && isRaced)
  }

  const before: Members<Snapshot> = new Map([...members].map(([suffix, inode]) => [suffix, tree.snapshot(inode)]))
  const hasOwnUnseen = unseen.some(([suffix]) => before.get(suffix)!.isOwn && before.get(suffix)!.size > 0)
  return () => {
    const was = before.get('')!
    const isChanged = tree.hasChanged(was)
    // Appends that were merged with this version have not replaced it.
    const isReplaced = isChanged && isRaced && (!isLog || tree.copiesOf(was).length > 0)
    if (!isChanged && view.hasCompanions) view.follow(before)
    const isRemoved = main.nlink === 0 && home !== undefined
    const isParted = view.hasCompanions && JOURNALS.some((suffix) => {
      const journal = before.get(suffix)
      return !view.isAtHome(suffix, journal?.inode) || (journal !== undefined && tree.hasChanged(journal))
    })
    const isDisturbed = isChanged || isRemoved || isParted
    const isTorn = isDisturbed && hasOwnJournal && hasOwnUnseen
    const freezes = view.isLocked ? isDisturbed : isTorn || (mayWrite && isReplaced) || (mayBeRemoved && isRemoved)
    const memory = before.get(SHARED_MEMORY)
    if (memory && !files.find(memory.inode.ino)) before.delete(SHARED_MEMORY)
    else if (memory && !freezes && (tree.hasChanged(memory) || !view.isAtHome(SHARED_MEMORY, memory.inode))) view.keepSharedMemory(memory)
    if (!freezes) {
      if (isChanged && view.hasCompanions) view.follow(new Map())
      return false
    }
    view.freeze(before)
    view.isDiverged = isReplaced
    return isTorn || (isReplaced && hasOwnUnseen)
  }
}

/**
 * Takes no snapshot, which for a log that several devices append to would cost time in proportion to its length at every
 * merge. If the merge replaces the version, a conflict copy has it.
 */
function watchCheaply(view: FileView, main: Inode, tree: ViewTree, mayBeReplaced: boolean): AfterMerge {
  const { version } = main
  return () => {
    const [copy] = mayBeReplaced && main.version !== version ? tree.copiesOf({ inode: main, version }) : []
    if (!copy) {
      if (view.hasCompanions) view.follow(new Map())
      return false
    }
    const snapshot = { ...tree.snapshot(copy), inode: main }
    view.freeze(new Map([['', snapshot]]))
    view.isDiverged = true
    return snapshot.isOwn
  }
}

function isRewrite({ op }: Effect): boolean { return op.type === 'content' && !op.appends }
