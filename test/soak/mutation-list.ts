/** Small changes that each break one rule of the merge. The tests of the merge must notice all of them. */

export interface Mutation {
  /** Relative to lib/tree/, without `.ts`. */
  file: string
  /** Occurs once in the file. */
  from: string
  to: string
  /** Why no test can notice the change, if that is so. */
  harmless?: string
}

const change = (file: string, from: string, to: string): Mutation => ({ file, from, to })
const omit = (file: string, statement: string): Mutation => change(file, statement, ';')

export const MUTATIONS: Record<string, Mutation> = {
  'removal-beats-write': change('merge', 'if (!this.versions.seesContent(inode, view)) return false', 'return true'),
  'last-link-goes': omit('merge', 'if (basis?.isLinked && inode.ino === ino) return false'),
  'removal-ignores-lines': change('merge', 'this.#writes.holds(inode, basis.file, view)', 'true'),
  'full-folder-goes': omit('merge', "if (!this.#state.isEmptyDir(inode.ino)) return 'ENOTEMPTY'"),
  'removal-beats-move': change('merge', '!isDisplaced && !view.sees(Math.abs(there.op))', 'false'),
  'rename-beats-write': change('merge', 'this.#mayRemove(other, op.over, op, view)', 'true'),
  'write-restores-nothing': omit('merge', 'this.#names.resurrect(inode, id, op.ctime)'),
  'write-drops-lines': omit('merge', 'this.versions.appendAgain(inode, unseen, id)'),
  'move-opens-file': omit('merge', 'leaveDirectory(this.#state, inode, source.dir, to)'),
  'choice-is-ignored': change('merge/choices', 'this.#state.unseenChoices(ino).length > 0', 'false'),
  'kept-file-stays-removed': omit('merge/choices', 'this.#steps.names.resurrect(inode, id, time)'),
  'kept-version-is-overwritten': omit('merge/choices', 'if (view.sees(version)) this.#copy(file, version, id, time)'),
  'digest-is-ignored': change('merge/contents', 'state.hasDigest(inode, extents, file.appended.digest)', 'true'),
  'copy-is-public': change('merge/copies', 'copy.mode = inode.mode', 'copy.mode = inode.mode | 0o44'),
  'copy-lacks-acl': omit('merge/copies', 'this.#state.copyXattrs(inode, copy)'),
  'late-copy-lacks-acl': omit('merge/copies', 'state.copyXattrs(original, copy)'),
  'late-copy-is-empty': change('merge/copies', 'if (before) {', 'if (false) {'),
  'different-copy-goes': change('merge/copies', 'state.hasSameContent(inode, original, writtenAt)', 'true'),
  'linked-copy-is-unlisted': omit('merge/listing', 'listIfMarked(state, inode, conflict)'),
  'third-log-stays-apart': change('merge/logs', 'ino !== winner', 'false'),
  'written-file-is-joined': change('merge/logs', ' && state.rootOf(other) === 0)', ')'),
  'join-opens-log': change('merge/logs', 'admitContents(state, log, other)', 'true'),
  'moved-lines-are-doubled': change('merge/logs', 'if (taken === 0) return op', 'return op'),
  'overridden-move-is-lost': change('merge/moves', '? [overridden] : []', '? [] : []'),
  'move-onto-copy-is-lost': omit('merge/moves', 'if (move) moves.push(move)'),
  'folder-stays-removed': change(
    'merge/names',
    'if (dir.nlink > 0) return dir',
    'return dir.nlink > 0 ? dir : undefined',
  ),
  'recovered-file-is-open': omit('merge/names', 'leaveDirectory(this.#state, inode, undefined, dir)'),
  'owners-share-folder': omit('merge/privacy', 'if (isExposed && other.uid !== ROOT_UID) return false'),
  'root-shares-folder': omit('merge/privacy', 'target.uid = ROOT_UID'),
  'save-undoes-chmod': omit('merge', 'inheritPermissions(this.#state, op, view)'),
  'chmod-misses-save': omit('merge/inherited-permissions', 'follow(state, successor, change)'),
  'parted-union-exposes': change('merge/union-privacy', 'parted.length > 0', 'false'),
  'no-ceiling': change('merge/privacy', 'readingBits(own.mode) & ~own.mode', '0'),
  'united-folder-is-open': omit('merge/privacy', 'close(state, target, closedBy(own, other))'),
  'owners-share-log': omit('merge/privacy', 'if (letsOwnerIn(own, other)) return false'),
  'finished-journal-stays': change('merge/removals', 'finished && isJournal(name)', 'false'),
  'any-copy-is-a-journal': change('merge/removals', 'finished && isJournal(name)', 'finished'),
  'edit-follows-backup': omit('merge/saves', 'this.#setAside(inode, replacement, view, id, op.ctime)'),
  'backup-is-empty': change('merge/saves', 'this.#seenBy(inode, view)', '{ size: 0, extents: [] }'),
  'twin-stays-removed': change('merge/twins', 'isUnseen && !isRemoved(state, twin)', 'false'),
  'left-file-stays-away': change('merge/left-files', '!state.isMerge4 || op.basis', 'true || op.basis'),
  'append-ignores-copy': change('merge/versions', 'this.#copyOf(inode, op, by, isIt) ?? inode', 'inode'),
  'write-makes-no-copy': change('merge/writes', '!isSuperseded && !isOwn', 'false'),
  'lines-follow-raw-data': change('merge/writes', "rival?.type !== 'content' || !rival.basis?.isRaw", 'true'),
  'write-lacks-its-base': change('merge/writes', 'this.#reconstruct(inode, file, write))', 'undefined)'),
  'copy-ignores-written-name': change('merge/written-name', 'a.written - b.written', '0'),
  'copy-goes-to-trash': change('merge/written-name', 'a.isInTrash - b.isInTrash', '0'),
  'namesake-goes-along': change('merge/namesakes', 'if (!sides.areBothTaken) return []', 'return []'),
  'known-namesake-stays': change('merge/namesakes', '...(op.rules?.aliases ?? [])', ''),
  'subfolders-stay-united': change('merge/namesakes', 'below?.areBothTaken', 'false'),
  'removed-namesake-returns': omit('merge/namesakes', "this.#removeIfAbandoned(halves, 'left', id, time)"),
  'old-names-follow-new-folder': change('merge/sides', ".some(isOld) ? 'moved' : 'left'", " && 'moved'"),
  'displaced-file-stays-a-copy': change('merge/clashes', 'holder || wasRemoved(state, ino)', 'true'),
  'removed-twin-returns': change('merge/clashes', 'lastNamingOf(state, ino) !== id', 'false'),
  'joined-lines-go-along': omit('merge/clashes', 'steps.versions.dropShared(file!, other)'),
  'held-lines-are-appended': change(
    'merge/lines',
    'return len === 0 ? undefined : len === op.size ? op :',
    'return op ||',
  ),
  'append-doubles-its-repeat': change('merge/lines', '!state.hasUnseenRepeat(id)', 'true'),
  'join-doubles-moved-lines': change(
    'merge/lines',
    'without(lines, extents, held)',
    'without(lines, extents, new Set())',
  ),
  'unjoined-log-goes': change('merge/lines', 'lines.every((one) => held.has(keyOf(one)))', 'true'),
  'late-log-ends-the-chain': change('merge/logs', '(at === log || !this.#state.isMerge4)', 'true'),
  'move-takes-other-link': change('merge', 'op.rules?.movesLink && view.sees(Math.abs(place.op))', 'false'),
  'displaced-move-is-lost': change('merge/moves', 'state.conflictOf(inode.ino)?.op === by', 'false'),
  'any-successor-is-a-save': change('../offline-work/moved-saves', '=> isSave && scene', '=> scene'),
  'review-replaces-last-link': omit('basis-notes', 'if (isTidying(op)) basis.isLinked = true'),
  'copy-is-hidden': change('merge/written-name', 'a.isHidden - b.isHidden', '0'),
}
