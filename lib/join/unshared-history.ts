/**
 * Keeps the previous versions and deleted files that only a former index has. The drive's history can only grow at its
 * end, so a resync cannot put them back at their own times. Instead they are copied into a new folder, which is deleted at
 * once. That puts them into the trash, and touches no name that programs are using.
 */
import { toMs } from '../clock.js'
import { INO_HIGH } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import { markedName } from '../tree/conflict-name.js'
import { History } from '../tree/history.js'
import { NEVER_LINKED, ROOT_INO, type Inode } from '../tree/inode.js'
import { isSound, takeBack, type ContentThen } from '../tree/past.js'
import { stepsOf, type ContentStep } from '../tree/steps.js'
import { DOT_DFS } from '../tree/system-folder.js'
import { decodeUndo } from '../tree/undo-record.js'
import { originalOf } from '../tree/writer/original.js'
import type { TreeWriter } from '../tree/writer/tree-writer.js'
import type { FormerIndex } from './former-index.js'
import { noteRepack, withRepacks, type Replaced } from '../tree/repack.js'

/** Each version is a whole file. For a large database that changes all the time, only the latest ones are kept. */
const MAX_EXTENTS_PER_FILE = 100_000

export interface UnsharedHistoryHost {
  old: FormerIndex
  replica: Replica
  writer: TreeWriter
}

interface Version extends ContentThen {
  /** When it was overwritten or deleted. */
  untilMs: number
}

export class UnsharedHistory {
  readonly #host: UnsharedHistoryHost
  readonly #history: History
  /** Versions that ended before this time have expired, or were purged. */
  readonly #fromMs: number
  readonly #topName: Buffer
  /** The copy of each former folder. Undefined for those whose files are not kept. */
  readonly #folders = new Map<number, number | undefined>()
  /** The repacks that are not final, by file. It is filled together with `#knownRecent`. */
  readonly #repacks = new Map<number, Replaced[]>()
  #knownRecent: Map<number, ContentStep[]> | undefined

