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
import { foldersUpFrom } from '../git/directories.js'
import { INO_HIGH, type FactualOp, type Op } from '../log/ops.js'
import type { Vector } from '../log/version-vector.js'
import type { CausalEngine } from '../order/causal/engine.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type MergeFollower } from '../replica/after-merge.js'
import type { MergeGate } from '../replica/merge-gate.js'
import type { ChangeSet } from '../tree/changes.js'
import { closeVersion } from '../tree/close-version.js'
import type { Inode } from '../tree/inode.js'
import { MinorFiles } from '../tree/minor-files.js'
import { TEMPORARY } from '../tree/system-folder.js'
import type { Outcome } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import { folderWithId, isPutAside, versionNoteOf, WholeFolders, type VersionNote } from '../tree/whole-folders.js'
import { TreeWriter } from '../tree/writer/tree-writer.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import { RecentMap } from '../util/recent-map.js'
import type { Warnings } from '../util/warnings.js'
import type { FolderList } from '../vfs/folder-list.js'
import { CheckoutSaver, type CheckoutSaverHost, type Switch } from './checkout-saver.js'
import type { ClosedMixtures } from './closed-mixtures.js'
import { ArrivingChanges, discards, LogChanges, putsAside, versionMovedBy } from './folder-changes.js'
import { asideMixtureOf } from './folder-conflicts.js'
import { filesInUse, openFilesIn, type FolderViewsHost } from './folder-views.js'
import { followMove, saveVersion, type Rival } from './save-version.js'
import type { Transactions } from './transactions.js'
import { nextOpOf } from './version-edits.js'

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

export interface VersionSaverHost extends CheckoutSaverHost, Pick<FolderViewsHost, 'order'> {
  readonly tasks: Tasks
  readonly closedMixtures: ClosedMixtures
  readonly warnings: Warnings
  readonly inbox: { kick(): void }
  readonly versions: FolderList
  readonly transactions: Transactions
  readonly delegations: { readonly awaitsChanges: boolean } | undefined
}

export class VersionSaver implements MergeGate, MergeFollower {
  readonly #host: VersionSaverHost
  readonly #changes = new Map<number, LogChanges>()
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
    // The ops of the open batch are taken back, and their numbers are used again.
    host.replica.localLog.holding.on(() => this.#changes.clear())
  }

