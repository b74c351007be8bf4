/**
 * Saves this device's version of a whole folder, just before a concurrent change is merged into it
 * (docs/internals/units.md, "Whole folders"). The version takes the folder's place, so the merge mixes only a folder that
 * has been put aside. The change waits in the inbox until then, so a crash only repeats the copying. If a program is only
 * using the folder, its version is provisional, and the folder stays (provisional-versions.ts).
 *
 * No version is saved if this device has deleted the folder or does not have its marker yet, or if a move has left the
 * changes of either side outside the folder.
 * Looking does count in a resync, with Mercurial's `dirstate-v2`, and if `jj st` finds edits, which it commits.
 */
import { isDfsError, type DfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import { INO_HIGH, type Op } from '../log/ops.js'
import type { Vector } from '../log/version-vector.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type MergeFollower } from '../replica/after-merge.js'
import type { MergeGate } from '../replica/merge-gate.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Inode } from '../tree/inode.js'
import { WholeFolders } from '../tree/whole-folders.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import { RecentMap } from '../util/recent-map.js'
import type { Warnings } from '../util/warnings.js'
import { CheckoutSaver, type Switch } from './checkout-saver.js'
import { ArrivingChanges, discards, putsAside, versionMovedBy } from './folder-changes.js'
import { isInUse, isOutOfUse, type FolderUseHost } from './folder-use.js'
import { filesInUse } from './folder-views.js'
import { followOriginals } from './follow-originals.js'
import { saveVersion, type Rival } from './save-version.js'
import type { Transactions } from './transactions.js'
import { UnseenChanges } from './unseen-changes.js'

const TASK = 'whole-folders'
/** Without the examination, a merge would mix folders. So that is part of receiving, and only the saving can be suspended. */
const EXAMINING = 'receiving'
const SUSPENDED_POLL_MS = 1000
const RETRY_MS = { first: 2000, longest: 300_000 }
/** The other device's changes wait too, so after this time a version is saved in the middle of a transaction. */
const MAX_TRANSACTION_WAIT_MS = 60_000
const TRANSACTION_POLL_MS = 100
const MAX_NEW_FILES = 4096
const WAITING = 'changes from other devices are waiting, because a folder in conflict has to be saved first and'

export interface VersionSaverHost extends FolderUseHost {
  readonly tasks: Tasks
  readonly warnings: Warnings
  readonly inbox: { kick(): void }
  readonly transactions: Transactions
  readonly delegations: { readonly awaitsChanges: boolean } | undefined
}

export class VersionSaver implements MergeGate, MergeFollower {
  readonly #host: VersionSaverHost
  readonly #unseen: UnseenChanges
  /** The folders that an entry is about to mix, each with the other devices that have changed it. */
  readonly #mixing = new WeakMap<Arrived, { ino: number; devices: string[] }[]>()
  /** The folders to save, each with the device whose change is waiting, or only to wait for. */
  readonly #due = new Map<number, Rival | undefined>()
  /** The checkouts to save, by git directory, each with the device whose change is waiting. */
  readonly #dueCheckouts = new Map<number, { change: Switch; rival: Buffer }>()
  readonly #checkouts: CheckoutSaver
  /** The files that other devices have created in a folder while a program here had one open for writing. */
  readonly #newFiles = new RecentMap<number, true>(MAX_NEW_FILES)
  readonly #retry: Alarm
  readonly #holdAlarm: Alarm
  readonly #backoff = new Backoff(RETRY_MS.first, RETRY_MS.longest)
  #saving: Promise<void> | undefined
  /** When the entries that are held back first waited for a transaction. All folders share the time limit. */
  #waitingSinceMs: number | undefined
  #isClosed = false

  constructor(host: VersionSaverHost) {
    this.#host = host
    this.#checkouts = new CheckoutSaver(host)
    this.#retry = new Alarm(host.timers)
    this.#holdAlarm = new Alarm(host.timers)
    this.#unseen = new UnseenChanges(host)
  }

  check(): ((entry: Arrived) => boolean) | undefined {
    const { replica, tasks, tree, warnings } = this.#host
    this.#due.clear()
    this.#dueCheckouts.clear()
    if (!this.#isOn) return void warnings.clear(TASK)
    const folders = new WholeFolders(tree)
    const arriving = new ArrivingChanges(tree, folders, this.#isOpen)
    const contexts = new Map<number, Vector>()
    const taken: Vector = new Map()
    return (entry) => {
      const context: Vector = new Map([
        ...(contexts.get(entry.inc) ?? replica.engine.seen(entry.inc) ?? []),
        ...entry.context,
      ])
      contexts.set(entry.inc, context)
      // The entries before it in the slice are not applied yet, so their changes would go unnoticed.
      const isRacing = [...taken].some(([inc, seq]) => inc !== entry.inc && seq > (context.get(inc) ?? 0))
      const mayApply = tasks.run(EXAMINING, () =>
        isRacing && entry.ops.some((op) => arriving.foldersOf(op).length > 0)
          ? false
          : this.#examine(entry, context, arriving, folders),
      )
      if (mayApply && entry.ops.length > 0) taken.set(entry.inc, entry.seq)
      return mayApply ?? false
    }
  }

  prepare(): Promise<void> | undefined {
    if (this.#due.size === 0) this.#waitingSinceMs = undefined
    if (this.#isClosed || this.#retry.isSet) return undefined
    const { tasks, replica, inbox, warnings } = this.#host
    if (this.#due.size + this.#dueCheckouts.size === 0) return void warnings.clear(TASK)
    if (tasks.isSuspended(TASK)) {
      warnings.set(TASK, `${WAITING} dfs has suspended that task`)
      return void this.#retry.after(SUSPENDED_POLL_MS, () => inbox.kick())
    }
    const saving = (this.#saving ??= tasks
      .track(TASK, () => this.#saveAll([...this.#due], [...this.#dueCheckouts.values()]))
      .catch(() => {})
      .finally(() => (this.#saving = undefined)))
    return new Promise((resolve) => {
      const stop = replica.localLog.holding.on(() => resolve())
      void saving.finally(stop).then(resolve)
    })
  }

  received(changes: ChangeSet, arrived: readonly Arrived[]): void {
    const { tasks, closedMixtures } = this.#host
    if (!this.#isOn) return
    tasks.run(EXAMINING, () => {
      for (const entry of arrived)
        for (const { ino, devices } of this.#mixing.get(entry) ?? [])
          closedMixtures.add(ino, { op: entry.inc * INO_HIGH + entry.first, devices })
      if (this.#mayWrite) followOriginals(this.#host, changes, arrived)
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#retry.close()
    this.#holdAlarm.close()
    this.#host.edits.close()
    if (!this.#host.replica.localLog.isHeld) await this.#saving
  }

  readonly #isOpen = (ino: number): boolean => this.#host.files.find(ino) !== undefined

  get #isOn(): boolean {
    const { replica } = this.#host
    return replica.engine.ownLog !== undefined && replica.settings.keepsFoldersWhole
  }

  /** While the log is held, no op can be written until the arriving entries have been applied. */
  get #mayWrite(): boolean {
    return tidyingOf(this.#host) === 'now'
  }

  /**
   * Returns whether the entry may be applied. It has to wait if it concerns a folder with unseen changes of this device. A
   * transaction that has only taken its lock so far holds the entry back too.
   */
  #examine(entry: Arrived, context: Vector, arriving: ArrivingChanges, folders: WholeFolders): boolean {
    const { tree, replica } = this.#host
    if (entry.ops.length === 0 || this.#unseen.isOwn(entry.inc)) return true
    if (replica.localLog.isHeld && this.#mustFollowHold(entry, folders)) return false
    const unseen = this.#unseen.firstOps(entry, context)
    if (unseen.size === 0 && filesInUse(this.#host).next().done && this.#host.files.dirtyBytes === 0) return true
    const changersOf = (folder: number): number[] => this.#unseen.changersOf(folder, unseen, folders)
    const mixed = new Set(entry.ops.flatMap((op) => arriving.removedFoldersOf(op)))
    const ownUnseen = new Map(this.#mayWrite ? [...unseen].filter(([inc]) => this.#unseen.isOwn(inc)) : [])
    const switches = this.#checkouts.endangeredBy(entry.ops, ownUnseen, folders)
    for (const change of switches)
      this.#dueCheckouts.set(change.gitDir, { change, rival: replica.log.deviceOf(entry.inc) })
    let isHeld = switches.length > 0
    const device = replica.log.deviceOf(entry.inc)
    const changed = new Set(entry.ops.flatMap((op) => arriving.foldersOf(op)))
    const moved = new Set(entry.ops.flatMap((op) => versionMovedBy(tree, op) ?? []))
    for (const folder of changed.union(moved)) {
      if (isOutOfUse(this.#host, folder)) continue
      const maySave = this.#mayWrite && folder.nlink > 0
      const changers = changersOf(folder.ino)
      const isLeaving = changers.length > 0 || moved.has(folder) || entry.ops.some((op) => putsAside(op, folder))
      const isAtStake = entry.ops.some((op) => discards(tree, op, folder, (ino) => this.#newFiles.has(ino)))
      const counted = isLeaving ? 'open' : isAtStake ? 'writable' : 'locked'
      // A program may make its first change while the folder is being copied.
      const wouldMix = (): boolean => changed.has(folder) && this.#unseen.hasOwn(folder.ino, entry, context)
      const isNeeded =
        (changed.has(folder) && changers.some((inc) => this.#unseen.isOwn(inc))) ||
        isInUse(this.#host, folder, folders, counted)
      if (maySave && (isNeeded || this.#mustWaitFor(folder))) {
        this.#due.set(folder.ino, isNeeded ? { device, wouldMix } : this.#due.get(folder.ino))
        isHeld = true
      } else if (changed.has(folder)) mixed.add(folder.ino)
      const created = entry.ops.filter((op) => op.type === 'create')
      if (created.length > 0 && isInUse(this.#host, folder, folders, 'writable'))
        for (const { ino } of created) this.#newFiles.set(ino, true)
    }
    for (const ino of isHeld ? [] : mixed) {
      const changers = changersOf(ino)
      if (changers.length === 0 || isOutOfUse(this.#host, tree.get(ino)!)) continue
      const others = [entry.inc, ...changers].filter((inc) => !this.#unseen.isOwn(inc))
      const devices = [...new Set(others.map((inc) => replica.log.deviceOf(inc).toString('hex')))]
      this.#mixing.getOrInsert(entry, []).push({ ino, devices })
    }
    return !isHeld
  }

  /** No version can be saved while the log is held, so an entry waits if programs are working in one of its folders. */
  #mustFollowHold(entry: Arrived, folders: WholeFolders): boolean {
    const { tree, replica, inbox } = this.#host
    const foldersOf = (ops: readonly Op[]): Inode[] => {
      const changes = new ArrivingChanges(tree, folders, this.#isOpen)
      return ops.flatMap((op) => changes.foldersOf(op))
    }
    const waiting = new Set(foldersOf(replica.localLog.waitingOps()))
    const mustWait = [...new Set(foldersOf(entry.ops))].some(
      (folder) => waiting.has(folder) || isInUse(this.#host, folder, folders, 'open'),
    )
    if (mustWait) this.#holdAlarm.after(TRANSACTION_POLL_MS, () => inbox.kick())
    return mustWait
  }

  async #saveAll(
    due: [ino: number, rival: Rival | undefined][],
    checkouts: { change: Switch; rival: Buffer }[],
  ): Promise<void> {
    const { tree, warnings, inbox } = this.#host
    for (const [ino, rival] of due) {
      const folder = tree.get(ino)
      if (!folder?.nlink) continue
      if (this.#mustWaitFor(folder)) return void this.#retry.after(TRANSACTION_POLL_MS, () => inbox.kick())
      if (rival && !(await this.#attempt(saveVersion(this.#host, folder, rival)))) return
    }
    for (const { change, rival } of checkouts)
      if (!(await this.#attempt(this.#checkouts.prepare(change, rival)))) return
    this.#backoff.reset()
    warnings.clear(TASK)
  }

  /** Returns false if the save has to be repeated later. Whatever the cause, a merge without it would mix the folder. */
  async #attempt(saving: Promise<void>): Promise<boolean> {
    const { warnings, inbox } = this.#host
    try {
      await saving
      return true
    } catch (error) {
      if (!isDfsError(error)) throw error
      if (this.#isClosed) return false
      const isFailure = error.code !== 'EINTR'
      if (isFailure) warnings.set(TASK, waitingText(error))
      this.#retry.after(isFailure ? this.#backoff.next() : TRANSACTION_POLL_MS, () => inbox.kick())
      return false
    }
  }

  #mustWaitFor(folder: Inode): boolean {
    const { timers, transactions, delegations } = this.#host
    // A program that needs the waiting changes to get a file lock could never end its transaction.
    if (delegations?.awaitsChanges || !transactions.isRunningIn(folder)) return false
    this.#waitingSinceMs ??= timers.nowMs()
    return timers.nowMs() - this.#waitingSinceMs < MAX_TRANSACTION_WAIT_MS
  }
}

function waitingText({ code, message }: DfsError): string {
  return code === 'ENOSPC'
    ? `${WAITING} the disk is full`
    : `${WAITING} that fails: ${message}. To merge it file by file instead, run "dfs config set whole-folders off"`
}