  constructor(host: UnsharedHistoryHost) {
    this.#host = host
    const { db, chunks, tree } = host.old
    const { settings, clock, deviceName } = host.replica
    this.#history = new History({
      db,
      chunks,
      rows: tree.rows,
      settings,
      nowMs: () => clock.nowMs(),
      touched() {},
      gone() {},
    })
    this.#fromMs = Math.max(clock.nowMs() - settings.retentionMs, Number(settings.purgeMark) || 0)
    const when = timeText(host.replica.db.getMeta('anew_at') ?? 0)
    this.#topName = Buffer.from(`History of ${deviceName.replace(/[/\0]/g, '-')} until ${when}`)
  }

  /** Whether a former file had this size and modification time in a version that the other devices never received. */
  hadVersion(ino: number, { size, mtime, mtimeNs }: Inode): boolean {
    return [...this.#history.stepsOf(ino), ...(this.#recent.get(ino) ?? [])].some(
      (step) =>
        step.what === 'content' &&
        !this.#host.old.isThere(step.version) &&
        step.size === size &&
        step.mtime === mtime &&
        step.mtimeNs === mtimeNs,
    )
  }

  /** May be called again after a crash. */
  keep(): void {
    const { old, replica } = this.#host
    if (replica.settings.retentionMs <= 0) return
    const recent = this.#recent
    const others = old.db.sql
      .prepare('SELECT ino, version FROM history WHERE what = 1 UNION SELECT ino, version FROM inode WHERE nlink = 0')
      .raw(true)
    const inos = new Set(recent.keys())
    for (const [ino, version] of others.iterate() as Iterable<number[]>) if (this.#isUnshared(version)) inos.add(ino)
    this.#remove(ROOT_INO, this.#topName)
    for (const ino of inos) {
      const file = old.tree.get(ino)
      if (!file?.isFile || file.flags & NEVER_LINKED) continue
      const final = this.#history.stepsOf(ino).filter((step) => step.what === 'content')
      for (const version of this.#versions(file, final, recent.get(ino) ?? [])) this.#copy(file, version)
    }
    this.#remove(ROOT_INO, this.#topName)
  }

  get #recent(): Map<number, ContentStep[]> {
    return (this.#knownRecent ??= this.#recentSteps())
  }

  #isUnshared(op: number): boolean {
    return !this.#host.old.isThere(op) && this.#host.old.isOwn(Math.floor(op / INO_HIGH))
  }

  /** The writes that are not final, by file, from the first one that has replaced an unshared version. */
  #recentSteps(): Map<number, ContentStep[]> {
    const { old } = this.#host
    const steps = new Map<number, ContentStep[]>()
    const entries = old.db.sql.prepare('SELECT inc, seq, first, undo FROM placed ORDER BY key, id').raw(true)
    for (const [inc, seq, first, undo] of entries.iterate() as Iterable<[number, number, number, Buffer]>) {
      const records = decodeUndo(undo)
      for (const [i, op] of old.readableOps(inc, seq).entries()) {
        if (op.type === 'repack') noteRepack(this.#repacks, records[i] ?? [])
        if (op.type !== 'content') continue
        for (const step of stepsOf(
          op,
          inc * INO_HIGH + first + i,
          records[i] ?? [],
          toMs(op.ctime.sec, op.ctime.nsec),
        )) {
          if (step.what !== 'content') continue
          if (!steps.has(step.ino) && this.#isUnshared(step.version)) steps.set(step.ino, [])
          steps.get(step.ino)?.push(step)
        }
      }
    }
    return steps
  }

  /** The unshared versions of a file, newest first. As in the history, writes in quick succession count as one. */
  *#versions(file: Inode, final: ContentStep[], recent: ContentStep[]): Generator<Version> {
    const steps = withRepacks([...final, ...recent], this.#repacks.get(file.ino))
    const extents = new Map(this.#host.old.tree.rows.allExtents(file.ino).map((extent) => [extent.off, extent]))
    const sorted = (): ContentThen['extents'] => [...extents.values()].sort((a, b) => a.off - b.off)
    let { version, size } = file
    if (file.nlink === 0 && this.#isUnshared(version)) {
      const untilMs = toMs(file.ctime, file.ctimeNs)
      yield { size, extents: sorted(), mtime: { sec: file.mtime, nsec: file.mtimeNs }, untilMs }
    }
    let extentsLeft = MAX_EXTENTS_PER_FILE
    // A version to which data was only appended is part of the next one.
    let isPrefix = true
    for (let i = steps.length - 1; i >= 0 && extentsLeft > 0; i--) {
      const step = steps[i]
      // A write of a removed device has been undone already.
      if (step.after !== version) continue
      isPrefix &&= step.size <= size && [...step.extents.keys()].every((offset) => offset >= step.size)
      for (const [off, before] of step.extents) {
        if (before) extents.set(off, { off, ...before })
        else extents.delete(off)
      }
      // A step of the history does not list the extents that it has added past the end.
      if (step.size < size && i < final.length) takeBack(extents, step)
      ;({ version, size } = step)
      const isBrief = i > 0 && Math.abs(step.tMs - steps[i - 1].tMs) <= this.#history.grain.burstMs
      if (isPrefix || isBrief || !this.#isUnshared(version)) continue
      yield { size, extents: sorted(), mtime: { sec: step.mtime, nsec: step.mtimeNs }, untilMs: step.tMs }
      extentsLeft -= extents.size
      isPrefix = true
    }
  }

  #copy(file: Inode, version: Version): void {
    const { old, replica } = this.#host
    const { tree } = replica
    const isHere = version.extents.every(({ chunk }) => (old.chunks.get(chunk)?.seg ?? ELSEWHERE) !== ELSEWHERE)
    if (version.size === 0 || version.untilMs < this.#fromMs || !isHere || !isSound(version)) return
    const place = this.#placeOf(file)
    const parent = place && this.#folderFor(place.parent)
    if (!place || !parent) return
    const isTaken = (name: Buffer): boolean => tree.lookup(tree.get(parent)!, name) !== 0
    const ino = this.#create(file, parent, markedName(place.name, `until ${timeText(version.untilMs)}`, isTaken))
    if (ino) this.#host.writer.write(tree.get(ino)!, { ...version, chunk: (num) => old.chunk(num) })
  }

  /** The name that a former inode has, or had last. */
  #placeOf(inode: Inode): { parent: number; name: Buffer } | undefined {
    const { db, tree } = this.#host.old
    const known = inode.nlink > 0 ? tree.rows.namesOf(inode).at(0) : tree.rows.orphan(inode.ino)
    const lastName = 'SELECT ino AS parent, key, name FROM history WHERE was = ? AND gone = 1'
    const place = known?.name.length ? known : (db.sql.prepare(lastName).get(inode.ino) as typeof known)
    return place && { parent: place.parent, name: tree.openName(place.key, place.name) }
  }

  #folderFor(ino: number): number | undefined {
    if (this.#folders.has(ino)) return this.#folders.get(ino)
    this.#folders.set(ino, undefined)
    const { old, replica } = this.#host
    const folder = old.tree.get(ino)
    const place = ino === ROOT_INO ? { parent: 0, name: this.#topName } : folder && this.#placeOf(folder)
    // Removed snapshots do not go to the trash.
    if (!folder || !place || (place.parent === ROOT_INO && place.name.equals(DOT_DFS))) return undefined
    const parent = ino === ROOT_INO ? ROOT_INO : this.#folderFor(place.parent)
    if (!parent) return undefined
    // Successive folders of one name stay apart, because their permissions may differ.
    const isTaken = (name: Buffer): boolean => replica.tree.lookup(replica.tree.get(parent)!, name) !== 0
    const name = isTaken(place.name) ? markedName(place.name, 'another', isTaken) : place.name
    this.#folders.set(ino, this.#create(folder, parent, name))
    return this.#folders.get(ino)
  }

  /** Creates an empty inode with the attributes of `like`. The folders above it are copies too, and keep it as private. */
  #create(like: Inode, parent: number, name: Buffer): number | undefined {
    const made = this.#host.writer.create(originalOf(this.#host.old.tree, like, []), { parent, name })
    return typeof made === 'number' ? made : undefined
  }

  #remove(parent: number, name: Buffer): void {
    const { tree } = this.#host.replica
    const inode = tree.get(tree.lookup(tree.get(parent)!, name))
    if (!inode) return
    const names: Buffer[] = []
    if (inode.isDir) tree.list(inode, 0, (child) => names.push(Buffer.from(child)) > 0)
    for (const child of names) this.#remove(inode.ino, child)
    this.#host.writer.remove(inode, { parent, name })
  }
}

/** For example, 2026-03-01 142501 UTC. Windows allows no colons in names. */
function timeText(ms: number): string {
  return `${(new Date(ms).toJSON() ?? '').slice(0, 19).replace('T', ' ').replaceAll(':', '')} UTC`
}
