/**
 * What only this device had, done again upon the metadata of others: after it
 * has begun anew (lib/join/resync.ts) its former index is beside the new one.
 *
 * Not by its ops, which name what may be different by now, but by what they came
 * to: whatever they touched is compared in the two trees, and made as it was
 * here unless others have changed it since (names, removals, attributes), or
 * beside it if they have (content). Content that is only in the former tree is
 * always kept: a removal by others that did not see it comes to nothing.
 *
 * May be run again, after a crash in the middle of it, wherever the commits fell:
 * what it makes is noted in the index with it (`rescued`), so that nothing is made
 * twice, and what was made in part is made whole.
 */
import type { Time } from '../clock.js'
import type { LocalChunk } from '../log/ops.js'
import type { DriveKeys } from '../keys/derive.js'
import { divergedDatabases, withData, type DivergedDatabase } from './diverged-databases.js'
import { reapplyAppends, type Append } from './reapply-appends.js'
import { MAX_NAME_BYTES } from '../limits.js'
import { lastCommon } from '../log/last-common.js'
import { headerIn } from '../log/entry.js'
import { Forks } from '../replica/members/forks.js'
import { Log, type EntrySealer as LogSealer } from '../log/log.js'
import { recoveredIn, type Recovered } from '../log/recovered.js'
import { INO_HIGH, type Op, type SetAttrOp } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import { EntrySealer } from '../seal/entry.js'
import { ChunkTable, ELSEWHERE } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { COMPANIONS, splitSuffix, withSuffix } from '../tree/companions.js'
import { conflictName, plainName } from '../tree/conflict-name.js'
import { HAS_XATTRS, ROOT_INO, S_IFLNK, S_IFMT, WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { Rows, type Extent } from '../tree/rows.js'
import { Tree, type Outcome, type TreeSealer } from '../tree/tree.js'
import { wholeContent } from '../tree/clone-content.js'
import { keepGuarding } from './guarded-databases.js'

const FIELDS = ['mode', 'uid', 'gid', 'atime', 'mtime'] as const

/** What the ops that nobody else has did to an inode. */
interface Touched {
  isCreated: boolean
  /** It was given a name, or lost one. */
  isNamed: boolean
  /** It was given a further name. */
  isLinked: boolean
  fields: Set<(typeof FIELDS)[number]>
  xattrs: Map<string, Buffer>
  /** Version that the first of its contents was written to. */
  base: number | undefined
  /** This device's appends to it. */
  appended: Append[]
  /** This device did not change its content in any other way. */
  isAppended: boolean
}

/** A log of which others have another history: what came after their last common entry has the numbers of something else there. */
interface Split { seq: number; firstOp: number; inos: ReadonlySet<number> }

interface Content { size: number; extents: Extent[] }
interface Name { parent: number; name: Buffer; op: number }
interface Move { ino: number; from: Name; to: { parent: number; name: Buffer }; isParked: boolean }

/**
 * `old`: the index of before. `metadata`: started, of the new one. `mayAppend`: all members know ops that append. Commits; durable when the journal is.
 * Call `rescued` when nothing of `old` is needed any more. Gives the number of ops.
 */
export function rescue(old: Database, replica: Replica, keys: DriveKeys, sealer: TreeSealer, device: Buffer, mayAppend: boolean): number {
  return new Rebase(old, replica, keys, sealer, device, mayAppend).run()
}

/** What was noted for another run goes, in the open transaction. */
export function rebased(db: Database): void { db.sql.exec('DROP TABLE IF EXISTS rescued') }

class Rebase {
  readonly #db: Database
  readonly #m: Replica
  readonly #tree: Tree
  readonly #chunks: ChunkTable
  readonly #log: Log
  /** This device, and those whose store it has taken over. */
  readonly #own: Buffer[]
  readonly #device: Buffer
  readonly #touched = new Map<number, Touched>()
  /** Names before, by inode. */
  #names = new Map<number, Name[]>()
  /** Directories before, and where they are now. */
  readonly #dirs = new Map<number, number>()
  readonly #bounds = new Map<number, number>()
  readonly #forks: Forks
  /** By the index of before. */
  readonly #splits = new Map<number, Split>()
  // After a crash, a file whose name was committed and whose content was not would otherwise pass for another device's,
  // and be created again beside it.
  /** What has been made for an inode of before, by earlier runs too; `isWhole`: with all that it had. */
  readonly #made = new Map<number, { ino: number; isWhole: boolean }>()
  readonly #noteMade
  readonly #mayAppend: boolean
  readonly #recovered: readonly Recovered[]
  /** Files that other devices wrote to in entries that only the former index has. */
  readonly #others = new Set<number>()
  /** Files with lines from another device's refused history. That device may have been restored again, and lost them. */
  readonly #withRefusedLines = new Set<number>()
  /** Versions, as numbered now, that only the former index had turned into conflict copies. */
  readonly #displaced = new Set<number>()
  /** The named files of before that hold appended lines, by op. */
  #holders: Map<number, number> | undefined
  #ops = 0

  constructor(old: Database, replica: Replica, keys: DriveKeys, sealer: TreeSealer, device: Buffer, mayAppend: boolean) {
    this.#db = old
    this.#m = replica
    this.#device = device
    this.#mayAppend = mayAppend
    this.#recovered = recoveredIn(old)
    const former = (old.getMeta('formerly') as Buffer | undefined) ?? Buffer.alloc(0)
    this.#own = [device]
    for (let at = 0; at < former.length; at += 32) this.#own.push(former.subarray(at, at + 32))
    this.#chunks = new ChunkTable(old)
    const entries = new EntrySealer(keys)
    const opener: LogSealer = {
      openOps: (sealed, aad) => entries.openOps(sealed, aad), sealOps: never, sign: never, verify: never,
    }
    this.#log = new Log(old, opener)
    this.#tree = new Tree({ rows: new Rows(old, this.#chunks), sealer, incarnationId: (i) => this.#log.incarnationId(i) })
    for (const [inc, bound] of old.sql.prepare('SELECT inc, final_op FROM seen UNION ALL SELECT inc, max(first + count) FROM placed GROUP BY inc').raw(true).all() as [number, number][]) {
      this.#bounds.set(inc, Math.max(bound, this.#bounds.get(inc) ?? 0))
    }
    this.#forks = new Forks(old)
    for (const inc of this.#log.heads().keys()) this.#compare(inc)
    const { sql } = replica.db
    sql.exec('CREATE TABLE IF NOT EXISTS rescued(was INTEGER PRIMARY KEY, ino INTEGER NOT NULL, whole INTEGER NOT NULL)')
    for (const [was, ino, whole] of sql.prepare('SELECT was, ino, whole FROM rescued').raw(true).all() as [number, number, number][]) this.#made.set(was, { ino, isWhole: whole === 1 })
    this.#noteMade = sql.prepare('INSERT OR REPLACE INTO rescued VALUES (?,?,?)')
  }

  run(): number {
    this.#m.roster.endFormer(this.#log.incarnations.filter((_, i) => this.#log.deviceOf(i).equals(this.#device)))
    this.#gather()
    this.#gatherDisplaced()
    const inos = new Set(this.#touched.keys())
    this.#names = namesOf(this.#tree, this.#db, inos)
    const now = new Map<number, number>()
    for (const ino of inos) {
      const inode = this.#now(ino)
      if (inode) now.set(ino, inode.ino)
    }
    const names = namesOf(this.#m.tree, { sql: this.#m.db.sql }, new Set(now.values()))
    const removed: number[] = []
    const kept: number[] = []
    const missing: number[] = []
    const databases = this.#divergedDatabases()
    const ours = new Set(databases.flatMap(({ was }) => [...was.values()].map(({ ino }) => ino)))
    const theirs = new Set(databases.flatMap((database) => [...database.now.values()].map(({ ino }) => ino)))
    for (const ino of inos) {
      if (ours.has(ino) || theirs.has(now.get(ino) ?? 0)) continue
      const isLinked = (this.#tree.get(ino)?.nlink ?? 0) > 0
      if (!now.has(ino)) { if (isLinked) missing.push(ino) } else if (isLinked) kept.push(ino)
      else removed.push(now.get(ino)!)
    }
    this.#remove(removed, names, false)
    for (const ino of inos) if (this.#touched.get(ino)!.isCreated && this.#tree.get(ino)?.isDir && this.#tree.get(ino)!.nlink > 0) this.#dir(ino)
    this.#move(kept, now, names)
    for (const ino of kept) this.#change(ino, this.#m.tree.get(now.get(ino)!)!, names.get(now.get(ino)!)?.[0])
    // A copy is listed as one only if the file beside it is there first.
    const { conflicts } = this.#tree.rows
    missing.sort((a, b) => Number(conflicts.has(a)) - Number(conflicts.has(b)))
    for (const ino of missing) this.#bringBack(ino)
    for (const database of databases) this.#copyDatabase(database)
    keepGuarding({
      old: { db: this.#db, tree: this.#tree }, replica: this.#m, submit: (op) => void this.#submit(op),
      now: (was) => this.#m.tree.get(this.#made.get(was.ino)?.ino ?? 0) ?? this.#now(was.ino),
      isUnchanged: (was, now) => this.#isThere(was.version) && this.#number(was.version) === now.version,
      isOwn: (was) => this.#isOwn(Math.floor(was.version / INO_HIGH)),
    })
    this.#remove(removed, names, true)
    this.#m.journal.commit()
    return this.#ops
  }

  /** Notes where a log of before goes another way than that of the others. */
  #compare(inc: number): void {
    const known = this.#m.log.find(this.#log.incarnationId(inc))
    let seq = known < 0 ? undefined : lastCommon({ log: this.#log, inc }, { log: this.#m.log, inc: known })
    // Others have dropped what could be compared: it was while they had it, or of our own log we know what they had.
    const parted = seq === undefined && known >= 0 ? this.#forks.partedAt(this.#log.incarnationId(inc)) : undefined
    if (parted !== undefined) seq = Math.max(this.#log.head(inc).first, parted) - 1
    else if (seq === undefined && known >= 0 && this.#isOwn(inc)) {
      seq = Math.max(this.#log.head(inc).first - 1, this.#forks.sharedUpTo(this.#log.incarnationId(inc)))
    }
    if (seq === undefined || seq >= Math.min(this.#log.head(inc).seq, this.#m.log.head(known).seq)) return
    const inos = new Set<number>()
    for (let s = seq + 1; s <= this.#log.head(inc).seq; s++) {
      for (const op of this.#log.ops(inc, s)) if (op.type === 'create') inos.add(op.ino)
    }
    this.#splits.set(inc, { seq, firstOp: headerIn(this.#log.stored(inc, seq + 1, 1)[0]!.signed).firstOp, inos })
  }

  // --- what is only here ----------------------------------------------------

  #gather(): void {
    for (const [inc, seq] of this.#log.heads()) {
      const known = this.#m.log.find(this.#log.incarnationId(inc))
      const head = this.#log.head(inc)
      const common = this.#splits.get(inc)?.seq ?? (known < 0 ? 0 : this.#m.log.head(known).seq)
      for (let s = Math.max(head.first, common + 1); s <= seq; s++) {
        const { firstOp } = headerIn(this.#log.stored(inc, s, 1)[0]!.signed)
        this.#log.ops(inc, s).forEach((op, i) => {
          const id = inc * INO_HIGH + firstOp + i
          if (this.#isOwn(inc)) return this.#gatherOp(op, id)
          if (op.type !== 'content') return
          const ino = this.#tree.rows.resolve(op.appends ? this.#holderOf(op.ino, id) : op.ino)
          this.#others.add(ino)
          if (op.appends && this.#splits.has(inc)) this.#withRefusedLines.add(ino)
        })
      }
    }
    // Also what others have written whom nobody else has heard, if it has come.
    for (const [ino, version] of this.#db.sql.prepare('SELECT ino, version FROM inode WHERE nlink > 0 AND version != 0').raw(true).iterate() as Iterable<[number, number]>) {
      if (this.#isThere(version) && !this.#withRefusedLines.has(ino)) continue
      const isOwn = !this.#isThere(version) && this.#isOwn(Math.floor(version / INO_HIGH))
      if (isOwn || this.#tree.rows.allExtents(ino).every((e) => this.#chunks.get(e.chunk)!.seg !== ELSEWHERE)) this.#touch(ino)
    }
  }

  /**
   * This device may have merged entries of the others before it learned that its own are refused. A version of theirs
   * that lost that merge was never under its name here, so nothing that was done here replaces or continues it.
   */
  #gatherDisplaced(): void {
    for (const ino of this.#tree.rows.conflicts.keys()) {
      const copy = this.#tree.get(ino)
      if (!copy?.isFile || copy.nlink === 0) continue
      // A line of theirs that was merged into this device's text gives the copy their version.
      const { appended } = this.#tree.rows
      const isOwn = [appended.root(ino) ?? 0, ...appended.lastOps(ino)].some((op) => !this.#isThere(op))
      if (isOwn && !this.#now(ino)) this.#touch(ino).isCreated = true
      if (copy.version === 0 || !this.#isThere(copy.version)) continue
      if (!this.#m.tree.rows.conflicts.has(this.#now(ino)?.ino ?? 0)) this.#displaced.add(this.#number(copy.version)!)
    }
  }

  #isOwn(inc: number): boolean { return this.#own.some((device) => this.#log.deviceOf(inc).equals(device)) }

  #touch(ino: number): Touched {
    ino = this.#tree.rows.resolve(ino)
    let t = this.#touched.get(ino)
    if (!t) this.#touched.set(ino, (t = { isCreated: false, isNamed: false, isLinked: false, fields: new Set(), xattrs: new Map(), base: undefined, appended: [], isAppended: true }))
    return t
  }

  /** The file that has the lines of an append. A merge here may have moved them to a log of the same name. */
  #holderOf(ino: number, append: number): number {
    const isLinked = (one: number): boolean => (this.#tree.get(one)?.nlink ?? 0) > 0
    if (isLinked(ino)) return ino
    if (!this.#holders) {
      const runs = this.#db.sql.prepare('SELECT op, ino FROM appended').raw(true).all() as [number, number][]
      this.#holders = new Map(runs.filter(([, holder]) => isLinked(holder)))
    }
    return this.#holders.get(append) ?? ino
  }

  #gatherOp(op: Op, id: number): void {
    switch (op.type) {
      case 'create': {
        const t = this.#touch(op.ino)
        t.isCreated = t.isNamed = true
        return
      }
      case 'link': Object.assign(this.#touch(op.ino), { isNamed: true, isLinked: true }); return
      case 'unlink': this.#touch(op.ino).isNamed = true; return
      case 'rename':
        this.#touch(op.ino).isNamed = true
        if (op.over !== 0) this.#touch(op.over).isNamed = true
        return
      case 'setattr': for (const field of FIELDS) if (op[field] !== undefined) this.#touch(op.ino).fields.add(field)
        return
      case 'content': {
        const t = this.#touch(op.appends ? this.#holderOf(op.ino, id) : op.ino)
        t.base ??= op.base
        if (op.appends) t.appended.push({ id, op })
        else t.isAppended = false
        return
      }
      case 'xattr':
        this.#touch(op.ino).xattrs.set(op.name.toString('latin1'), op.name)
        if (op.mode !== undefined) this.#touch(op.ino).fields.add('mode')
        return
      case 'author': case 'aside':
    }
  }

  // --- the same thing in the two trees ----------------------------------------

  /** A number of before as it is now; undefined: others do not know the incarnation. */
  #number(n: number): number | undefined {
    if (n < INO_HIGH) return n
    const inc = this.#m.log.find(this.#log.incarnationId(Math.floor(n / INO_HIGH)))
    return inc < 0 ? undefined : inc * INO_HIGH + n % INO_HIGH
  }

  /** The inode as others have it, under a name. */
  #now(ino: number): Inode | undefined {
    const n = this.#splits.get(Math.floor(ino / INO_HIGH))?.inos.has(ino) ? undefined : this.#number(ino)
    const inode = n === undefined ? undefined : this.#m.tree.get(n)
    return inode && inode.nlink > 0 ? inode : undefined
  }

  /** Whether others have an op of before. */
  #isThere(op: number): boolean {
    const n = this.#number(op)
    if (op % INO_HIGH >= (this.#splits.get(Math.floor(op / INO_HIGH))?.firstOp ?? Infinity)) return false
    return op === 0 || (n !== undefined && n % INO_HIGH < this.#m.engine.nextOp(Math.floor(n / INO_HIGH)))
  }

  /** Whether an op of now was known here before, or is of this device since. */
  #wasSeen(op: number): boolean {
    if (op === 0) return true
    if (this.#displaced.has(op)) return false
    const inc = Math.floor(op / INO_HIGH)
    if (inc === this.#m.journal.incarnation) return true
    const before = this.#log.find(this.#m.log.incarnationId(inc))
    return before >= 0 && op % INO_HIGH < Math.min(this.#bounds.get(before) ?? 0, this.#splits.get(before)?.firstOp ?? Infinity)
  }

  #lookup(parent: number, name: Buffer): Inode | undefined {
    const dir = this.#m.tree.get(parent)
    const ino = dir?.isDir ? this.#m.tree.lookup(dir, name) : 0
    return ino === 0 ? undefined : this.#m.tree.get(ino)
  }

  // --- names ------------------------------------------------------------------

  /** Takes away what was removed here, unless others have changed it since. */
  #remove(inos: number[], names: ReadonlyMap<number, Name[]>, dirs: boolean): void {
    // From below.
    for (let progress = true; progress;) {
      progress = false
      for (const ino of inos) {
        const inode = this.#m.tree.get(ino)
        if (!inode || inode.nlink === 0 || inode.isDir !== dirs || !this.#wasSeen(inode.version)) continue
        const all = names.get(ino) ?? []
        // A finished journal goes wherever others have moved it: it would undo later changes of its database.
        if (!all.every((n) => this.#wasSeen(n.op) || splitSuffix(plainName(n.name)).suffix !== '')) continue
        for (const { parent, name } of all) progress = this.#submit({ type: 'unlink', parent, name, ino, dir: dirs, time: this.#time(inode) }) === '' || progress
      }
    }
  }

  /** Gives what was moved or linked here the names that it had. */
  #move(inos: number[], now: ReadonlyMap<number, number>, names: ReadonlyMap<number, Name[]>): void {
    const moves: Move[] = []
    for (const ino of inos) {
      if (!this.#touched.get(ino)!.isNamed) continue
      const here = names.get(now.get(ino)!) ?? []
      const before = (this.#names.get(ino) ?? []).flatMap(({ parent, name }) => {
        const dir = this.#now(parent)?.ino ?? this.#dirs.get(parent)
        return dir === undefined ? [] : [{ parent: dir, name }]
      })
      if (before.length === 0 || !here.every((n) => this.#wasSeen(n.op))) continue
      const lost = here.filter((n) => !before.some((b) => isSame(b, n)))
      const gained = before.filter((b) => !here.some((n) => isSame(b, n)))
      const inode = this.#m.tree.get(now.get(ino)!)!
      while (lost.length > 0 && gained.length > 0) moves.push({ ino: inode.ino, from: lost.pop()!, to: gained.pop()!, isParked: false })
      for (const { parent, name } of gained) if (!inode.isDir && !this.#lookup(parent, name)) this.#submit({ type: 'link', ino: inode.ino, parent, name, time: this.#time(inode) })
      for (const { parent, name } of lost) this.#submit({ type: 'unlink', parent, name, ino: inode.ino, dir: false, time: this.#time(inode) })
    }
    while (moves.length > 0) {
      let at = moves.findIndex((m) => !this.#lookup(m.to.parent, m.to.name))
      if (at < 0) {
        // Each waits for another, or for what others have put there.
        at = moves.findIndex((m) => !m.isParked && moves.some((o) => o !== m && isSame(o.from, m.to)))
        const park = at >= 0
        if (!park) at = 0
        const m = moves[at]!
        const name = this.#freeName(m.to.parent, m.to.name)
        if (park) {
          if (this.#rename(m, { parent: m.from.parent, name: this.#freeName(m.from.parent, m.from.name) })) m.isParked = true
          else moves.splice(at, 1)
          continue
        }
        m.to = { parent: m.to.parent, name }
      }
      this.#rename(moves[at]!, moves[at]!.to)
      moves.splice(at, 1)
    }
  }

  #rename(m: Move, to: { parent: number; name: Buffer }): boolean {
    const inode = this.#m.tree.get(m.ino)!
    const outcome = this.#submit({ type: 'rename', parent: m.from.parent, name: m.from.name, ino: m.ino, newParent: to.parent, newName: to.name, over: 0, exchange: false, time: this.#time(inode) })
    if (outcome === '') m.from = { ...to, op: 0 }
    return outcome === ''
  }

  /** Where a directory of before is now; made again with those above it if it is not. */
  #dir(ino: number): number {
    const was = this.#tree.get(ino)
    const known = this.#dirs.get(was?.ino ?? ino)
    if (known !== undefined) return known
    // Should they turn in a circle.
    this.#dirs.set(was?.ino ?? ino, ROOT_INO)
    let to = ROOT_INO
    const now = this.#now(was?.ino ?? ino)
    if (now?.isDir) to = now.ino
    else if (was?.isDir && was.nlink > 0 && was.ino !== ROOT_INO) {
      const place = this.#tree.rows.findName(was.parent, was.ino)
      const parent = this.#dir(was.parent)
      const name = place ? this.#tree.openName(place.key, place.name) : Buffer.from('recovered')
      const there = this.#made.has(was.ino) ? undefined : this.#lookup(parent, name)
      to = there?.isDir ? there.ino : this.#make(was, parent, name) ?? ROOT_INO
    }
    this.#dirs.set(was?.ino ?? ino, to)
    return to
  }

  #freeName(parent: number, name: Buffer): Buffer {
    return this.#lookup(parent, name) ? this.#conflictName(parent, name) : name
  }

  #conflictName(parent: number, name: Buffer): Buffer {
    return conflictName(name, this.#m.deviceName, this.#m.clock.nowMs() / 1000, (free) => this.#lookup(parent, free) !== undefined)
  }

  // --- inodes -----------------------------------------------------------------

  /** What others have too: attributes and content as they were here. */
  #change(ino: number, now: Inode, place: Name | undefined): void {
    const was = this.#tree.get(ino)!
    const { fields, xattrs, base, appended, isAppended } = this.#touched.get(ino)!
    if (was.isFile && now.isFile && this.#isChangedHere(was) && !this.#isEqual(was, now)) {
      // The version of a file does not tell all that was appended to it.
      const extends_ = base !== undefined && this.#isThere(base) && this.#number(base) === now.version && !(now.flags & WAS_APPENDED_TO)
      const isOnlyAppended = this.#mayAppend && isAppended && appended.length > 0 && !this.#others.has(ino)
      if (isOnlyAppended && this.#append(appended, was, now)) { /* the lines are in the file of the others */ } else if (extends_ || Math.floor(now.version / INO_HIGH) === this.#m.journal.incarnation) this.#write(was, now.ino)
      else this.#make(was, place?.parent ?? ROOT_INO, place?.name ?? Buffer.from('recovered'))
    }
    if (fields.size > 0) {
      const op: SetAttrOp = { type: 'setattr', ino: now.ino, ctime: { sec: was.ctime, nsec: was.ctimeNs } }
      if (fields.has('mode')) op.mode = was.mode & 0o7777
      if (fields.has('uid')) op.uid = was.uid
      if (fields.has('gid')) op.gid = was.gid
      if (fields.has('atime')) op.atime = { sec: was.atime, nsec: was.atimeNs }
      if (fields.has('mtime')) op.mtime = this.#time(was)
      this.#submit(op)
    }
    for (const name of xattrs.values()) this.#xattr(was, now, name)
  }

  /**
   * Whether a file of before has content that the others have not seen. If a merge here has replaced this device's write
   * by their version, the write is in a conflict copy, and their version may be half of a transaction.
   */
  #isChangedHere(was: Inode): boolean {
    if (!this.#isThere(was.version) || this.#withRefusedLines.has(was.ino)) return true
    const isTheirs = was.version !== 0 && !this.#isOwn(Math.floor(was.version / INO_HIGH)) && !(was.flags & WAS_APPENDED_TO)
    return this.#touched.get(was.ino)?.base !== undefined && !isTheirs
  }

  #divergedDatabases(): DivergedDatabase[] {
    const isChangedHere = (was: Inode) => this.#isChangedHere(was)
    const changed = [...this.#names].filter(([ino]) => this.#tree.get(ino)?.isFile).flatMap(([, names]) => names)
    return divergedDatabases({
      old: this.#tree, now: this.#m.tree, directoryNow: (ino) => this.#now(ino), isChangedHere,
      isChangedThere: (now) => !this.#wasSeen(now.version), isEqual: (was, now) => this.#isEqual(was, now),
      isWrittenByOthers: (was) => !this.#isOwn(Math.floor(was.version / INO_HIGH)),
    }, changed)
  }

  /** Makes this device's database and journals under names that belong together. */
  #copyDatabase({ parent: was, stem, was: members }: DivergedDatabase): void {
    const { tree, deviceName, clock } = this.#m
    const parent = this.#dir(was)
    const main = members.get('')!
    const isTaken = (name: Buffer) => (['', ...COMPANIONS] as const).some((suffix) => this.#lookup(parent, withSuffix(name, suffix)))
    // An earlier run may have chosen the name.
    const made = this.#made.get(main.ino)
    const place = made && tree.rows.findName(parent, made.ino)
    const free = isTaken(stem) ? conflictName(stem, deviceName, clock.nowMs() / 1000, isTaken) : stem
    const name = place ? tree.openName(place.key, place.name) : free
    for (const [suffix, inode] of withData(members)) {
      const called = withSuffix(name, suffix)
      this.#make(inode, parent, called.length <= MAX_NAME_BYTES ? called : this.#conflictName(parent, withSuffix(stem, suffix)))
    }
  }

  /** What others do not have, or have removed. */
  #bringBack(ino: number): void {
    const was = this.#tree.get(ino)!
    const { isCreated: isOnlyHere, isLinked } = this.#touched.get(ino)!
    const isChanged = isOnlyHere || (was.isFile && this.#isChangedHere(was))
    // Directories: where something is in them, or were made above.
    if (was.isDir || !(isChanged || isLinked)) return
    let made: number | undefined
    for (const { parent, name, op } of this.#names.get(ino) ?? []) {
      // Others have removed the names that they knew, not a link that was made here.
      if (!isChanged && this.#isThere(op)) continue
      const dir = this.#dir(parent)
      const there = this.#lookup(dir, name)
      if (made === undefined) {
        made = there && !this.#made.has(was.ino) && this.#isEqual(was, there) ? there.ino : this.#make(was, dir, name)
        if (made === undefined) return
      } else if (there?.ino !== made) {
        this.#submit({ type: 'link', ino: made, parent: dir, name: this.#freeName(dir, name), time: this.#time(was) })
      }
    }
  }

  /** A new inode as `was`, with all that it has, under a free name; the one that another run has begun, if it is there. Undefined, and told, where it can not be. */
  #make(was: Inode, parent: number, name: Buffer): number | undefined {
    const made = this.#made.get(was.ino)
    if (made?.isWhole) return made.ino
    const begun = made && this.#m.tree.get(made.ino)
    const lines = this.#linesAlone(was)
    // A part of the file must not pass for all of it.
    const called = lines ? this.#conflictName(parent, name) : this.#freeName(parent, name)
    const ino = begun && begun.nlink > 0 ? begun.ino : this.#create(was, parent, called)
    if (ino === undefined) return undefined
    const inode = this.#m.tree.get(ino)!
    for (const n of was.flags & HAS_XATTRS ? this.#tree.xattrNames(was) : []) this.#xattr(was, inode, n)
    if (lines) this.#write(was, ino, lines)
    else if (was.isFile && !this.#isEqual(was, inode)) this.#write(was, ino)
    this.#note(was.ino, ino, true)
    return ino
  }

  /**
   * What was appended here to a file whose earlier content this device never had, and others have dropped since: a copy
   * of all of it could not be read. Undefined for any other file.
   */
  #linesAlone(was: Inode): Content | undefined {
    const touched = this.#touched.get(was.ino)
    if (!was.isFile || !touched?.isAppended || touched.appended.length === 0) return undefined
    const { chunks: now } = this.#m.tree.rows
    const isGone = ({ chunk }: Extent): boolean => {
      const { seg, h } = this.#chunks.get(chunk)!
      return seg === ELSEWHERE && (now.identity(now.findByHash(h))?.refs ?? 0) <= 0
    }
    if (!this.#tree.rows.allExtents(was.ino).some(isGone)) return undefined
    const lines: Content = { size: 0, extents: [] }
    for (const { op } of touched.appended) {
      for (const { off, len, chunk, coff } of op.pieces.filter((piece) => piece.chunk >= 0)) {
        const num = this.#chunks.findByHash(op.chunks[chunk]!.h)
        if (num === 0) return undefined
        lines.extents.push({ off: lines.size + off, len, chunk: num, coff } as Extent)
      }
      lines.size += op.size
    }
    return lines
  }

  #create(was: Inode, parent: number, name: Buffer): number | undefined {
    const ino = this.#m.journal.newIno()
    const op: Op = {
      type: 'create', parent, name: this.#freeName(parent, name), ino, mode: was.mode, uid: was.uid, gid: was.gid, rdev: was.rdev, time: this.#time(was),
      ...((was.mode & S_IFMT) === S_IFLNK ? { target: this.#tree.readlink(was) } : {}),
    }
    // Before it: the op may be the last of its commit.
    this.#note(was.ino, ino, false)
    let outcome = this.#submit(op)
    if (outcome !== '') outcome = this.#submit({ ...op, parent: ROOT_INO, name: this.#freeName(ROOT_INO, name) })
    if (outcome === '') return ino
    this.#note(was.ino, undefined)
    process.emitWarning(`what was written here alone can not be made again (${outcome})`)
    return undefined
  }

  /** Notes what was made for a former inode or append; undefined: nothing after all. */
  #note(was: number, ino: number | undefined, isWhole = false): void {
    if (ino === undefined) {
      this.#made.delete(was)
      this.#m.db.sql.prepare('DELETE FROM rescued WHERE was = ?').run(was)
    } else {
      this.#made.set(was, { ino, isWhole })
      this.#noteMade.run(was, ino, isWhole ? 1 : 0)
    }
    this.#m.journal.touched()
  }

  #xattr(was: Inode, now: Inode, name: Buffer): void {
    const value = this.#tree.getXattr(was, name) ?? null
    const there = this.#m.tree.getXattr(now, name)
    if (value === null ? there === undefined : there?.equals(value)) return
    this.#submit({ type: 'xattr', ino: now.ino, name, value, ctime: { sec: was.ctime, nsec: was.ctimeNs } })
  }

  #write(was: Inode, ino: number, { size, extents }: Content = { size: was.size, extents: this.#tree.rows.allExtents(was.ino) }): void {
    const ctime = { sec: was.ctime, nsec: was.ctimeNs }
    const base = () => this.#m.tree.get(ino)!.version
    for (const op of wholeContent({ ino, base, size, extents, chunk: (num) => this.#chunk(num), mtime: this.#time(was), ctime })) this.#submit(op)
  }

  #append(appends: readonly Append[], was: Inode, now: Inode): boolean {
    const { tree, log, journal } = this.#m
    return reapplyAppends({
      old: this.#tree, now: tree, incarnationId: (i) => this.#log.incarnationId(i), chunk: (num) => this.#chunk(num), submit: (op) => void this.#submit(op),
      mayHaveCopies: log.incarnations.some((id, inc) => inc !== journal.incarnation && this.#log.find(id) < 0),
      isRecovered: (id) => this.#recovered.some((r) => r.incarnation === Math.floor(id / INO_HIGH) && r.from <= id % INO_HIGH && id % INO_HIGH <= r.to),
      // Ops and inodes have numbers of the same range.
      isDone: (id) => this.#made.has(-id), note: (id, ino) => this.#note(-id, ino, true),
    }, appends, was, now)
  }

  #chunk(num: number): LocalChunk {
    const { seg, off } = this.#chunks.get(num)!
    const data = seg === 0 ? this.#chunks.inlineData(num) : undefined
    return { ...this.#chunks.identity(num)!, num: 0, seg, off, ...(data && { data }) }
  }

  /** Whether a file, link or node of before and one of now are the same to read. */
  #isEqual(was: Inode, now: Inode): boolean {
    if ((was.mode & S_IFMT) !== (now.mode & S_IFMT) || was.isDir) return false
    if (was.isLink) return this.#tree.readlink(was).equals(this.#m.tree.readlink(now))
    if (!was.isFile) return was.rdev === now.rdev
    if (was.size !== now.size) return false
    const a = this.#tree.rows.allExtents(was.ino)
    const b = this.#m.tree.rows.allExtents(now.ino)
    return a.length === b.length && a.every((e, i) => {
      const o = b[i]!
      return e.off === o.off && e.len === o.len && e.coff === o.coff && this.#chunks.identity(e.chunk)!.h.equals(this.#m.tree.rows.chunks.identity(o.chunk)!.h)
    })
  }

  #time(inode: Inode): Time { return { sec: inode.mtime, nsec: inode.mtimeNs } }

  #submit(op: Op): Outcome {
    const outcome = this.#m.engine.ownLog!.submitNow(op)
    if (outcome === '') this.#ops++
    return outcome
  }
}

/** All names of some inodes, in one pass. */
function namesOf(tree: Tree, db: Pick<Database, 'sql'>, inos: ReadonlySet<number>): Map<number, Name[]> {
  const names = new Map<number, Name[]>()
  tree.rows.flush()
  for (const [parent, key, name, ino, op] of db.sql.prepare('SELECT parent, key, name, ino, op FROM dentry').raw(true).iterate() as Iterable<[number, Buffer, Buffer, number, number]>) {
    if (!inos.has(ino)) continue
    const list = names.get(ino)
    const one = { parent, name: tree.openName(key, name), op: Math.abs(op) }
    if (list) list.push(one)
    else names.set(ino, [one])
  }
  return names
}

function isSame(a: { parent: number; name: Buffer }, b: { parent: number; name: Buffer }): boolean {
  return a.parent === b.parent && a.name.equals(b.name)
}

function never(): never { throw new Error('invariant: only read') }
