/**
 * Settles the conflict copies of minor files (docs/internals/units.md, "Whole folders"). Those of caches and locks are
 * removed. Of two records of the working files, one that was only refreshed gives way. Any doubt leaves the conflict.
 */
import { isDfsError } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import { readWhole } from '../git/read-whole.js'
import { tidyingOf, type MergeFollower } from '../replica/after-merge.js'
import { TidyingJob, type TidyingJobHost } from '../replica/tidying-job.js'
import type { ChangeSet } from '../tree/changes.js'
import { plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import type { StateFormat } from '../tree/whole-folder-kinds.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import type { Posix } from '../vfs/posix.js'
import { removeCopy, type RemoveCopyHost } from '../vfs/superseded/remove-copy.js'
import { stateDigest } from './checkout-state.js'
import { MinorFiles } from '../tree/minor-files.js'
import type { Transactions } from './transactions.js'

const TASK = 'whole-folders'
/** A dirstate of this size has about 200,000 files. */
const MAX_STATE_BYTES = 16 << 20
const LULL_MS = 200
const RETRY_MS = { first: 500, longest: 60_000 }

export interface MinorCopiesHost extends TidyingJobHost, RemoveCopyHost {
  readonly tree: Tree
  readonly posix: Posix
  readonly reader: ReadEngine
  readonly files: Pick<Files, 'find'>
  readonly transactions: Transactions
  readonly conflictBases: { get(ino: number): Promise<Buffer | undefined> }
  readonly supersededCopies: { flush(): Promise<boolean> }
}

type Verdict = 'remove' | 'prefer'

/** If a conflict copy is a program's record of its working files, the size up to which it is compared. */
export function stateLimitOf(tree: Tree, ino: number): number | undefined {
  const role = new MinorFiles(tree).copyOf(ino)?.role
  return role === undefined || role === 'cache' || role === 'lock' ? undefined : MAX_STATE_BYTES
}

export class MinorCopies implements MergeFollower {
  readonly #host: MinorCopiesHost
  /** All of these are by the inode of the copy. */
  readonly #due = new Set<number>()
  /** Examined again when something in their folder changes. */
  readonly #undecided = new Set<number>()
  /** Those that have had no result yet. */
  readonly #fresh = new Set<number>()
  /** A verdict holds only while `#stateOf` gives the same. */
  readonly #verdicts = new Map<number, { verdict: Verdict; state: string }>()
  readonly #job: TidyingJob
  readonly #alarm: Alarm
  readonly #backoff = new Backoff(RETRY_MS.first, RETRY_MS.longest)
  #examining: Promise<void> | undefined
  #isClosed = false

  constructor(host: MinorCopiesHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
    this.#job = new TidyingJob(host, TASK, {
      isDue: () => this.#verdicts.size > 0,
      slice: (isOver) => this.#carryOut(isOver),
      abandon: () => {
        for (const ino of this.#verdicts.keys()) this.#fresh.delete(ino)
        this.#verdicts.clear()
      },
    })
  }

  /** The number of copies that are about to be settled or listed. */
  get pending(): number {
    return this.#fresh.size
  }

  /** Returns a test for the copies that need no attention. Use it only while the tree does not change. */
  harmless(): (copy: Inode) => boolean {
    const minor = new MinorFiles(this.#host.tree)
    const { keepsFoldersWhole } = this.#host.replica.settings
    return ({ ino }) => {
      const role = keepsFoldersWhole ? minor.copyOf(ino)?.role : undefined
      return role === 'cache' || role === 'lock' || this.#fresh.has(ino)
    }
  }

  start(): void {
    this.#note(this.#host.tree.rows.conflicts.keys())
  }

  resynced(): void {
    this.start()
  }

  received({ inodes }: ChangeSet): void {
    const { tree } = this.#host
    if (tree.rows.conflicts.size === 0) return this.#undecided.clear()
    const changed = [...inodes.keys()]
    const folders = new Set(this.#undecided.size > 0 ? changed.map((ino) => tree.get(ino)?.parent) : [])
    const again = [...this.#undecided].filter((ino) => folders.has(tree.get(ino)?.parent))
    this.#note([...again, ...changed.flatMap((ino) => [ino, ...(tree.rows.conflictsOf(ino) ?? [])])])
  }

  async flush(): Promise<boolean> {
    const isDue = this.#fresh.size > 0
    await this.#examining
    if (isDue) await this.#examine()
    return (await this.#job.flush()) || isDue
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#alarm.close()
    this.#job.close()
    await this.#examining
  }

  #note(inos: Iterable<number>): void {
    const { tree, tasks, replica } = this.#host
    if (!replica.settings.keepsFoldersWhole || tidyingOf(this.#host) === 'never' || tasks.isSuspended(TASK)) return
    const minor = new MinorFiles(tree)
    for (const ino of tasks.run(TASK, () => [...inos].filter((one) => minor.copyOf(one))) ?? []) {
      if (!this.#undecided.has(ino)) this.#fresh.add(ino)
      this.#due.add(ino)
      this.#backoff.reset()
      this.#alarm.after(LULL_MS, () => void this.#examine())
    }
  }

  #examine(): Promise<void> {
    return (this.#examining ??= this.#host.tasks
      .track(TASK, () => this.#examineAll())
      .catch(() => this.#fresh.clear())
      .finally(() => {
        this.#examining = undefined
        this.#job.schedule(0)
        this.#retryLater()
      }))
  }

  #retryLater(): void {
    if (this.#due.size > 0 && !this.#alarm.isSet) this.#alarm.after(this.#backoff.next(), () => void this.#examine())
  }

  async #examineAll(): Promise<void> {
    const { tree, supersededCopies } = this.#host
    await supersededCopies.flush()
    for (const ino of [...this.#due]) {
      if (this.#isClosed) return
      this.#due.delete(ino)
      this.#undecided.delete(ino)
      const found = new MinorFiles(tree).copyOf(ino)
      const state = found && this.#stateOf(found.copy, found.name)
      let verdict: Verdict | undefined
      try {
        if (found?.role === 'cache' || found?.role === 'lock') verdict = 'remove'
        else if (found) verdict = await this.#compare(found.copy, found.name, found.role)
      } catch (error) {
        if (!isDfsError(error)) throw error
        // The contents may still arrive.
        if (error.code === 'EIO') this.#due.add(ino)
      }
      if (verdict) this.#verdicts.set(ino, { verdict, state: state! })
      else this.#fresh.delete(ino)
      if (found && !verdict) this.#undecided.add(ino)
    }
  }

  async #compare(copy: Inode, name: Buffer, format: StateFormat): Promise<Verdict | undefined> {
    const { reader, conflictBases } = this.#host
    const digestOf = async (file: Inode | undefined): Promise<string | undefined> =>
      stateDigest(format, await readWhole(reader, file, MAX_STATE_BYTES))
    const [aside, plain] = [await digestOf(copy), await digestOf(this.#rivalOf(copy, name))]
    if (aside === undefined || plain === undefined) return undefined
    if (aside === plain) return 'remove'
    const base = await conflictBases.get(copy.ino)
    const common = base && stateDigest(format, base)
    return common === aside ? 'remove' : common === plain ? 'prefer' : undefined
  }

  #rivalOf(copy: Inode, name: Buffer): Inode | undefined {
    const { tree } = this.#host
    return tree.get(tree.lookup(tree.get(copy.parent)!, plainName(name)))
  }

  #stateOf(copy: Inode, name: Buffer): string {
    return [copy, this.#rivalOf(copy, name)].flatMap((file) => [file?.ino, file?.version, !file?.pending]).join()
  }

  #carryOut(isOver: () => boolean): void {
    const { tree, files, transactions } = this.#host
    for (const [ino, { verdict, state }] of this.#verdicts) {
      this.#verdicts.delete(ino)
      const found = new MinorFiles(tree).copyOf(ino)
      const isBusy =
        found &&
        (state !== this.#stateOf(found.copy, found.name) ||
          files.find(ino)?.writers ||
          (verdict === 'prefer' && transactions.isRunningIn(tree.get(found.copy.parent)!)))
      if (isBusy) this.#due.add(ino)
      else this.#fresh.delete(ino)
      if (found && !isBusy) {
        if (verdict === 'prefer') this.#prefer(found.copy, found.name)
        else removeCopy(this.#host, found.copy, { parent: found.copy.parent, name: found.name }, 'minor-copy')
      }
      if (isOver()) break
    }
    this.#retryLater()
  }

  #prefer({ ino, parent }: Inode, name: Buffer): void {
    const { posix } = this.#host
    const plain = plainName(name)
    const outcome = posix.rename(parent, name, parent, plain, 0, undefined, { facts: { reason: 'minor-copy' } })
    if (outcome !== '') return void this.#undecided.add(ino)
    for (const entry of [name, plain]) posix.watchers.tell(null, (watcher) => watcher.entryChanged(parent, entry))
    posix.watchers.events.moved(parent, name, parent, plain, ino, undefined)
  }
}
