/**
 * Carries out the plan of an undo. A task may need the name or the folder that another one frees or creates, so the
 * tasks are tried until none succeeds any more. Each checks its file again, in the turn in which it changes it.
 */
import type { KeptItem } from '../../api/recent-changes.js'
import { slicer } from '../../clock.js'
import { fail, isDfsError } from '../../errors.js'
import type { Inode } from '../../tree/inode.js'
import type { ContentThen } from '../../tree/past.js'
import { TreeUnits } from '../../tree/tree-units.js'
import { split } from '../../vfs/path-api.js'
import { Folders } from '../folders.js'
import { RestoreWriter, type Goal } from '../restore-writer.js'
import { Restorer } from '../restorer.js'
import { upFrom, type Effect, type Spot } from './effects.js'
import type { Task, UndoHost, UndoPlan } from './undo-plan.js'
import type { Revived } from './reopened-conflicts.js'

/** A file gets its contents back before it is moved, and folders are removed once they are empty. */
const ORDER: Effect['what'][] = ['changed', 'moved', 'added', 'deleted']
/** The errors that mean that something is in the way. */
const OBSTACLES = ['EEXIST', 'ENOTEMPTY', 'EBUSY', 'EINVAL', 'ENOENT'] as const

/** 'blocked' is tried again. */
type Outcome = 'undone' | 'done' | KeptItem['why']

export interface UndoResult {
  undone: number
  kept: KeptItem[]
  revived: Revived[]
}

export class Undo {
  readonly #host: UndoHost
  readonly #plan: UndoPlan
  readonly #restorer: Restorer
  readonly #writer: RestoreWriter
  readonly #pause = slicer()
  /** It caches paths, so each move of a folder replaces it. */
  #folders: Folders
  /** For each folder that the change has deleted, the one that stands for it now; 0 while there is none. */
  readonly #successors = new Map<number, number>()
  /** Whether deleted files may come back into another folder of the same name. */
  #mayMerge = false
  #undone = 0
  readonly #revived: Revived[] = []

  constructor(host: UndoHost, plan: UndoPlan) {
    this.#host = host
    this.#plan = plan
    this.#writer = new RestoreWriter(host.paths, host)
    this.#folders = new Folders(host.tree, Buffer.from('/'))
    const source = {
      inode: (ino: number) => host.tree.get(ino) ?? expired(),
      content: ({ ino }: Inode) => this.#former(ino),
      permissions: plan.permissions,
      list: () => [],
      pause: () => undefined,
      isPartial: true,
    }
    const onSkipped = (): never => {
      throw fail('EEXIST', 'the path is taken')
    }
    this.#restorer = new Restorer(host.paths, host, source, { force: false, onSkipped, namesInPlace: () => 0 })
    for (const { what, ino } of plan.tasks) if (what === 'deleted') this.#successors.set(ino, 0)
  }

