/**
 * Keeps the invariant that a journal lies beside the version of the database that is recorded for it. A merge names the two
 * independently, and may drop either. The device that has recorded the pair restores it, or any other if that device has been
 * set aside or removed. This happens before the conflict is final, while replaced versions can still be recreated
 * (docs/internals/units.md, "Pairs").
 */
import { inodeBelow } from '../../git/directories.js'
import { CausalEngine } from '../../order/causal/engine.js'
import type { Arrived } from '../../order/engine.js'
import type { MergeFollower } from '../../replica/after-merge.js'
import { TidyingJob, type TidyingJobHost } from '../../replica/tidying-job.js'
import type { ChangeSet } from '../../tree/changes.js'
import { JOURNALS } from '../../tree/companions.js'
import { INO_HIGH, ROOT_INO, type Inode } from '../../tree/inode.js'
import { PairRepairs, type Repair } from './pair-repairs.js'
import { ViewTree, type ViewTreeHost } from './view-tree.js'

export type PartedJournalsHost = TidyingJobHost & ViewTreeHost

export class PartedJournals implements MergeFollower {
  readonly #host: PartedJournalsHost
  /** Undefined if the order has no conflicts. */
  readonly #parts: { tree: ViewTree; repairs: PairRepairs } | undefined
  /** By the version of a parted journal: its inode, and the op whose device is the first to restore the pair. */
  readonly #parted = new Map<number, { ino: number; op: number }>()
  readonly #job: TidyingJob
  /** The folder whose journals cannot wait for another device. */
  #urgent: Inode | undefined

  constructor(host: PartedJournalsHost) {
    const { engine } = host.replica
    this.#host = host
    if (engine instanceof CausalEngine) {
      const tree = new ViewTree(host, engine)
      this.#parts = { tree, repairs: new PairRepairs(host, tree) }
    }
    this.#job = new TidyingJob(host, 'offline-work', {
      isDue: () => !this.#due().next().done,
      slice: (isOver) => {
        for (const [version, repair] of this.#due()) {
          this.#parted.delete(version)
          host.replica.journal.together(repair)
          if (isOver()) return
        }
      },
      abandon: () => this.#parted.clear(),
    })
  }

  start(): void {
    this.#host.replica.tree.rows.pairs.suspectAll()
    this.#job.schedule()
  }

  resynced(): void {
    this.start()
  }

  received(changes: ChangeSet, arrived: readonly Arrived[]): void {
    if (!this.#parts) return
    const { rows } = this.#host.replica.tree
    for (const [ino, old] of changes.inodes) {
      const file = rows.get(ino)
      if (!file?.isFile) continue
      rows.pairs.suspect(file)
      if (old && old.version !== file.version) rows.pairs.suspect({ ino, version: old.version })
    }
    for (const { ops } of arrived)
      for (const op of ops) if (op.type === 'content' && !op.rules?.isMerge4) this.#suspectUnrecorded(op.ino)
    this.#job.schedule()
  }

  mayBeFinal(): boolean {
    return this.#job.mayBeFinal()
  }

  flush(): Promise<boolean> {
    return this.#job.flush()
  }

  /**
   * Restores the pairs at and around a path without waiting for their devices. Call it before a conflict there is resolved,
   * which moves and removes journals by their names.
   */
  async reunite(path: Buffer): Promise<void> {
    const { tree } = this.#host.replica
    const named = inodeBelow(tree, tree.get(ROOT_INO)!, path.toString('latin1'))
    this.#urgent = named?.isDir ? named : named && tree.get(named.parent)
    await this.#job.flush().finally(() => (this.#urgent = undefined))
  }

  close(): void {
    this.#job.close()
  }

  /** Earlier releases have recorded no pairs, so the names have to be looked up. */
  #suspectUnrecorded(ino: number): void {
    const { tree } = this.#parts!
    const file = this.#host.replica.tree.get(ino)
    const place = file?.isFile ? tree.placeOf(file) : undefined
    if (!place) return
    const journals = tree.pairs.locate(file!, place) ? [file] : JOURNALS.map((suffix) => tree.fileAt(place, suffix))
    for (const journal of journals) if (journal) this.#examine(journal.ino, journal.version, journal.version)
  }

  #examine(ino: number, version: number, op: number): void {
    if (this.#parts!.repairs.of({ ino, version })) this.#parted.set(version, { ino, op })
    else this.#parted.delete(version)
  }

  #isUrgent(ino: number): boolean {
    const { tree } = this.#host.replica
    const dir = this.#urgent && tree.get(tree.get(ino)?.parent ?? 0)
    return dir !== undefined && tree.isWithin(dir, this.#urgent!)
  }

  *#due(): Generator<[version: number, Repair]> {
    if (!this.#parts) return
    const { device, replica } = this.#host
    const { pairs } = replica.tree.rows
    for (const version of pairs.suspects) {
      pairs.suspects.delete(version)
      const latest = pairs.of(version).at(0)
      if (latest) this.#examine(latest.journal.ino, version, latest.op)
    }
    if (this.#parted.size === 0) return
    const others = replica.members
      .writers()
      .filter((writer) => !writer.device.equals(device.publicKey) && !replica.fencing.isAway(writer.device))
    for (const [version, { ino, op }] of this.#parted) {
      const recorder = replica.log.deviceOf(Math.floor(op / INO_HIGH))
      if (others.some((writer) => writer.device.equals(recorder)) && !this.#isUrgent(ino)) continue
      const repair = this.#parts.repairs.of({ ino, version })
      if (!repair) this.#parted.delete(version)
      else if (repair !== 'in use') yield [version, repair]
    }
  }
}
