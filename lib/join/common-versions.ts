/**
 * Devices that resync one after the other may have the same unshared changes. This module recognizes those changes, so
 * that they do not conflict with themselves. In case of doubt it says no, and the resync makes a conflict copy.
 */
import { INO_HIGH } from '../log/ops.js'
import type { Recovered } from '../log/recovered.js'
import type { Replica } from '../replica/replica.js'
import { HAS_XATTRS, WAS_APPENDED_TO, type Inode } from '../tree/inode.js'
import { stepsOf } from '../tree/steps.js'
import type { FormerIndex } from './former-index.js'
import type { UnsharedChanges } from './unshared-changes.js'
import type { UnsharedHistory } from './unshared-history.js'

export interface CommonVersionsHost {
  old: FormerIndex
  replica: Replica
  changes: UnsharedChanges
  history: Pick<UnsharedHistory, 'hadVersion'>
}

type Version = Pick<Inode, 'ino' | 'version' | 'size' | 'mtime' | 'mtimeNs'>

export class CommonVersions {
  readonly #p: CommonVersionsHost
  /** The versions of the named former files, by their numbers in the new index. */
  #current: Set<number | undefined> | undefined

  constructor(host: CommonVersionsHost) {
    this.#p = host
  }

  /**
   * Forgets the versions by other devices that are in the drive or its history already. A reapplied version keeps its
   * modification time and its chunks. Call it before anything is reapplied.
   */
  dropReapplied(): void {
    const { old, replica, changes } = this.#p
    const files = [...changes.touched].flatMap(([ino, { isCreated, isNamed, base, fields, xattrs }]) => {
      const was = old.tree.get(ino)
      const isOwnWork = isCreated || isNamed || base !== undefined || fields.size + xattrs.size > 0
      return was && isPlain(was) && !isOwnWork && !old.isOwn(Math.floor(was.version / INO_HIGH)) ? was : []
    })
    if (files.length === 0) return
    replica.tree.rows.flush()
    const reapplied = this.#laterStamps()
    const { chunks } = replica.tree.rows
    for (const was of files) {
      if (!reapplied.has(stampOf(was))) continue
      const hashes = old.tree.rows.allExtents(was.ino).map(({ chunk }) => old.chunks.identity(chunk)!.h)
      if (hashes.every((h) => chunks.identity(chunks.findByHash(h))?.refs)) changes.touched.delete(was.ino)
    }
  }

  /**
   * Forgets what a copy of a running store has recovered, and its original has passed on. The proof is a version in the
   * other history of the log with the same inode, size and modification time. The original has made that version after all
   * ops with lower numbers, and recovered ops keep their numbers. Call it before anything is reapplied.
   */
  dropPassedOn(): void {
    const { old, replica, changes } = this.#p
    const recovered = [...changes.touched].flatMap(([ino, { firstOp, lastMetadataOp, base }]) => {
      const range = old.mayBeInOriginal(firstOp) ? old.recoveryOf(firstOp) : undefined
      const written = base === undefined ? undefined : old.tree.get(ino)
      const isInRange = [lastMetadataOp, written?.version].every((op) => !op || old.recoveryOf(op) === range)
      const key = written && `${old.number(ino)} ${Math.floor(old.number(firstOp)! / INO_HIGH)} ${stampOf(written)}`
      return range && isInRange && !changes.others.has(ino) ? { ino, range, lastMetadataOp, written, key } : []
    })
    if (recovered.length === 0) return
    replica.tree.rows.flush()
    const byKey = new Map(recovered.map((one) => [one.key, one]))
    const [proven, reached] = [new Set<number>(), new Map<Recovered, number>()]
    for (const theirs of versionsIn(replica)) {
      const ours = byKey.get(`${theirs.ino} ${Math.floor(theirs.version / INO_HIGH)} ${stampOf(theirs)}`)
      if (!ours || theirs.version % INO_HIGH < ours.range.from) continue
      proven.add(ours.ino)
      reached.set(ours.range, Math.max(reached.get(ours.range) ?? 0, theirs.version % INO_HIGH))
    }
    for (const { ino, range, lastMetadataOp, written } of recovered) {
      // A save flushes its file before the rename, which has removed the predecessor.
      const isSaved = written && changes.touched.get(ino)!.succession && !changes.predecessorOf(ino)
      const hasMetadata = isSaved || lastMetadataOp % INO_HIGH < (reached.get(range) ?? 0)
      if (hasMetadata && (!written || proven.has(ino))) changes.touched.delete(ino)
    }
  }

  /** Whether `now` has a version that the former index had too, and has replaced by `was`. */
  mayReplace(was: Inode, now: Inode): boolean {
    const { old, replica, changes, history } = this.#p
    if (!isPlain(was) || !isPlain(now) || (old.now(was.ino)?.ino !== now.ino && !areAlike(was, now))) return false
    if (!old.isStored(was.ino)) return false
    if (now.version === 0 || Math.floor(now.version / INO_HIGH) === replica.journal.incarnation) return false
    if (old.wasSeen(now.version))
      return !old.hasRemovedLogs && !changes.displaced.has(now.version) && !this.#currentVersions.has(now.version)
    const { rows } = replica.tree
    return (
      history.hadVersion(was.ino, now) &&
      rows.allExtents(now.ino).every(({ chunk }) => old.chunks.findByHash(rows.chunks.identity(chunk)!.h) !== 0)
    )
  }

  get #currentVersions(): Set<number | undefined> {
    const { old } = this.#p
    const versions = (): number[] =>
      old.db.sql.prepare('SELECT version FROM inode WHERE nlink > 0').pluck().all() as number[]
    return (this.#current ??= new Set(versions().map((version) => old.number(version))))
  }

  /** The sizes and times of the versions that devices have written after a resync that the former index did not know of. */
  #laterStamps(): Set<string> {
    const { old, replica } = this.#p
    const known = old.log.incarnations.map((_, inc) => old.log.deviceOf(inc))
    const isLater = replica.log.incarnations.map(
      (id, inc) =>
        inc !== replica.journal.incarnation &&
        old.log.find(id) < 0 &&
        known.some((device) => device.equals(replica.log.deviceOf(inc))),
    )
    const stamps = new Set<string>()
    for (const one of versionsIn(replica)) if (isLater[Math.floor(one.version / INO_HIGH)]) stamps.add(stampOf(one))
    return stamps
  }
}

/** The current and previous versions of all files. */
function* versionsIn({ db, engine }: Replica): Generator<Version> {
  const columns = 'ino, version, size, mtime, mtime_ns AS mtimeNs'
  const query = `SELECT ${columns} FROM inode UNION ALL SELECT ${columns} FROM history WHERE what = 1`
  yield* db.sql.prepare(query).iterate() as Iterable<Version>
  for (let i = 0, entry; (entry = engine.unsettled(i)); i++)
    for (const { op, id, record } of entry.ops)
      yield* stepsOf(op, id, record, 0).filter((step) => step.what === 'content')
}

function stampOf({ size, mtime, mtimeNs }: Version): string {
  return `${size} ${mtime} ${mtimeNs}`
}

/** The version of a file does not cover the lines that were appended to it. */
function isPlain(inode: Inode): boolean {
  return inode.isFile && !(inode.flags & WAS_APPENDED_TO)
}

/** Whether writing the content of one file into the other has the same result as replacing the file. */
function areAlike(a: Inode, b: Inode): boolean {
  const isSimple = (inode: Inode): boolean => inode.nlink === 1 && !(inode.flags & HAS_XATTRS)
  return isSimple(a) && isSimple(b) && a.mode === b.mode && a.uid === b.uid && a.gid === b.gid
}
