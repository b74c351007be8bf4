/**
 * Decides what an undo does with each item of a change, and changes nothing. A file is deleted or overwritten only if it
 * still has the contents that the change gave it.
 */
import type { KeptItem } from '../../api/recent-changes.js'
import { slicer } from '../../clock.js'
import { fail, isDfsError } from '../../errors.js'
import { JOURNALS, splitSuffix, withSuffix } from '../../tree/companions.js'
import type { Inode } from '../../tree/inode.js'
import { Past } from '../../tree/past.js'
import { fileUnit, TreeUnits } from '../../tree/tree-units.js'
import { entriesOf } from '../../tree/walk.js'
import { ContentCheck } from '../content-check.js'
import { Folders } from '../folders.js'
import { PermissionsThen } from '../permissions-then.js'
import { currentContent } from '../restorer.js'
import { haveSameBytes } from '../same-bytes.js'
import type { TrashHost } from '../trash.js'
import { ChangeContents } from './change-contents.js'
import { effectsOf, upFrom, type Effect, type Spot } from './effects.js'
import { readChange } from './read-change.js'
import type { OpsHost } from './read-ops.js'
import { keyOf, type ChosenChange } from './selection.js'

export type UndoHost = TrashHost & OpsHost

export interface Task extends Effect {
  /** What was at its place when the plan was made. The undo touches nothing else. Absent for a deleted item. */
  found?: { ino: number; version: number }
  /** For a deleted database, the journals that come back with it. */
  journals?: Effect[]
  /** For a deleted file, an identical one at its path. It needs no restoring unless the undo takes that one away. */
  duplicate?: number
}

export interface UndoPlan {
  /** Those from just before the change. */
  permissions: PermissionsThen
  /** The latest change first. */
  tasks: Task[]
  kept: { effect: Effect; why: KeptItem['why'] }[]
  /** What the user has chosen not to undo. */
  leftOut: Effect[]
  contents: ChangeContents
}

type Tasks = Omit<UndoPlan, 'permissions'>

/** 'done': the item is as it was before the change. */
type Verdict = Task | KeptItem['why'] | 'done'

/** Throws as `readChange` does, and EIO if former contents are unavailable. */
export async function planUndo(host: UndoHost, { range, leftOut }: ChosenChange, check: () => void): Promise<UndoPlan> {
  const { tree, history, engine, journal, clock } = host
  const { trails, startMs } = await readChange(host, range, check)
  const slice = slicer()
  const pause = (): Promise<void> | undefined => (check(), slice())
  const past = new Past({ tree, history, engine, nowMs: () => clock.nowMs(), commit: () => journal.commit() })
  while (!past.sync(() => true)) await pause()
  const folders = new Folders(tree, Buffer.from('/'))
  const effects = await effectsOf(tree, folders, trails, pause)
  const plan = await new Planner(host, folders, effects, new ChangeContents(past, range, startMs), pause).plan(leftOut)
  return { ...plan, permissions: new PermissionsThen(tree, past, Math.floor(startMs) - 1) }
}

class Planner {
  readonly #units: TreeUnits
  readonly #keptUnits = new Set<number>()
  /** The inodes that the change has added, moved and deleted. */
  readonly #added: Set<number>
  readonly #moved: Set<number>
  readonly #deleted: Set<number>
  /** The effects on files that existed before the change, by `idOf` their place. */
  readonly #former: Map<string, Effect>

  constructor(
    private readonly host: UndoHost,
    private readonly folders: Folders,
    private readonly effects: Effect[],
    private readonly contents: ChangeContents,
    private readonly pause: () => Promise<void> | undefined,
  ) {
    const inos = (wanted: Effect['what']): Set<number> =>
      new Set(effects.filter(({ what }) => what === wanted).map(({ ino }) => ino))
    this.#units = new TreeUnits(host.tree)
    this.#added = inos('added')
    this.#moved = inos('moved')
    this.#deleted = inos('deleted')
    this.#former = new Map(effects.filter(({ what }) => what !== 'added').map((one) => [idOf(one.at), one]))
  }

  async plan(leftOut: ChosenChange['leftOut']): Promise<Tasks> {
    const plan: Tasks = { tasks: [], kept: [], leftOut: [], contents: this.contents }
    for (const effect of this.effects) {
      await this.pause()
      if (leftOut.has(keyOf(effect))) {
        plan.leftOut.push(effect)
        continue
      }
      const verdict = this.#isWanted(effect) ? await this.#judge(effect) : 'done'
      if (typeof verdict === 'object') plan.tasks.push(verdict)
      else if (verdict !== 'done') this.#keep(plan, effect, verdict)
    }
    await this.#keepChangedUnits(plan)
    await this.#checkContents(plan.tasks)
    return plan
  }

  /** A git directory or a whole folder is reported in place of its files. */
  #keep({ kept }: Tasks, effect: Effect, why: KeptItem['why']): void {
    const unit = this.#unitOf(effect.at)
    const top = unit === undefined ? undefined : this.folders.get(unit)
    if (!top?.parent) return void kept.push({ effect, why })
    if (this.#keptUnits.has(top.ino)) return
    this.#keptUnits.add(top.ino)
    const at: Spot = { folder: top.parent, name: top.name, kind: 'ordinary' }
    kept.push({ effect: { what: 'changed', at, ino: top.ino, formerIno: top.ino }, why: 'managed' })
  }

