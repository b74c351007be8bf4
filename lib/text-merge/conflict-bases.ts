/** Keeps the common ancestor of each conflict between text files, sealed, in a table of this device. */
import type { Timers } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import type { ReadEngine } from '../file/read.js'
import { isInGitDirectory, nameOf } from '../git/directories.js'
import type { DriveKeys } from '../keys/derive.js'
import { CausalEngine } from '../order/causal/engine.js'
import type { MergeFollower } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import { ValueSealer } from '../seal/value.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import type { Room } from '../store/room.js'
import type { ChangeSet } from '../tree/changes.js'
import { plainName } from '../tree/conflict-name.js'
import type { Content } from '../tree/merge/state.js'
import { Alarm } from '../util/alarm.js'
import { RecentMap } from '../util/recent-map.js'
import { nextTurn } from '../util/wait.js'
import { CommonAncestors, type Fork } from './common-ancestor.js'
import { isText, MAX_TEXT_BYTES } from './three-way.js'

const MAX_TABLE_BYTES = 64 << 20
/** Conflicts arrive in bursts, and one search serves them all. */
const GATHER_MS = 1000
const ENDED_BASES = 16
const TASK = 'merge-bases'

export interface BasesHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly timers: Timers
  readonly tasks: Tasks
  readonly room: Pick<Room, 'require'>
  readonly chunks: ChunkTable
  readonly replica: Replica
  readonly reader: ReadEngine
  /** For a copy whose base is needed although it is no text, the size limit. */
  binaryLimitOf(copy: number): number | undefined
}

export class ConflictBases implements MergeFollower {
  readonly #host: BasesHost
  readonly #ancestors: CommonAncestors | undefined
  readonly #alarm: Alarm
  /** These two are by the inode of the conflict copy. */
  readonly #due = new Map<number, Fork>()
  readonly #reading = new Map<number, Fork>()
  /** Changed files. A conflict copy may compete with one of them for its name, without having come from it. */
  readonly #changed = new Set<number>()
  /** The sealed bases of the last conflicts that have ended, for an undo. */
  #ended = new RecentMap<number, Buffer>(ENDED_BASES)
  #storing: Promise<unknown> = Promise.resolve()
  #hasTable: boolean

