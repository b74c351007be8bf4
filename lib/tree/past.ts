/**
 * The tree as it was: what a name stood for, what was in a directory and in a
 * file. Told from what is now, by undoing steps, the last first: those of the
 * history, and those of what is not final yet and may change places.
 *
 * What it says is exact for as long as nothing else runs after `sync`.
 *
 * Inode numbers are those of the past. A deleted directory can become an alias of the one that took its name, but each
 * keeps its own history. So pass on the number itself, and use `tree.get`, which follows aliases, only for attributes.
 */
import type { Op } from '../log/ops.js'
import type { Time } from '../clock.js'
import { keptFactsOf, type KeptFacts } from './history-facts.js'
import { permissionStepsOf, type PermissionStep } from './history-permissions.js'
import type { History } from './history.js'
import { countAt } from './moments.js'
import { noteRepack, withRepacks, type Replaced } from './repack.js'
import type { Extent } from './rows.js'
import type { StepClock } from './step-clock.js'
import { stepsOf, type ContentStep, type NameStep, type Step } from './steps.js'
import type { Tree } from './tree.js'
import type { UndoRecord } from './undo-record.js'

export interface PastHost {
  tree: Tree
  history: History
  /** What is applied and not final. */
  engine: { readonly revision: number; unsettled(index: number): { key: number; ops: { op: Op; id: number; record: UndoRecord }[] } | undefined }
  nowMs(): number
  /** Ends the batch of ops that is open. */
  commit(): void
}

/** A name as it was, and what it stood for. */
export interface NameThen { key: Buffer; name: Buffer; ino: number }
export interface ContentThen { size: number; mtime: Time; extents: Extent[] }

export class Past {
  readonly #p: PastHost
  /** Of what is not final, by file or directory. */
  readonly #tail = new Map<number, Step[]>()
  /** Names that were changed with others, by op. */
  readonly #together = new Map<number, NameStep[]>()
  /** By op. */
  readonly #facts = new Map<number, KeptFacts>()
  /** The inodes that have lost their last name in the tail. */
  readonly #deleted = new Set<number>()
  /** By inode. */
  readonly #permissions = new Map<number, PermissionStep[]>()
  /** By file. */
  readonly #repacks = new Map<number, Replaced[]>()
  /** So many entries of it are in there. */
  #known = 0
  #revision = -1
  /** Times the steps of the tail as the history will. */
  #clock: StepClock | undefined

  constructor(host: PastHost) {
    this.#p = host
  }