  async run(): Promise<UndoResult> {
    const { tasks, kept, leftOut } = this.#plan
    // An item that stays in a file manager's trash needs its record there.
    const isRecord = ({ what, at }: Task): boolean => what === 'added' && at.kind === 'can'
    let blocked = ORDER.flatMap((what) => tasks.filter((task) => task.what === what && !isRecord(task)))
    blocked = await this.#runAll(blocked)
    this.#mayMerge = true
    for (const task of await this.#runAll(blocked)) {
      await this.#pause()
      if (task.duplicate !== undefined && this.#find(task.at)?.there?.ino === task.duplicate) continue
      kept.push({ effect: task, why: task.what === 'added' ? 'changed' : 'blocked' })
    }
    if (kept.length + leftOut.length === 0) await this.#runAll(tasks.filter(isRecord))
    return this.#report()
  }

  /** Returns the tasks that stay blocked. */
  async #runAll(tasks: Task[]): Promise<Task[]> {
    for (;;) {
      const blocked: Task[] = []
      for (const task of tasks) {
        await this.#pause()
        const outcome = await this.#try(task).catch((error: unknown) => {
          if (OBSTACLES.some((code) => isDfsError(error, code))) return 'blocked' as const
          throw error
        })
        if (outcome === 'blocked') blocked.push(task)
        else if (outcome === 'undone') this.#count(task)
        else if (outcome !== 'done') this.#plan.kept.push({ effect: task, why: outcome })
      }
      if (blocked.length === tasks.length) return blocked
      tasks = blocked
    }
  }

  #count({ what, at, from, formerIno }: Task): void {
    this.#undone += Number(at.kind === 'ordinary' || from?.kind === 'ordinary')
    const ino = what !== 'added' ? this.#find(from ?? at)?.there?.ino : undefined
    if (ino !== undefined) this.#revived.push({ ino, formerIno })
  }

  async #try(task: Task): Promise<Outcome> {
    const { files } = this.#host
    const { what, found } = task
    const at = this.#find(task.at)
    if (what === 'deleted') return at ? this.#bringBack(task, at.path, at.there) : 'blocked'
    const there = at?.there
    if (!at || !there || there.ino !== found?.ino) return 'changed'
    if (what === 'moved') {
      const to = this.#find(task.from!)
      if (!to || to.there) return 'blocked'
      await this.#writer.rename(there.ino, at, to)
      if (there.isDir) this.#folders = new Folders(this.#host.tree, Buffer.from('/'))
      return 'undone'
    }
    const open = files.find(there.ino)
    if (there.isFile && (there.version !== found.version || open?.isDirty || open?.writers)) return 'changed'
    if (what === 'added') await this.#writer.remove(there, at)
    // The new file's other names never had the former contents.
    else if (there.nlink > 1 && there.ino !== task.formerIno) return 'changed'
    else return this.#overwrite(there, at, this.#host.tree.get(task.formerIno) ?? expired())
    return 'undone'
  }

  /** Gives `file` the former contents of `model`, or replaces it if it admits new readers. */
  async #overwrite(file: Inode, at: Goal, model: Inode): Promise<Outcome> {
    const { permissions } = this.#plan
    const left = permissions.above(model, at.parent)
    const write = async (ino: number): Promise<number> => {
      await this.#writer.write(ino, this.#former(model.ino), at.path)
      return ino
    }
    const create = async (goal: Goal): Promise<number> =>
      write(await this.#writer.make(goal, model, permissions.of(model), left))
    if (!permissions.exposes(file, at.parent, model, left)) await write(file.ino)
    else if (file.nlink > 1) return 'changed'
    else await this.#writer.replace(at, { ino: file.ino, version: file.version }, create)
    return 'undone'
  }

  async #bringBack({ ino, at, journals = [] }: Task, path: Buffer, there: Inode | undefined): Promise<Outcome> {
    const { tree } = this.#host
    const model = tree.get(ino)
    if (!model) return 'expired'
    if (there) {
      if (!this.#mayMerge || !model.isDir || !there.isDir) return 'blocked'
      if (new TreeUnits(tree).of(there.ino).top) return 'managed'
      this.#successors.set(ino, there.ino)
      return 'done'
    }
    const inos = [...upFrom(at.folder)].map((folder) => folder.ino).reverse()
    const along = journals.map((journal) => ({ name: journal.at.name, ino: journal.ino }))
    await this.#restorer.restore(ino, split(path), { inos: [...inos, ino], isSame: true }, along)
    this.#successors.set(ino, this.#find(at)?.there?.ino ?? 0)
    return 'undone'
  }

  /** The present path of a place, and what is there. Undefined if its folder is gone. */
  #find({ folder: { ino, current }, name }: Spot): (Goal & { there: Inode | undefined }) | undefined {
    const dir = this.#successors.get(ino) ?? current
    const folder = this.#host.tree.get(dir)?.nlink ? this.#folders.get(dir) : undefined
    if (!folder) return undefined
    const path = this.#folders.pathOf(folder, name)
    const goal = this.#restorer.goal(split(path))
    if (goal.parent === folder.ino) return { ...goal, path, there: this.#restorer.there(goal) }
    // Somebody has moved a folder meanwhile.
    this.#folders = new Folders(this.#host.tree, Buffer.from('/'))
    return undefined
  }

  #former(ino: number): ContentThen {
    return this.#plan.contents.before(ino) ?? expired()
  }

  /** A folder that stays because of its contents is not listed itself. */
  #report(): UndoResult {
    const { kept, leftOut } = this.#plan
    const above = new Set<number>()
    for (const { at } of [...kept.map(({ effect }) => effect), ...leftOut])
      for (const { ino } of upFrom(at.folder)) above.add(ino)
    const listed = kept.filter(({ effect: { what, ino } }) => what !== 'added' || !above.has(ino))
    const keptItems = listed.map(({ effect: { at, from }, why }) => {
      const { folder, name } = at.kind === 'can' ? (from ?? at) : at
      return { path: this.#folders.pathOf(folder, name), why }
    })
    return { undone: this.#undone, kept: keptItems, revived: this.#revived }
  }
}

function expired(): never {
  throw fail('EIO', 'a former version has just expired from the history; repeat the undo to finish the rest')
}
