/** Adds the basis (lib/log/basis.ts) to the ops of this device, just before they are applied on a shared drive. */
import { MAX_KEPT, type Basis } from '../log/basis.js'
import { isTidying } from '../log/facts.js'
import { isBased, type BasedOp, type ContentOp, type Op, type RenameOp, type UnlinkOp } from '../log/ops.js'
import { MAX_ALIASES, type Rules } from '../log/rules.js'
import { RecentMap } from '../util/recent-map.js'
import { ACL_ACCESS } from './acl.js'
import { writing } from './clone-content.js'
import { splitSuffix } from './companions.js'
import { isConflictName, plainName } from './conflict-name.js'
import type { Inode } from './inode.js'
import { copyOf } from './merge/numbers.js'
import { aclDigest, changesPermissions } from './merge/permission-changes.js'
import { PairNotes } from './pair-notes.js'
import { PermissionNotes } from './permission-notes.js'
import type { Rows } from './rows.js'
import { describe, extentsOf } from './seen-file.js'
import { SystemFolder } from './system-folder.js'
import type { Tree } from './tree.js'
import type { UndoRecord } from './undo-record.js'

const MAX_MOVED = 8192
const MAX_USED_NAMES = 8192

/** A file that lost a name through the op `since`, and still has another. */
type Moved = NonNullable<Basis['replaces']>

export class BasisNotes {
  readonly #tree: Tree
  readonly #rows: Rows
  readonly #systemFolder: SystemFolder
  readonly #permissions: PermissionNotes
  readonly #pairs: PairNotes
  /** Keyed by the name that has become free, or by inode after an exchange, which frees no name. */
  readonly #moved = new RecentMap<string | number, Moved>(MAX_MOVED)
  readonly #usedNames = new RecentMap<number, Rules['writtenName']>(MAX_USED_NAMES)
  readonly #followers = new WeakSet<Op>()

  constructor(tree: Tree) {
    this.#tree = tree
    this.#rows = tree.rows
    this.#systemFolder = new SystemFolder(tree)
    this.#permissions = new PermissionNotes(tree)
    this.#pairs = new PairNotes(tree)
  }