  /** A temporary file comes and goes only with its folder, and a journal only with its database. */
  #isWanted({ what, at, from }: Effect): boolean {
    const { stem, suffix } = splitSuffix(at.name)
    if (what === 'deleted' && suffix !== '' && this.#former.get(idOf(at, stem))?.what === 'deleted') return false
    if (at.kind !== 'temporary' || from?.kind === 'ordinary') return true
    return what === 'added' ? this.#added.has(at.folder.ino) : what === 'deleted' && this.#deleted.has(at.folder.ino)
  }

  async #judge(effect: Effect): Promise<Verdict> {
    const { what, at, from, ino, formerIno } = effect
    const { tree } = this.host
    const there = this.folders.occupant(at.folder, at.name)
    const isFormer = what !== 'added' && what !== 'moved' && (await this.#isState(there, formerIno, 'before'))
    const duplicate = isFormer && !there?.isDir ? there?.ino : undefined
    if (duplicate !== undefined && what === 'changed') return 'done'
    if (this.#isManaged(effect, there)) return duplicate === undefined ? 'managed' : 'done'
    if (what === 'deleted') {
      const inode = tree.get(ino)
      if (!inode || (inode.isFile && !this.contents.before(ino))) return 'expired'
      // A merge has revived it, for the work of a device that had not seen the deletion.
      if (inode.isDir && inode.nlink > 0 && there?.ino !== inode.ino) return 'changed'
      const journals = this.#journalsOf(at).filter((journal) => journal.what === 'deleted')
      return { ...effect, journals, duplicate }
    }
    if (from && this.folders.occupant(from.folder, from.name)?.ino === ino) return 'done'
    // An earlier undo may have moved a file back to this name whose bytes equal those of the added one.
    const isMovedBack = what === 'added' && there !== undefined && there.ino !== ino && this.#moved.has(there.ino)
    if (!there || isMovedBack) return what === 'added' && !tree.get(ino)?.nlink ? 'done' : 'changed'
    const found = { ino: there.ino, version: there.version }
    // Moving a file back keeps whatever was written to it since.
    const isResult = (what === 'moved' && there.ino === ino) || (await this.#isState(there, ino, 'after'))
    if (!isResult) return 'changed'
    return what === 'changed' && !this.contents.before(formerIno) ? 'expired' : { ...effect, found }
  }

  /** Whether `there` is the item `ino` as it was at one end of the change. An earlier undo may have made it. */
  async #isState(there: Inode | undefined, ino: number, end: 'before' | 'after'): Promise<boolean> {
    const { tree, reader } = this.host
    const model = tree.get(ino)
    if (!there || !model) return false
    if (model.isDir) return this.folders.get(ino)?.current === there.ino
    if (model.isLink) return there.isLink && tree.readlink(there).equals(tree.readlink(model))
    if (!model.isFile || !there.isFile) return there.ino === ino
    const content = this.contents[end](ino)
    return content !== undefined && haveSameBytes(reader, currentContent(tree, there), content)
  }

  /** Undoing a part of what a program has done to its own files could corrupt them. */
  #isManaged({ what, at, from }: Effect, there: Inode | undefined): boolean {
    const top = this.#unitOf(at) ?? (from && this.#unitOf(from))
    if (top !== undefined) return !((what === 'added' || what === 'deleted') && this.#added.has(top))
    if (what === 'deleted' || !there?.isFile) return false
    const isDatabase = fileUnit(this.host.tree, at.folder.current, at.name).kind === 'database'
    return isDatabase || this.#journalsOf(at).length > 0
  }

  /** The top of the existing git directory or whole folder that a place lies in. */
  #unitOf({ folder }: Spot): number | undefined {
    const existing = [...upFrom(folder)].find(({ current }) => current !== 0)!
    return this.#units.of(existing.current).top?.inode.ino
  }

  #journalsOf(at: Spot): Effect[] {
    return JOURNALS.flatMap((suffix) => this.#former.get(idOf(at, withSuffix(at.name, suffix))) ?? [])
  }

  /** A git directory or a whole folder that the change has added is deleted entirely, or not at all. */
  async #keepChangedUnits(plan: Tasks): Promise<void> {
    const removed = new Set(plan.tasks.flatMap(({ what, found }) => (what === 'added' ? found!.ino : [])))
    const isRemoved = async (dir: number): Promise<boolean> => {
      for (const { ino } of entriesOf(this.host.tree, dir)) {
        await this.pause()
        if (!removed.has(ino) || (this.host.tree.get(ino)?.isDir && !(await isRemoved(ino)))) return false
      }
      return true
    }
    const areRemoved = new Map<number, boolean>()
    for (const task of plan.tasks.splice(0)) {
      await this.pause()
      const top = task.what === 'added' ? this.#unitOf(task.at) : undefined
      if (top !== undefined && !areRemoved.has(top)) areRemoved.set(top, await isRemoved(top))
      if (top === undefined || areRemoved.get(top)) plan.tasks.push(task)
      else this.#keep(plan, task, 'managed')
    }
    plan.tasks = plan.tasks.filter(({ what, ino }) => what !== 'added' || !this.#keptUnits.has(ino))
  }

  async #checkContents(tasks: Task[]): Promise<void> {
    const check = new ContentCheck(this.host.content)
    try {
      for (const { what, at, formerIno } of tasks.flatMap((task) => [task, ...(task.journals ?? [])])) {
        await this.pause()
        const content = (what === 'changed' || what === 'deleted') && this.contents.before(formerIno)
        if (content) await check.add(at.name, content)
      }
      await check.finish()
    } catch (error) {
      if (!isDfsError(error, 'EIO')) throw error
      throw fail(
        'EIO',
        'nothing was undone, because the former contents of a file are on a device that is not connected',
      )
    }
  }
}

function idOf(at: Spot, name = at.name): string {
  return `${at.folder.ino}/${name.toString('latin1')}`
}