  check(): ((entry: Arrived) => boolean) | undefined {
    const { replica, tasks, tree, warnings } = this.#host
    this.#due.clear()
    this.#dueCheckouts.clear()
    if (!this.#isOn) return void warnings.clear(TASK)
    const folders = new WholeFolders(tree)
    const arriving = new ArrivingChanges(tree, folders)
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

  /** This device's versions follow the moves of their folders, and become as private as other devices have made those. */
  received({ inodes }: ChangeSet, arrived: readonly Arrived[]): void {
    const { tree, tasks, replica, clock, posix, closedMixtures } = this.#host
    if (!this.#isOn) return
    tasks.run(EXAMINING, () => {
      for (const entry of arrived)
        for (const { ino, devices } of this.#mixing.get(entry) ?? [])
          closedMixtures.add(ino, { op: entry.inc * INO_HIGH + entry.first, devices })
      const versions = this.#mayWrite ? this.#ownVersions() : []
      if (versions.length === 0) return
      const moves = arrived.flatMap(({ ops }) => ops.filter((op) => op.type === 'rename'))
      for (const { copy, original } of versions)
        for (const op of moves)
          if (op.ino === original.ino && followsMoves(versionNoteOf(tree, copy)!))
            followMove(this.#host, copy, original, op)
      const changed = [...inodes].flatMap(([ino, was]) => {
        const now = tree.get(ino)
        if (!was || !now?.nlink) return []
        if (now.mode === was.mode && now.gid === was.gid) return []
        return now.isDir ? now : (tree.get(now.parent) ?? [])
      })
      const submit = (op: FactualOp): Outcome => {
        const outcome = replica.engine.ownLog!.submitNow(op)
        posix.watchers.tell(null, (watcher) => watcher.inodeChanged(op.ino, -1, 0))
        return outcome
      }
      const writer = new TreeWriter({ tree, now: () => clock.now(), newIno: () => posix.newIno(), submit }, 'privacy')
      for (const { copy, original } of versions) {
        const isMoved = inodes.has(original.ino) && original.parent !== copy.parent
        if (!isMoved && !changed.some((dir) => tree.isWithin(dir, original))) continue
        closeVersion(writer, tree, copy, original)
      }
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#retry.close()
    this.#holdAlarm.close()
    this.#host.edits.close()
    if (!this.#host.replica.localLog.isHeld) await this.#saving
  }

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
    if (entry.ops.length === 0 || this.#isOwn(entry.inc)) return true
    if (replica.localLog.isHeld && this.#mustFollowHold(entry, folders)) return false
    const unseen = this.#firstUnseenOps(entry, context)
    if (unseen.size === 0 && filesInUse(this.#host).next().done && this.#host.files.dirtyBytes === 0) return true
    const changersOf = (folder: number): number[] =>
      [...unseen].flatMap(([inc, from]) => (this.#changesOf(inc).hasChanged(folder, from, folders) ? inc : []))
    const mixed = new Set(entry.ops.flatMap((op) => arriving.removedFoldersOf(op)))
    const ownUnseen = new Map(this.#mayWrite ? [...unseen].filter(([inc]) => this.#isOwn(inc)) : [])
    const switches = this.#checkouts.endangeredBy(entry.ops, ownUnseen, folders)
    for (const change of switches)
      this.#dueCheckouts.set(change.gitDir, { change, rival: replica.log.deviceOf(entry.inc) })
    let isHeld = switches.length > 0
    const device = replica.log.deviceOf(entry.inc)
    const changed = new Set(entry.ops.flatMap((op) => arriving.foldersOf(op)))
    const moved = new Set(entry.ops.flatMap((op) => versionMovedBy(tree, op) ?? []))
    for (const folder of changed.union(moved)) {
      if (this.#isOutOfUse(folder)) continue
      const maySave = this.#mayWrite && folder.nlink > 0
      const changers = changersOf(folder.ino)
      const isLeaving = changers.length > 0 || moved.has(folder) || entry.ops.some((op) => putsAside(op, folder))
      const isAtStake = entry.ops.some((op) => discards(tree, op, folder, (ino) => this.#newFiles.has(ino)))
      const counted = isLeaving ? 'open' : isAtStake ? 'writable' : 'locked'
      // A program may make its first change while the folder is being copied.
      const wouldMix = (): boolean => changed.has(folder) && this.#hasUnseenChanges(folder.ino, entry, context)
      const isNeeded =
        (changed.has(folder) && changers.some((inc) => this.#isOwn(inc))) || this.#isInUse(folder, folders, counted)
      if (maySave && (isNeeded || this.#mustWaitFor(folder))) {
        this.#due.set(folder.ino, isNeeded ? { device, wouldMix } : this.#due.get(folder.ino))
        isHeld = true
      } else if (changed.has(folder)) mixed.add(folder.ino)
      const created = entry.ops.filter((op) => op.type === 'create')
      if (created.length > 0 && this.#isInUse(folder, folders, 'writable'))
        for (const { ino } of created) this.#newFiles.set(ino, true)
    }
    for (const ino of isHeld ? [] : mixed) {
      const changers = changersOf(ino)
      if (changers.length === 0 || this.#isOutOfUse(tree.get(ino)!)) continue
      const others = [entry.inc, ...changers].filter((inc) => !this.#isOwn(inc))
      const devices = [...new Set(others.map((inc) => replica.log.deviceOf(inc).toString('hex')))]
      this.#mixing.getOrInsert(entry, []).push({ ino, devices })
    }
    return !isHeld
  }

  /** No version can be saved while the log is held, so an entry waits if programs are working in one of its folders. */
  #mustFollowHold(entry: Arrived, folders: WholeFolders): boolean {
    const { tree, replica, inbox } = this.#host
    const foldersOf = (ops: readonly Op[]): Inode[] => {
      const changes = new ArrivingChanges(tree, folders)
      return ops.flatMap((op) => changes.foldersOf(op))
    }
    const waiting = new Set(foldersOf(replica.localLog.waitingOps()))
    const mustWait = [...new Set(foldersOf(entry.ops))].some(
      (folder) => waiting.has(folder) || this.#isInUse(folder, folders, 'open'),
    )
    if (mustWait) this.#holdAlarm.after(TRANSACTION_POLL_MS, () => inbox.kick())
    return mustWait
  }

  /** Whether this device has changed a folder in a way that the entry has not seen. */
  #hasUnseenChanges(folder: number, entry: Arrived, context: Vector): boolean {
    const folders = new WholeFolders(this.#host.tree)
    return [...this.#firstUnseenOps(entry, context)].some(
      ([inc, from]) => this.#isOwn(inc) && this.#changesOf(inc).hasChanged(folder, from, folders),
    )
  }

  /** Whether a folder is or lies in a mixture that has been put aside, or is a copy that dfs is still making. */
  #isOutOfUse(folder: Inode): boolean {
    const { tree, replica, versions } = this.#host
    if (isPutAside(folderName(tree, folder))) return true
    const mixtures = new Set(versions.folders.map((version) => asideMixtureOf(replica, version)?.ino))
    return [...foldersUpFrom(tree, folder.ino)].some(
      (one) => mixtures.has(one.ino) || folderName(tree, one).includes(TEMPORARY),
    )
  }

  /**
   * A program that holds a lock relies on the folder, even if it has not written anything yet. `counted` says which other
   * files count, unless the folder is a mixture already: all open ones if it is leaving its path in a conflict between
   * other devices, and the writable ones if another device discards it.
   */
  #isInUse(folder: Inode, folders: WholeFolders, counted: 'locked' | 'writable' | 'open'): boolean {
    const { files, tree, posix, closedMixtures, order } = this.#host
    const isInside = (ino: number): boolean => folders.allAround(ino).some((one) => one.ino === folder.ino)
    // A program that waits for its turn wants to see what the holder of the lock deletes.
    const isWaiting = counted === 'writable' && order.deviceLocks!.awaited.some(isInside)
    const level = closedMixtures.has(folder) || isWaiting ? 'locked' : counted
    const isLocked = (ino: number): boolean => posix.views.to.isLocked(ino) || order.deviceLocks!.reserved.includes(ino)
    const minor = new MinorFiles(tree)
    const holdsData = (file: Inode): boolean => file.size > 0 || !minor.isLockFile(file)
    const counts = (file: Inode): boolean =>
      level === 'open' ||
      isLocked(file.ino) ||
      (level === 'writable' && files.find(file.ino)!.writers > 0 && holdsData(file))
    const isWork = (file: Inode): boolean => file.nlink > 0 && isInside(file.ino) && !minor.roleOf(file)
    return (
      [...files.dirtyFiles()].some(({ inode }) => isWork(inode) && holdsData(inode)) ||
      openFilesIn(this.#host, folder).some((file) => counts(file) && isWork(file))
    )
  }

  /** For each other log, the counter of the first op that is applied here, and is not in the entry's context. */
  #firstUnseenOps(entry: Arrived, context: Vector): Map<number, number> {
    const { journal, engine } = this.#host.replica
    const { timeline } = engine as CausalEngine
    const unseen = new Map<number, number>()
    for (const inc of [journal.incarnation, ...timeline.incarnations()].filter((one) => one !== entry.inc)) {
      const seq = Math.max((context.get(inc) ?? 0) + 1, timeline.first(inc)?.seq ?? 0)
      const from = timeline.find(inc, seq)?.first ?? engine.nextOp(inc)
      if (from < nextOpOf(this.#host.replica, inc)) unseen.set(inc, from)
    }
    return unseen
  }

  #isOwn(inc: number): boolean {
    return this.#host.replica.log.deviceOf(inc).equals(this.#host.device.publicKey)
  }

  #changesOf(inc: number): LogChanges {
    return this.#changes.getOrInsertComputed(inc, () => new LogChanges(this.#host.replica, inc))
  }

  /** This device's copies, each with the folder that it was made of. */
  #ownVersions(): { copy: Inode; original: Inode }[] {
    const { tree, replica, versions } = this.#host
    return versions.folders.flatMap((copy) => {
      const isOwn = this.#isOwn(Math.floor(copy.ino / INO_HIGH))
      const note = versionNoteOf(tree, copy)
      const original = isOwn && folderWithId(tree, replica.log, note?.provisional?.of ?? note?.mixed ?? '')
      return original ? { copy, original } : []
    })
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

function followsMoves({ checkout, provisional }: VersionNote): boolean {
  return !checkout && !provisional
}

function waitingText({ code, message }: DfsError): string {
  return code === 'ENOSPC'
    ? `${WAITING} the disk is full`
    : `${WAITING} that fails: ${message}. To merge it file by file instead, run "dfs config set whole-folders off"`
}