  /** Sets the basis of an op that is about to get the id `id`. An op that is submitted again loses its former basis. */
  add(op: Op, id: number): void {
    if (!isBased(op)) return
    const basis = this.#basisOf(op, id)
    if (basis && this.#makesCopy(op)) basis.isCopy = true
    if (basis && (basis.keeps || !this.#movesNamesake(op))) basis.isRevised = true
    if (basis || op.basis) op.basis = basis
  }

  /** Says by which rules an op of this device is to be merged, and which journals it pairs with a database. */
  addRules(op: Op): void {
    this.#pairs.add(op)
    if ((op.type === 'setattr' || op.type === 'xattr') && changesPermissions(op)) {
      const inode = this.#rows.get(op.ino)
      // An op that is submitted again keeps the permissions that its program saw.
      const acl = inode && op.formerMode === undefined ? this.#tree.getXattr(inode, ACL_ACCESS) : undefined
      if (acl) op.formerAcl = aclDigest(acl)
      if (inode || op.formerMode !== undefined) op.formerMode = inode && (op.formerMode ?? inode.mode & 0o777)
      if (op.formerMode !== undefined) op.rules = this.#permissions.rulesFor(op)
    }
    if (!isBased(op)) return
    const revives = this.removalBefore(op)
    op.rules = revives ? { revives, isMerge4: true } : { isMerge4: true }
    const writtenName = op.type === 'content' ? this.#usedNames.get(op.ino) : undefined
    if (writtenName) op.rules.writtenName = writtenName
    if (op.type === 'unlink' && op.facts?.reason === 'joined-log') op.rules.isJoined = true
    if (op.type === 'rename' && this.#hasHardLinks(op.ino)) op.rules.movesLink = true
    this.#permissions.addTo(op.rules, op)
    const aliases = op.type === 'rename' ? this.#aliasesOf(op) : []
    // Under the earlier rules, a move takes all united directories along.
    if (aliases.length > MAX_ALIASES) op.rules = {}
    else if (aliases.length > 0) op.rules.aliases = aliases
  }

  #hasHardLinks(ino: number): boolean {
    const inode = this.#rows.get(ino)
    return inode !== undefined && !inode.isDir && inode.nlink > 1
  }

  /** The other numbers of the directories that an op moves. */
  #aliasesOf({ ino, over, exchange }: RenameOp): number[] {
    return (exchange ? [ino, over] : [ino]).flatMap((moved) => {
      const dir = this.#rows.get(moved)
      return dir?.isDir ? [dir.ino, ...this.#rows.aliasesOf(dir.ino)].filter((one) => one !== moved) : []
    })
  }

  /** Call it when a program has found a file under a name. A write does not tell which hard link it goes through. */
  found(inode: Inode, parent: number, name: Buffer): void {
    if (inode.isFile && inode.nlink > 1) this.#usedNames.set(inode.ino, { parent, name: Buffer.from(name) })
  }

  /** If the op gives a removed file a name again, returns the op that removed it, and otherwise 0. */
  removalBefore(op: Op): number {
    const inode = op.type === 'link' || (op.type === 'content' && !op.unnamed) ? this.#rows.get(op.ino) : undefined
    return inode?.nlink === 0 ? (this.#rows.orphan(inode.ino)?.op ?? 0) : 0
  }

  /** Completes the basis once the op is applied: a write that makes a file equal its copy resolves their conflict. */
  complete(op: Op, id: number, record: UndoRecord): void {
    if (op.type !== 'content' || !op.basis?.file || !this.#rows.conflictsOf(op.ino)) return
    const { conflicts } = this.#rows
    const isResolved = record.some((im) => im.t === 'orphan' && !im.old && conflicts.get(im.ino)?.of === op.ino)
    if (isResolved) op.basis.keeps = [{ ino: op.ino, version: id }]
  }

  /**
   * The ops that must follow an applied write whose basis omits the appended lines that it keeps. They rewrite these
   * lines in place. That changes nothing here, but completes the file on a device where a merge had to rebuild it.
   */
  followers(op: Op): Iterable<ContentOp> {
    const file = op.type === 'content' ? op.basis?.file : undefined
    return file?.appended?.tail.length === 0 ? this.#completing(op as ContentOp, file.appended.from, file.size) : []
  }

  *#completing(op: ContentOp, from: number, to: number): Generator<ContentOp> {
    const inode = this.#rows.get(op.ino)!
    const { ino, size, mtime, ctime } = op
    const followers = writing({
      ino,
      size,
      mtime,
      ctime,
      base: () => inode.version,
      chunk: (num) => ({ ...this.#rows.chunks.identity(num)!, num }),
      extents: extentsOf(this.#rows, inode, from, Math.min(to, op.cut, size)),
    })
    for (const follower of followers) {
      follower.facts = op.facts
      this.#followers.add(follower)
      yield follower
    }
  }

  /** Call when the ids of recent ops are no longer valid. */
  forget(): void {
    this.#moved.clear()
    this.#usedNames.clear()
    this.#permissions.forget()
    this.#pairs.forget()
  }

  /** Whether the op creates a conflict name in a directory where the plain name exists. */
  #makesCopy(op: BasedOp): boolean {
    if (op.type !== 'create' && (op.type !== 'rename' || op.exchange)) return false
    const name = op.type === 'create' ? op.name : op.newName
    const dir = isConflictName(name) ? this.#rows.get(op.type === 'create' ? op.parent : op.newParent) : undefined
    // A snapshot may contain both sides of a conflict, but nobody can resolve it there.
    if (!dir || this.#systemFolder.contains(dir)) return false
    // The undo of a resolution moves the copy back before it can restore the other side.
    return this.#tree.lookup(dir, plainName(name)) !== 0 || (op.type === 'rename' && op.facts?.reason === 'restore')
  }

  #basisOf(op: BasedOp, id: number): Basis | undefined {
    switch (op.type) {
      case 'create':
      case 'link':
        return this.#filling(op, op.parent, op.name)
      case 'content':
        return this.#ofContent(op)
      case 'unlink':
        return this.#ofUnlink(op, id)
      case 'rename':
        return this.#ofRename(op, id)
    }
  }

  #ofContent(op: ContentOp): Basis | undefined {
    if (op.appends) return {}
    // Omit the digest, which a file that lacks these lines would not match.
    if (this.#followers.has(op)) return { file: { root: op.base, size: op.size } }
    // A write may continue the version of a conflict copy.
    const source = [op.ino, copyOf(op.base)].map((ino) => this.#rows.get(ino)).find((i) => i?.version === op.base)
    const file = source && describe(this.#rows, source, op.cut)
    return file && (op.isRaw ? { file, isRaw: true } : { file })
  }

  #ofUnlink(op: UnlinkOp, id: number): Basis {
    const inode = this.#rows.get(op.ino)
    if (!inode || inode.isDir) return {}
    const exchanged = this.#take(inode.ino, inode.ino)
    if (inode.nlink > 1) this.#note(keyOf(op.parent, op.name), inode, id)
    const original = this.#originalOf(inode, op)
    const kept = original ? [original] : this.#copiesOf(inode)
    const basis = { ...this.#removing(inode), ...exchanged, ...this.#keeping(op, inode, kept) }
    return inode.nlink > 1 ? { ...basis, isLinked: true } : basis
  }

  #ofRename(op: RenameOp, id: number): Basis {
    const inode = this.#rows.get(op.ino)
    if (!inode || inode.isDir) return {}
    const over = op.over === 0 ? undefined : this.#rows.get(op.over)
    if (op.exchange) {
      const old = this.#rows.get(op.facts?.succession?.predecessor ?? 0)
      if (old) this.#note(old.ino, old, id)
      return {}
    }
    const basis = over ? this.#removing(over) : this.#filling(op, op.newParent, op.newName)
    if (over?.isFile && over.nlink > 1) {
      basis.replaces = { ino: over.ino, since: 0 }
      // dfs counts on the other name to keep the contents, but another device may be removing that.
      if (isTidying(op)) basis.isLinked = true
    }
    this.#note(keyOf(op.parent, op.name), inode, id)
    const original = this.#originalOf(inode, op)
    if (!original) return basis
    return { ...basis, ...this.#keeping(op, inode, original === over ? [inode] : [inode, original]) }
  }

  #keeping({ parent, name }: UnlinkOp | RenameOp, inode: Inode, kept: Inode[]): Basis {
    // Removing a database's journal is not a choice between versions, and a finished journal must never come back.
    if (kept.length === 0 || !this.#tree.companions.isOrdinary(inode, parent, name)) return {}
    return { keeps: kept.slice(0, MAX_KEPT).map(({ ino, version }) => ({ ino, version })) }
  }

  /** Whether the op moves or removes an ordinary file with a journal's name. The rules of `merge-2` see only names. */
  #movesNamesake(op: BasedOp): boolean {
    if ((op.type !== 'rename' && op.type !== 'unlink') || splitSuffix(op.name).suffix === '') return false
    const inode = this.#rows.get(op.ino)
    return inode !== undefined && this.#tree.companions.isOrdinary(inode, op.parent, op.name)
  }

  #removing(inode: Inode): Basis {
    return inode.isFile ? { file: describe(this.#rows, inode, 0) } : {}
  }

  /** If `copy` is a conflict copy, returns the other side of the conflict, as `dfs conflicts` shows it. */
  #originalOf(copy: Inode, { parent, name }: UnlinkOp | RenameOp): Inode | undefined {
    const conflict = this.#rows.conflicts.get(copy.ino)
    const dir = conflict && this.#rows.get(parent)
    if (!conflict || !dir) return undefined
    const original = this.#rows.get(this.#tree.lookup(dir, plainName(name)) || conflict.of)
    return original && original !== copy && original.nlink > 0 && !original.isDir ? original : undefined
  }

  #copiesOf(inode: Inode): Inode[] {
    const all = inode.nlink === 1 && inode.size > 0 ? this.#rows.conflictsOf(inode.ino) : undefined
    return all ? [...all].map((ino) => this.#rows.get(ino)!).filter((copy) => copy.nlink > 0) : []
  }

  /** The basis of an op that gives a free name to a file. */
  #filling({ facts }: BasedOp, parent: number, name: Buffer): Basis {
    return facts?.succession ? this.#take(keyOf(parent, name), facts.succession.predecessor) : {}
  }

  #note(key: string | number, inode: Inode, since: number): void {
    if (inode.isFile) this.#moved.set(key, { ino: inode.ino, since })
  }

  #take(key: string | number, predecessor: number): Basis {
    const moved = this.#moved.get(key)
    if (moved) this.#moved.delete(key)
    return moved?.ino === predecessor ? { replaces: moved } : {}
  }
}

function keyOf(parent: number, name: Buffer): string {
  return `${parent}/${name.toString('latin1')}`
}
