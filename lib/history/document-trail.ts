/** Follows a document back through its renames, and through the recorded saves that gave it a new inode. */
import { saveIn } from '../tree/history-facts.js'
import type { Past } from '../tree/past.js'
import type { NameStep, Step } from '../tree/steps.js'
import type { Tree } from '../tree/tree.js'
import { FollowedSaves, type FollowedSave } from './followed-saves.js'
import { isSameDevice, SAVE_GAP_MS } from './saves.js'
import type { StepsBefore } from './steps-before.js'

/** An inode under a name. */
export interface Holder {
  dir: number
  key: Buffer
  ino: number
  /** The step that took the name from it. Undefined if it still has the name. */
  end: NameStep | undefined
}

/** The time that a document spent in one inode under one name. */
export interface Stay extends Holder {
  /** -Infinity if it began before the history. */
  startMs: number
  /** If a rename began it, that rename's steps for this name and for the former one. */
  rename: { to: NameStep; from: NameStep } | undefined
  /** If a save began it, the step that took the name from the previous version. */
  replaced: NameStep | undefined
  /** If the rename has only let a save follow its moved document, that save. */
  followed?: FollowedSave
}

export class DocumentTrail {
  readonly followedSaves: FollowedSaves
  readonly #tree: Tree
  readonly #past: Past
  readonly #stepsBefore: StepsBefore

  constructor({ tree, past }: { tree: Tree; past: Past }, stepsBefore: StepsBefore) {
    this.#tree = tree
    this.#past = past
    this.#stepsBefore = stepsBefore
    this.followedSaves = new FollowedSaves(past, stepsBefore)
  }

  /** The stays of a document, from that of `holder` backwards. Pass `arrival` if the step that began it is known. */
  async *stays(holder: Holder, arrival?: NameStep): AsyncGenerator<Stay> {
    /** The merge may have moved the previous version away before the save could replace it. */
    let left: NameStep | undefined
    for (let stay = await this.#stayOf(holder, arrival); ;) {
      yield stay
      const end = stay.replaced ?? left ?? stay.rename?.from
      if (!end) return
      left = stay.followed?.left ?? (end.was === left?.was ? undefined : left)
      stay = await this.#stayOf({ dir: end.ino, key: end.key, ino: end.was, end })
    }
  }

  /**
   * Returns the inode that a document had at `atMs`, or 0 if none matches. The document is the earliest holder of the
   * name `key` at or after `atMs` that already existed at that time.
   */
  async inodeAt(dir: number, key: Buffer, atMs: number): Promise<number> {
    const holders: Holder[] = [{ dir, key, ino: this.#tree.rows.dentry(dir, key), end: undefined }]
    for await (const end of this.#stepsBefore(dir))
      if (end.what === 'name' && end.tMs > atMs && end.key.equals(key)) holders.push({ dir, key, ino: end.was, end })
    const tried = new Set<string>()
    for (const holder of holders.filter(({ ino }) => ino !== 0).reverse()) {
      let found = 0
      for await (const { ino, end, startMs } of this.stays(holder)) {
        const id = `${ino} ${end?.op}`
        if (tried.has(id)) break
        tried.add(id)
        if (this.#past.ifBorn(ino, atMs) === 0) continue
        // A new version may have existed already, but not yet have replaced the old one.
        found = ino
        if (startMs <= atMs) break
      }
      if (found !== 0) return found
    }
    return 0
  }

  /**
   * `ino` is a file that had the name `key` at or after `atMs`. If another device had saved it in its former folder by
   * then, and that save has followed it since, returns the saved version. Otherwise returns `ino`.
   */
  async savedVersionAt(dir: number, key: Buffer, ino: number, atMs: number): Promise<number> {
    for await (const to of this.#stepsBefore(dir)) {
      if (to.what !== 'name' || to.how !== 'rename' || to.tMs <= atMs || !to.key.equals(key)) continue
      const from = this.#past.siblings(to).find(({ was }) => was !== 0)
      if (!from || (await this.followedSaves.of(to, from))?.left.was !== ino) continue
      for await (const stay of this.stays({ dir, key, ino: from.was, end: undefined }, to)) {
        if (stay.ino === ino) break
        if (stay.startMs <= atMs) return stay.ino
      }
    }
    return ino
  }

  /** Where a rename has put the file that `step` took a name from. */
  destinationOf(step: NameStep): NameStep | undefined {
    return step.how === 'rename' && !step.isGone ? this.#past.siblings(step).at(0) : undefined
  }

  async #stayOf(holder: Holder, arrival?: NameStep): Promise<Stay> {
    const birth = this.#past.birthOf(holder.ino)
    const last = arrival ?? (await this.#previous(holder, holder.end, birth))
    const from = last && this.#sourceOf(last, holder.ino)
    const rename = last && from && { to: last, from }
    // Creating a file leaves no step for its name.
    const start = rename || last?.was === 0 ? last : birth
    const stay = { ...holder, startMs: start?.tMs ?? -Infinity, rename, replaced: undefined }
    const followed = rename && (await this.followedSaves.of(rename.to, rename.from))
    if (followed) return { ...stay, followed }
    const save = start && saveIn(this.#past.factsOf(start.op))
    if (!last || save?.ino !== holder.ino) return stay
    const replaced = last.was === 0 ? await this.#previous(holder, last, start) : last
    return replaced?.was === save.predecessor ? { ...stay, replaced } : stay
  }

  /** The last step of a name before `before`. Does not search much further back than `since`. */
  async #previous(
    { dir, key }: Pick<Holder, 'dir' | 'key'>,
    before: NameStep | undefined,
    since: Step | undefined,
  ): Promise<NameStep | undefined> {
    for await (const step of this.#stepsBefore(dir, before)) {
      // Only the steps of one device are certain to be in the order of their times.
      if (since && isSameDevice(step, since) && step.tMs < since.tMs - SAVE_GAP_MS) return undefined
      if (step.what === 'name' && step.key.equals(key)) return step
    }
    return undefined
  }

  /** If `step` is part of a rename of `ino` to its name, the step that took the former name. */
  #sourceOf(step: NameStep, ino: number): NameStep | undefined {
    return step.how === 'rename' ? this.#past.siblings(step).find(({ was }) => was === ino) : undefined
  }
}
