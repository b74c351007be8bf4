/**
 * Recognizes a save that has followed its document to another folder after a merge (offline-work/moved-saves.ts). The
 * history does not record which ops were concurrent, so the decision rests on this pattern: one device moved a file,
 * another saved a new one under its former name, and the new one was then moved over it.
 */
import type { Past } from '../tree/past.js'
import type { NameStep } from '../tree/steps.js'
import type { Tree } from '../tree/tree.js'
import { areTogether, isSameDevice, isWrittenFor, type Act } from './saves.js'
import type { StepsBefore } from './steps-before.js'

export interface FollowedSave {
  /** The new version. */
  ino: number
  /** The step that took the former name from the old version. */
  left: NameStep
  /** The step that moved the old version to the other folder. */
  filing: NameStep
  /** The step that put the new version at the former name, or made room for it. */
  saving: NameStep
  /** The ops that the merge and the review have needed for it in the other folder. The first one moved the new version. */
  ops: number[]
}

export class FollowedSaves {
  readonly #tree: Tree
  readonly #past: Past
  readonly #stepsBefore: StepsBefore
  /** By folder and key, the last step first. A search for each of many moved files would take quadratic time. */
  readonly #indexes = new Map<number, Map<string, NameStep[]>>()

  constructor({ tree, past }: { tree: Tree; past: Past }, stepsBefore: StepsBefore) {
    this.#tree = tree
    this.#past = past
    this.#stepsBefore = stepsBefore
  }

  /** The save that a rename has moved, if any. `to` and `from` are its steps for the new name and for the former one. */
  async of(to: NameStep, from: NameStep): Promise<FollowedSave | undefined> {
    const tree = this.#tree
    if (to.ino === from.ino || !tree.get(from.was)?.isFile) return undefined
    if (!tree.pastKeyOf(to.ino, tree.openName(from.key, from.name)).equals(to.key)) return undefined
    const birth = this.#past.birthOf(from.was)
    const room = to.was === 0 ? await this.#backupBefore(to) : to
    if (!birth || !room) return undefined
    // The merge may have applied steps of the save to the old version in its new place.
    const there = await this.#before(room)
    const detours = there.findIndex((step) => !isSameDevice(step, birth) || (step.was !== 0 && step.was !== room.was))
    const filing = there[detours]
    if (!filing || isSameDevice(filing, birth) || filing.how !== 'rename') return undefined
    const save = this.#saveIn(await this.#before(from), room.was, birth)
    const ops = [to, room, ...there.slice(0, detours)].map(({ op }) => op)
    return save && { ino: from.was, filing, ops, ...save }
  }

  /** `steps` are those of the former name. Since `old` had it, only the device that created the new version may have used it. */
  #saveIn(steps: NameStep[], old: number, birth: Act): Pick<FollowedSave, 'left' | 'saving'> | undefined {
    const end = steps.findIndex(({ was }) => was === old)
    if (end < 0) return undefined
    const own = steps.slice(0, isSameDevice(steps[end], birth) ? end + 1 : end)
    const isPartOfSave = (step: NameStep): boolean =>
      isSameDevice(step, birth) && (step.was === 0 || this.#past.siblings(step).every(({ ino }) => ino === step.ino))
    const isSave = own.length > 0 && own.every(isPartOfSave) && isWrittenFor(birth, own[0])
    return isSave ? { left: steps[end], saving: own[0] } : undefined
  }

  /** If the save has kept a backup, the old version gets that name in the op before. */
  async #backupBefore(to: NameStep): Promise<NameStep | undefined> {
    let op: number | undefined
    for await (const step of this.#stepsBefore(to.ino, to)) {
      if (step.what !== 'name' || step.op !== (op ??= step.op) || !areTogether(step, to)) break
      if (step.key.equals(to.key)) return step.how === 'rename' && step.was !== 0 ? step : undefined
    }
    return undefined
  }

  /** The earlier steps of the same name, the last one first. */
  async #before({ ino: dir, key, op }: NameStep): Promise<NameStep[]> {
    let index = this.#indexes.get(dir)
    if (!index) {
      index = new Map()
      for await (const step of this.#stepsBefore(dir)) {
        if (step.what !== 'name') continue
        const id = step.key.toString('latin1')
        if (!index.get(id)?.push(step)) index.set(id, [step])
      }
      this.#indexes.set(dir, index)
    }
    const steps = index.get(key.toString('latin1')) ?? []
    return steps.slice(steps.findIndex((step) => step.op === op) + 1)
  }
}