  /** Takes in what has happened meanwhile. With `isOver`: false, and it is not done, once that says yes. */
  sync(isOver: () => boolean = () => false): boolean {
    const { engine, commit, history } = this.#p
    commit()
    if (engine.revision !== this.#revision) {
      this.#revision = engine.revision
      this.#tail.clear()
      this.#together.clear()
      this.#facts.clear()
      this.#deleted.clear()
      this.#permissions.clear()
      this.#repacks.clear()
      this.#known = 0
      this.#clock = undefined
    }
    const clock = (this.#clock ??= history.forkClock())
    for (let e = engine.unsettled(this.#known); e; e = engine.unsettled(this.#known)) {
      for (const { op, id, record } of e.ops) {
        if (record.length === 0) continue
        if (op.type === 'repack') {
          noteRepack(this.#repacks, record)
          continue
        }
        const steps = stepsOf(op, id, record, 0)
        const move = (toMs: number): void => { for (const s of steps) s.tMs = toMs }
        const evidence = history.evidence(id, e.key)
        clock.place(op, steps, evidence, { lastMs: (ino) => this.#lastMs(ino), record: () => move })
        for (const s of steps) this.#add(s)
        for (const s of permissionStepsOf(op, record)) {
          s.tMs = clock.timeOf(op, evidence, this.#lastMs(s.ino))
          if (!this.#permissions.get(s.ino)?.push(s)) this.#permissions.set(s.ino, [s])
        }
        const facts = keptFactsOf(op, steps)
        if (facts) this.#facts.set(id, facts)
        const names = steps.filter((s) => s.what === 'name')
        if (names.length > 1) this.#together.set(id, names)
      }
      this.#known++
      if (isOver()) return false
    }
    return true
  }

  /** The present, or the time of the last step if this device's clock was set back since. */
  get untilMs(): number { return Math.max(this.#p.nowMs(), this.#clock?.latestMs ?? -Infinity) }

  #lastMs(ino: number): number | undefined { return this.#tail.get(ino)?.at(-1)?.tMs ?? this.#p.history.lastMs(ino) }

  #add(s: Step): void {
    if (s.what === 'name' && s.isGone) this.#deleted.add(s.was)
    const list = this.#tail.get(s.ino)
    if (list) list.push(s)
    else this.#tail.set(s.ino, [s])
  }

  /** Of that, what is not final, as it was when `sync` ended. */
  tailOf(ino: number): readonly Step[] { return this.#tail.get(ino) ?? [] }

  /** What has happened to a file, or to the names of a directory, in order. */
  stepsOf(ino: number): Step[] {
    const final = this.#p.history.stepsOf(ino)
    const tail = this.#tail.get(ino)
    return tail ? [...final, ...tail] : final
  }

  contentsOf(ino: number): ContentStep[] { return withRepacks(this.stepsOf(ino).filter((s) => s.what === 'content'), this.#repacks.get(ino)) }

  birthOf(ino: number): (Step & { what: 'birth' }) | undefined {
    return this.#p.history.birthOf(ino) ?? this.#tail.get(ino)?.find((s) => s.what === 'birth')
  }

  /** The permissions and folders that an inode has lost since a time, in order. */
  permissionsAfter(ino: number, atMs: number): PermissionStep[] {
    return [...this.#p.history.permissions.after(ino, atMs), ...(this.#permissions.get(ino) ?? []).filter(({ tMs }) => tMs > atMs)]
  }

  factsOf(op: number): KeptFacts | undefined { return this.#facts.get(op) ?? this.#p.history.facts.of(op) }

  wasDeleted(ino: number): boolean { return this.#deleted.has(ino) || this.#p.history.holds(ino) }

  /** The other names that the op of a step has changed. */
  siblings(s: NameStep): NameStep[] {
    const all = s.n === undefined ? this.#together.get(s.op) ?? [] : this.#p.history.siblings(s)
    return all.filter((o) => o.ino !== s.ino || !o.key.equals(s.key))
  }

  /** The inode, if it was there. */
  ifBorn(ino: number, atMs: number): number {
    if (ino === 0) return 0
    const birth = this.birthOf(ino)
    return birth && birth.tMs > atMs ? 0 : ino
  }

  /** What a file held; undefined: it was written to when that was not kept. */
  content(ino: number, atMs: number): ContentThen | undefined { return this.contentAfter(ino, (steps) => countAt(steps, atMs)) }

  /** Like `content`, but after as many of the file's steps as `countOf` returns. */
  contentAfter(ino: number, countOf: (steps: ContentStep[]) => number): ContentThen | undefined {
    const inode = this.#p.tree.rows.get(ino)
    if (!inode) return undefined
    const now = inode.pending ?? inode
    const then: ContentThen = { size: now.size, mtime: { sec: now.mtime, nsec: now.mtimeNs }, extents: [] }
    const steps = this.contentsOf(ino)
    const first = countOf(steps)
    const extents = new Map<number, Extent>()
    for (const e of this.#p.tree.rows.allExtents(ino)) extents.set(e.off, e)
    let { version } = inode
    for (let i = steps.length - 1; i >= first; i--) {
      const s = steps[i]!
      if (s.after !== version) return undefined
      takeBack(extents, s)
      version = s.version
      then.size = s.size
      then.mtime = { sec: s.mtime, nsec: s.mtimeNs }
    }
    then.extents = [...extents.values()].sort((a, b) => a.off - b.off)
    return isSound(then) ? then : undefined
  }
}

export function takeBack(extents: Map<number, Extent>, s: ContentStep): void {
  for (const [off, old] of s.extents) {
    if (old) extents.set(off, { off, ...old })
    else extents.delete(off)
  }
  for (const off of extents.keys()) if (off >= s.size) extents.delete(off)
}

/** Rows that came from others, or that a disk gave, are believed when they can be. */
export function isSound({ size, extents }: Omit<ContentThen, 'mtime'>): boolean {
  let end = 0
  for (const e of extents) {
    if (e.off < end || e.len < 1) return false
    end = e.off + e.len
  }
  return end <= size
}