  constructor(host: BasesHost) {
    const { db, replica, timers } = (this.#host = host)
    this.#alarm = new Alarm(timers)
    this.#hasTable = db.sql.prepare("SELECT 1 FROM sqlite_master WHERE name = 'conflict_base'").get() !== undefined
    if (replica.engine instanceof CausalEngine) this.#ancestors = new CommonAncestors(replica, replica.engine)
  }

  received(changes: ChangeSet): void {
    const { rows } = this.#host.replica.tree
    if (rows.conflicts.size === 0 || !this.#ancestors) return
    this.#host.tasks.run(TASK, () => {
      for (const ino of changes.inodes.keys()) {
        this.#changed.add(ino)
        for (const copy of [ino, ...(rows.conflictsOf(ino) ?? [])]) if (rows.conflicts.has(copy)) this.#note(copy)
      }
      if (!this.#alarm.isSet) this.#alarm.after(GATHER_MS, () => this.#gather())
    })
  }

  /** The contents of a file can arrive later than its name. */
  #noteRivals(): void {
    const { tree, applier } = this.#host.replica
    const open = [...tree.rows.conflicts].filter(
      ([ino, { op }]) => !this.#due.has(ino) && !applier.order.to.unsettled.isFinal(op),
    )
    const folders = new Set(open.length > 0 ? [...this.#changed].map((ino) => tree.get(ino)?.parent) : [])
    for (const [ino] of open) if (folders.has(tree.get(ino)?.parent)) this.#note(ino, this.#changed)
  }

  /** With `rivals`, only if one of them has the plain name. */
  #note(ino: number, rivals?: ReadonlySet<number>): void {
    const { tree } = this.#host.replica
    const copy = tree.get(ino)
    const dir = copy?.nlink === 1 && copy.isFile ? tree.get(copy.parent) : undefined
    if (!copy || !dir) return
    const name = plainName(Buffer.from(nameOf(tree, copy), 'latin1'))
    const file = tree.get(tree.lookup(dir, name))
    if (!file?.isFile || Math.max(file.size, copy.size) > this.#limitOf(ino) || isInGitDirectory(tree, dir.ino)) return
    if (rivals && !rivals.has(file.ino)) return
    const key = Buffer.from(tree.keyOf(dir.ino, name)!)
    const fork: Fork = {
      dir: dir.ino,
      key,
      versions: [file.version, copy.version],
      op: tree.rows.conflicts.get(ino)!.op,
    }
    // Later edits of either side leave the base as it is.
    if (!this.#ancestors!.isConcurrent(fork)) return
    this.#remove(ino)
    this.#due.set(ino, fork)
    this.#alarm.after(GATHER_MS, () => this.#gather())
  }

  #limitOf(ino: number): number {
    return this.#host.binaryLimitOf(ino) ?? MAX_TEXT_BYTES
  }

  mayBeFinal(): boolean {
    return this.#gather()
  }

  /** Like `capture`, but spreads a long search over several turns. Returns false until it has ended. */
  #gather(): boolean {
    const { tasks, replica } = this.#host
    this.#noteChanged()
    const isDue = this.#due.size > 0 && !replica.journal.stopped
    const isPreparing = isDue && tasks.run(TASK, () => this.#ancestors!.prepare([...this.#due.values()]))
    if (isPreparing) this.#alarm.soon(() => this.#gather())
    else this.capture()
    return !isPreparing
  }

  #noteChanged(): void {
    const { tasks, replica } = this.#host
    if (this.#changed.size > 0 && !replica.journal.stopped) tasks.run(TASK, () => this.#noteRivals())
    this.#changed.clear()
  }

  /** Finds the bases of new conflicts. */
  capture(): void {
    const { tasks, chunks, replica } = this.#host
    this.#noteChanged()
    const due = [...this.#due]
    this.#due.clear()
    if (due.length === 0 || replica.journal.stopped) return
    const found = tasks.run(TASK, () => this.#ancestors!.find(due.map(([, fork]) => fork)))
    const bases = due.flatMap(([ino, fork]) => {
      const content = found?.get(fork)
      const isHere = content?.extents.every(({ chunk }) => (chunks.placeOf(chunk)?.seg ?? ELSEWHERE) !== ELSEWHERE)
      return content && isHere && content.size <= this.#limitOf(ino) ? { ino, fork, content } : []
    })
    if (bases.length === 0) return
    for (const { ino, fork } of bases) this.#reading.set(ino, fork)
    const needed = new Set(bases.flatMap(({ content }) => content.extents.map(({ chunk }) => chunk)))
    const release = chunks.hold((num) => needed.has(num))
    // After a damaged chunk or on a full disk, the remaining conflicts have no base.
    this.#storing = this.#storing.then(() => tasks.track(TASK, () => this.#store(bases))).then(release, release)
  }

  async #store(bases: { ino: number; fork: Fork; content: Content }[]): Promise<void> {
    const { db, keys, reader, replica, room, timers } = this.#host
    replica.journal.check()
    db.sql.exec(
      'CREATE TABLE IF NOT EXISTS conflict_base(ino INTEGER PRIMARY KEY, op INTEGER NOT NULL, sealed BLOB NOT NULL)',
    )
    this.#hasTable = true
    let usedBytes = this.sweep()
    for (const { ino, fork, content } of bases) {
      const bytes = Buffer.concat(await reader.readThen(content, 0, content.size))
      if (this.#reading.get(ino) !== fork) continue
      this.#reading.delete(ino)
      const isWanted = isText(bytes) || this.#host.binaryLimitOf(ino) !== undefined
      if (isWanted && usedBytes + bytes.length <= MAX_TABLE_BYTES) {
        replica.journal.check()
        room.require('small', 2 * bytes.length)
        const sealed = new ValueSealer(keys).sealValue('merge-base', Buffer.from(String(ino)), bytes)
        db.sql.prepare('INSERT OR REPLACE INTO conflict_base VALUES (?,?,?)').run(ino, fork.op, sealed)
        replica.journal.touched('derived')
        usedBytes += sealed.length
      }
      await nextTurn(timers)
    }
  }

  /** The base of the conflict whose copy is `ino`. */
  async get(ino: number): Promise<Buffer | undefined> {
    const { db, keys, replica } = this.#host
    this.capture()
    await this.#storing
    if (!this.#hasTable) return undefined
    const select = db.sql.prepare('SELECT sealed FROM conflict_base WHERE ino = ? AND op = ?').pluck()
    const sealed = select.get(ino, replica.tree.rows.conflicts.get(ino)?.op ?? 0) as Buffer | undefined
    return sealed && new ValueSealer(keys).openValue('merge-base', Buffer.from(String(ino)), sealed)
  }

  /** Gives the conflict of `copy` the base that the conflict of `former` had, if that is still known. */
  carryOver(former: number, copy: number): void {
    const { db, keys, replica } = this.#host
    const old = this.#hasTable ? (this.#sealedOf(former) ?? this.#ended.get(former)) : undefined
    if (!old) return
    const sealer = new ValueSealer(keys)
    const bytes = sealer.openValue('merge-base', Buffer.from(String(former)), old)
    const sealed = sealer.sealValue('merge-base', Buffer.from(String(copy)), bytes)
    replica.journal.check()
    const { op } = replica.tree.rows.conflicts.get(copy)!
    db.sql.prepare('INSERT OR REPLACE INTO conflict_base VALUES (?,?,?)').run(copy, op, sealed)
    replica.journal.touched('derived')
  }

  #sealedOf(ino: number): Buffer | undefined {
    return this.#host.db.sql.prepare('SELECT sealed FROM conflict_base WHERE ino = ?').pluck().get(ino) as
      Buffer | undefined
  }

  /** Drops the bases of conflicts that are over, or all of them. Returns the size of the rest. */
  sweep({ isAll = false } = {}): number {
    const { db, replica } = this.#host
    if (!this.#hasTable) return 0
    let keptBytes = 0
    const rows = db.sql.prepare('SELECT ino, op, length(sealed) FROM conflict_base').raw().all() as number[][]
    for (const [ino, op, bytes] of rows) {
      if (isAll || replica.tree.rows.conflicts.get(ino)?.op !== op) {
        this.#ended.set(ino, this.#sealedOf(ino)!)
        this.#remove(ino)
      } else keptBytes += bytes
    }
    if (isAll) this.#ended = new RecentMap(ENDED_BASES)
    return keptBytes
  }

  #remove(ino: number): void {
    const { db, replica } = this.#host
    this.#reading.delete(ino)
    if (this.#hasTable && db.sql.prepare('DELETE FROM conflict_base WHERE ino = ?').run(ino).changes > 0)
      replica.journal.touched('derived')
  }

  async close(): Promise<void> {
    this.#alarm.close()
    this.capture()
    if (!this.#host.replica.journal.stopped) await this.#storing
  }
}
