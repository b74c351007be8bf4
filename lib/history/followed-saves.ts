/**
 * Finds the steps of a save that dfs has moved to its document after a merge (offline-work/moved-saves.ts). One device
 * moved a file, another saved it under its former name, and an op with the reason `moved-save` has joined the two.
 */
import type { Past } from '../tree/past.js'
import type { NameStep } from '../tree/steps.js'
import { isSameDevice } from './saves.js'
import type { StepsBefore } from './steps-before.js'

export interface FollowedSave {
  /** The new version. */
  ino: number
  /** The step that took the former name from the old version. */
  left: NameStep
  /** The step that moved the old version to the other folder. */
  filing: NameStep
  /** The ops that the merge and the review have needed for it in the other folder. The first one moved the new version. */
  ops: number[]
}

export class FollowedSaves {
  readonly #past: Past
  readonly #stepsBefore: StepsBefore
  /** By folder and key, the last step first. A search for each of many moved files would take quadratic time. */
  readonly #indexes = new Map<number, Map<string, NameStep[]>>()

  constructor(past: Past, stepsBefore: StepsBefore) {
    this.#past = past
    this.#stepsBefore = stepsBefore
  }

  /** The save that a rename has moved, if any. `to` and `from` are its steps for the new name and for the former one. */
  async of(to: NameStep, from: NameStep): Promise<FollowedSave | undefined> {
    if (!this.#isJoining(to)) return undefined
    const birth = this.#past.birthOf(from.was)
    const room = to.was === 0 ? await this.#backupBefore(to) : to
    if (!birth || !room) return undefined
    // The merge may have applied steps of the save to the old version in its new place.
    const there = await this.#before(room)
    const detours = there.findIndex((step) => !isSameDevice(step, birth) || (step.was !== 0 && step.was !== room.was))
    const filing = there[detours]
    if (filing?.how !== 'rename') return undefined
    const left = (await this.#before(from)).find(({ was }) => was === room.was)
    const ops = [to, room, ...there.slice(0, detours)].map(({ op }) => op)
    return left && { ino: from.was, left, filing, ops }
  }

  #isJoining({ op }: NameStep): boolean {
    return this.#past.factsOf(op)?.reason === 'moved-save'
  }

  /** If the save has kept a backup, the old version gets that name first. */
  async #backupBefore(to: NameStep): Promise<NameStep | undefined> {
    const [step] = await this.#before(to)
    return step && this.#isJoining(step) && step.was !== 0 ? step : undefined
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
