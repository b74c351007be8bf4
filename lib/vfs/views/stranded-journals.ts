/**
 * A merge names a database and its journal independently, and the journal's writer then brings them together again. If
 * that device has been set aside or removed, the others do it, before finality erases the evidence of the pairing
 * (docs/internals/mount.md, "Journals").
 */
import { CausalEngine } from '../../order/causal/engine.js'
import type { MergeFollower } from '../../replica/after-merge.js'
import { TidyingJob, type TidyingJobHost } from '../../replica/tidying-job.js'
import { JOURNALS, splitSuffix, withSuffix } from '../../tree/companions.js'
import { conflictName, plainName } from '../../tree/conflict-name.js'
import { authorOf, type Inode } from '../../tree/inode.js'
import { beside } from './file-view.js'
import { ViewTree, type Place, type ViewTreeHost } from './view-tree.js'

export type StrandedJournalsHost = TidyingJobHost & ViewTreeHost

export class StrandedJournals implements MergeFollower {
  readonly #host: StrandedJournalsHost
  /** Undefined if the order has no conflicts. */
  readonly #tree: ViewTree | undefined
  /** The conflict copies that have been examined since the last merge. */
  readonly #examined = new Set<number>()
  readonly #job: TidyingJob

  constructor(host: StrandedJournalsHost) {
    const { engine } = host.replica
    this.#host = host
    if (engine instanceof CausalEngine) this.#tree = new ViewTree(host, engine)
    this.#job = new TidyingJob(host, 'offline-work', {
      isDue: () => !this.#due().next().done,
      slice: (isOver) => {
        for (const copy of this.#due()) {
          this.#examined.add(copy.ino)
          this.#reunite(this.#tree!, copy)
          if (isOver()) return
        }
      },
      abandon: () => {
        for (const { ino } of this.#due()) this.#examined.add(ino)
      },
    })
  }

  received(): void {
    this.#examined.clear()
  }

  mayBeFinal(): boolean {
    return this.#job.mayBeFinal()
  }

  close(): void {
    this.#job.close()
  }

  /** The recent conflict copies whose writer is absent. */
  *#due(): Generator<Inode> {
    const { tree, members, fencing } = this.#host.replica
    const views = this.#tree
    if (!views || tree.rows.conflicts.size === 0) return
    const present = members.writers().filter(({ device }) => !fencing.isAway(device))
    for (const [ino, { op }] of tree.rows.conflicts) {
      const copy = this.#examined.has(ino) || views.isFinal(op) ? undefined : tree.get(ino)
      if (!copy?.isFile || copy.nlink !== 1 || copy.size === 0 || views.isOwn(copy)) continue
      if (!present.some(({ device }) => device.equals(views.authorOf(copy)))) yield copy
    }
  }

  #reunite(views: ViewTree, journal: Inode): void {
    const { tree } = this.#host.replica
    const from = views.placeOf(journal)
    const { stem, suffix } = splitSuffix(plainName(from?.name ?? Buffer.alloc(0)))
    if (!from || !JOURNALS.some((one) => one === suffix)) return
    const [home, ...others] = this.#databasesOf(views, journal, { dir: from.dir, name: stem })
    if (!home || others.length > 0) return this.#separate(views, journal, from, stem)
    if (tree.companions.isOrdinary(journal, from.dir, beside(home, suffix).name)) return
    if (!views.fileAt(home, suffix)) views.displace(journal, from, beside(home, suffix))
  }

  /** A journal whose version of the database is unknown must not stay beside another one, which SQLite would corrupt. */
  #separate(views: ViewTree, journal: Inode, from: Place, plainStem: Buffer): void {
    const { tree } = this.#host.replica
    const { stem, suffix } = splitSuffix(from.name)
    const database = views.fileAt({ dir: from.dir, name: stem })
    if (!database || !views.isBesideOlderCopy(journal, database)) return
    if (tree.companions.isOrdinary(journal, from.dir, from.name)) return
    const dir = tree.get(from.dir)!
    const isTaken = (name: Buffer): boolean =>
      [name, withSuffix(name, suffix)].some((one) => tree.lookup(dir, one) !== 0)
    const name = conflictName(plainStem, tree.rows.author(authorOf(journal)), journal.mtime, isTaken)
    views.displace(journal, from, beside({ dir: from.dir, name }, suffix))
  }

  /** The places of the versions that the writer of `journal` had under the name `plain`, together with that journal. */
  #databasesOf(views: ViewTree, journal: Inode, plain: Place): Place[] {
    const { rows } = this.#host.replica.tree
    const files = [views.fileAt(plain), ...[...rows.conflicts.keys()].map((ino) => rows.get(ino))]
    return files.flatMap((file) => {
      if (!file?.isFile || file.parent !== plain.dir || !views.wereUsedTogether(file, journal)) return []
      const place = views.placeOf(file)
      return place && plainName(place.name).equals(plain.name) ? place : []
    })
  }
}
