/** Finds the changes that only the former index has (see rebase.ts), by the inodes that they touched. */
import { headerIn } from '../log/entry.js'
import type { Succession } from '../log/facts.js'
import { INO_HIGH, type Op } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import { splitSuffix } from '../tree/companions.js'
import { plainName } from '../tree/conflict-name.js'
import { WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import type { FormerIndex } from './former-index.js'
import type { Append } from './reapply-appends.js'

export interface Place {
  parent: number
  name: Buffer
}

const FIELDS = ['mode', 'uid', 'gid', 'atime', 'mtime'] as const

/** The changes that ops unknown to other devices made to an inode. */
interface Touched {
  isCreated: boolean
  /** It was given a name, or lost one. */
  isNamed: boolean
  /** The first name that it lost, unless this device has created it. */
  origin?: Place
  /** The file whose name it took when it was new. */
  succession?: Succession
  /** It was linked or moved, which wins against a removal elsewhere. */
  isLinked: boolean
  fields: Set<(typeof FIELDS)[number]>
  xattrs: Map<string, Buffer>
  /** The mode that the first change of permissions saw, if it says so. */
  formerMode?: number | undefined
  /** The version on which the first content op was based. */
  base: number | undefined
  /** The size of that version, if an op tells it. */
  baseSize?: number | undefined
  /** If it was kept in the resolution of a conflict, the version that was removed, or 0. */
  chosenOver?: number
  /** This device's appends to it. */
  appended: Append[]
  /** These appends are all that this device has done to its content. */
  isAppended: boolean
  /** The first of this device's ops on it, and the last one that is not a content op, or 0. */
  firstOp: number
  lastMetadataOp: number
}

export class UnsharedChanges {
  readonly touched = new Map<number, Touched>()
  /** The folders from which this device has removed or moved a name. */
  readonly leftFolders = new Set<number>()
  /** Files that other devices wrote to in entries that only the former index has. */
  readonly others = new Set<number>()
  /** Files with lines from another device's refused history. A second restore of that device may have lost them. */
  readonly #withRefusedLines = new Set<number>()
  /** Versions that only the former index had turned into conflict copies, by their numbers in the new index. */
  readonly displaced = new Set<number>()
  /** The former numbers of the chunks that this device has copied into a file without having them. */
  readonly clonedChunks = new Set<number>()
  /** The hashes of the chunks in rejected ops. */
  readonly #rejectedChunks = new Set<string>()
  readonly #old: FormerIndex
  readonly #replica: Replica
  /** The named former files that hold appended lines, by op. */
  #holders: Map<number, number> | undefined
  #hasDroppedChanges = false

  constructor(old: FormerIndex, replica: Replica) {
    this.#old = old
    this.#replica = replica
  }

  /** Reads the former logs and tree. Call it once, before anything else is used. */
  gather(): void {
    this.#gatherEntries()
    this.#gatherDroppedAttributes()
    this.#gatherDisplaced()
    // A dropped entry may have appended to any file.
    for (const touched of this.#hasDroppedChanges ? this.touched.values() : []) touched.isAppended = false
  }

  /** Has an inode created again if the other devices lack it, even though this device has not changed it. */
  recreate(ino: number): void {
    this.#touch(ino).isCreated = true
  }

  /**
   * Whether a former file has content that the others have not seen. If a merge here has replaced this device's write
   * by their version, the write is in a conflict copy, and their version may be half of a transaction.
   */
  isChangedHere(was: Inode): boolean {
    if (this.#old.isRejected(was.version))
      return this.touched.get(was.ino)?.base !== undefined || this.#hasAcceptedWrites(was.ino)
    if (!this.#old.isThere(was.version) || this.#withRefusedLines.has(was.ino)) return true
    const isTheirs =
      was.version !== 0 && !this.#old.isOwn(Math.floor(was.version / INO_HIGH)) && !(was.flags & WAS_APPENDED_TO)
    return this.touched.get(was.ino)?.base !== undefined && !isTheirs
  }

  /**
   * The latest predecessor of a new file that the other devices have, in their tree. It is a save of that file only if each
   * step between them was recorded as one.
   */
  predecessorOf(ino: number): { now: Inode; isSave: boolean } | undefined {
    const seen = new Set<Succession>()
    for (let step; (step = this.touched.get(ino)?.succession) && !seen.has(step); ino = step.predecessor) {
      seen.add(step)
      const now = this.#old.now(step.predecessor)
      if (now) return { now, isSave: [...seen].every(({ isSave }) => isSave) }
    }
    return undefined
  }

  /** Whether a file that a removed device wrote last also has content from a member, which the others lack. */
  #hasAcceptedWrites(ino: number): boolean {
    const { chunks } = this.#replica.tree.rows
    return this.#old.tree.rows.allExtents(ino).some(({ chunk }) => {
      const { h } = this.#old.chunks.identity(chunk)!
      return !this.#rejectedChunks.has(h.toString('latin1')) && !(chunks.identity(chunks.findByHash(h))?.refs ?? 0)
    })
  }

  /** Whether the loss of a touched inode's last name is to be reapplied. A removed device may have caused it. */
  isRemovedHere(ino: number): boolean {
    if (!this.#old.hasRemovedLogs) return true
    return this.touched.get(ino)!.isNamed && !this.#old.isRejected(this.#old.tree.rows.orphan(ino)?.op ?? 0)
  }

  #gatherEntries(): void {
    for (const [inc, seq] of this.#old.log.heads()) {
      const known = this.#replica.log.find(this.#old.log.incarnationId(inc))
      const head = this.#old.log.head(inc)
      const common = this.#old.splits.get(inc)?.seq ?? (known < 0 ? 0 : this.#replica.log.head(known).seq)
      if (this.#old.isOwn(inc) && head.first > 1) this.#gatherDroppedNames(inc, common)
      for (let s = Math.max(head.first, common + 1); s <= seq; s++) {
        const { firstOp } = headerIn(this.#old.log.stored(inc, s, 1)[0].signed)
        this.#old.log.ops(inc, s).forEach((op, i) => {
          const id = inc * INO_HIGH + firstOp + i
          if (this.#old.isOwn(inc)) return this.#gatherOwnOp(op, id)
          if (op.type !== 'content') return
          if (this.#old.isRejected(id))
            return op.chunks.forEach(({ h }) => this.#rejectedChunks.add(h.toString('latin1')))
          const ino = this.#old.tree.rows.resolve(op.appends ? this.#holderOf(op.ino, id) : op.ino)
          this.others.add(ino)
          if (op.appends && this.#old.splits.has(inc)) this.#withRefusedLines.add(ino)
        })
      }
    }
    // Also files written by devices that the others have not heard from, if their content is here.
    for (const [ino, version] of this.#old.db.sql
      .prepare('SELECT ino, version FROM inode WHERE nlink > 0 AND version != 0')
      .raw(true)
      .iterate() as Iterable<[number, number]>) {
      if (this.#old.isThere(version) && !this.#withRefusedLines.has(ino)) continue
      const isOwn = this.#old.isRejected(version)
        ? this.#hasAcceptedWrites(ino)
        : !this.#old.isThere(version) && this.#old.isOwn(Math.floor(version / INO_HIGH))
      if (isOwn || this.#old.isStored(ino)) this.#touch(ino)
    }
  }

  /**
   * A device that has set all others aside drops entries that they never received. Their names are found in the tree,
   * like their content. Their removals leave no trace, and are not reapplied.
   */
  #gatherDroppedNames(inc: number, commonSeq: number): void {
    const firstKept = this.#old.firstKeptOp(inc)
    if (this.#old.isThere(firstKept - 1)) return
    this.#hasDroppedChanges ||= this.#old.splits.has(inc) || this.#old.log.head(inc).first > commonSeq + 1
    const names = this.#old.db.sql
      .prepare('SELECT ino, abs(op) FROM dentry WHERE abs(op) >= ? AND abs(op) < ?')
      .raw(true)
    for (const [ino, op] of names.all(inc * INO_HIGH, firstKept) as [number, number][]) {
      if (this.#old.isThere(op)) continue
      const touched = this.#touch(ino)
      touched.isNamed = true
      touched.isCreated ||= !this.#old.now(ino)
    }
  }

  #gatherDroppedAttributes(): void {
    for (const { ino, op, attribute } of this.#old.droppedAttributes.all()) {
      if (this.#old.isThere(op)) continue
      const { fields, xattrs } = this.#touch(ino)
      if (typeof attribute === 'string') fields.add(attribute)
      else xattrs.set(attribute.toString('latin1'), attribute)
    }
  }

  /**
   * This device may have merged entries of the others before it learned that its own are refused. If a version of
   * theirs lost that merge, it never had the file's name here, so no local change replaces or continues it.
   */
  #gatherDisplaced(): void {
    for (const ino of this.#old.tree.rows.conflicts.keys()) {
      const copy = this.#old.tree.get(ino)
      if (!copy?.isFile || copy.nlink === 0) continue
      // A line of theirs that was merged into this device's text gives the copy their version.
      const { appended } = this.#old.tree.rows
      const isOwn = [appended.root(ino) ?? 0, ...appended.lastOps(ino)].some(
        (op) => !this.#old.isThere(op) && !this.#old.isRejected(op),
      )
      if (isOwn && !this.#old.now(ino)) this.#touch(ino).isCreated = true
      if (copy.version === 0 || !this.#old.isThere(copy.version)) continue
      if (!this.#replica.tree.rows.conflicts.has(this.#old.now(ino)?.ino ?? 0))
        this.displaced.add(this.#old.number(copy.version)!)
    }
  }

  #touch(ino: number): Touched {
    ino = this.#old.tree.rows.resolve(ino)
    let t = this.touched.get(ino)
    if (!t)
      this.touched.set(
        ino,
        (t = {
          isCreated: false,
          isNamed: false,
          isLinked: false,
          fields: new Set(),
          xattrs: new Map(),
          base: undefined,
          appended: [],
          isAppended: true,
          firstOp: 0,
          lastMetadataOp: 0,
        }),
      )
    return t
  }

  /** The file that has the lines of an append. A merge here may have moved them to a log of the same name. */
  #holderOf(ino: number, append: number): number {
    const isLinked = (one: number): boolean => (this.#old.tree.get(one)?.nlink ?? 0) > 0
    if (isLinked(ino)) return ino
    if (!this.#holders) {
      const runs = this.#old.db.sql.prepare('SELECT op, ino FROM appended').raw(true).all() as [number, number][]
      this.#holders = new Map(runs.filter(([, holder]) => isLinked(holder)))
    }
    return this.#holders.get(append) ?? ino
  }

  #noteLoss(ino: number, parent: number, name: Buffer): void {
    const touched = this.#touch(ino)
    this.leftFolders.add(parent)
    touched.isNamed = true
    if (!touched.isCreated) touched.origin ??= { parent, name }
  }

  #gatherOwnOp(op: Op, id: number): void {
    this.#gatherOp(op, id)
    for (const ino of op.type === 'rename' ? [op.ino, op.over] : 'ino' in op && op.type !== 'close' ? [op.ino] : []) {
      const touched = this.touched.get(this.#old.tree.rows.resolve(ino))
      if (touched) touched.firstOp ||= id
      if (touched && op.type !== 'content') touched.lastMetadataOp = id
    }
  }

  #gatherOp(op: Op, id: number): void {
    const succession = 'facts' in op ? op.facts?.succession : undefined
    if (succession) this.#touch(succession.ino).succession ??= succession
    if (op.type === 'unlink' || op.type === 'rename')
      for (const { ino } of op.basis?.keeps ?? []) this.#touch(ino).chosenOver = op.type === 'unlink' ? op.ino : op.over
    if ((op.type === 'setattr' || op.type === 'xattr') && op.formerMode !== undefined)
      this.#touch(op.ino).formerMode ??= op.formerMode
    switch (op.type) {
      case 'create': {
        const t = this.#touch(op.ino)
        t.isCreated = t.isNamed = true
        return
      }
      case 'link':
        Object.assign(this.#touch(op.ino), { isNamed: true, isLinked: true })
        return
      case 'unlink':
        this.#noteLoss(op.ino, op.parent, op.name)
        return
      case 'rename':
        this.#noteLoss(op.ino, op.parent, op.name)
        // A finished journal must not come back.
        if ([op.name, op.newName].some((name) => splitSuffix(plainName(name)).suffix === ''))
          this.#touch(op.ino).isLinked = true
        if (op.over !== 0) this.#noteLoss(op.over, op.newParent, op.newName)
        return
      case 'setattr':
        for (const field of FIELDS) if (op[field] !== undefined) this.#touch(op.ino).fields.add(field)
        return
      case 'content': {
        const t = this.#touch(op.appends ? this.#holderOf(op.ino, id) : op.ino)
        const seen = t.isAppended && !op.appends ? op.basis?.file : undefined
        if (seen) t.baseSize = t.appended.reduce((size, append) => size - append.op.size, seen.size)
        t.base ??= op.base
        for (const num of op.chunks.map(({ h }) => this.#old.chunks.findByHash(h)))
          if (this.#old.chunks.placeOf(num)?.seg === ELSEWHERE) this.clonedChunks.add(num)
        if (op.appends) t.appended.push({ id, op })
        else t.isAppended = false
        return
      }
      case 'xattr':
        this.#touch(op.ino).xattrs.set(op.name.toString('latin1'), op.name)
        if (op.mode !== undefined) this.#touch(op.ino).fields.add('mode')
        return
      case 'author':
      case 'aside':
    }
  }
}
