/**
 * Saves this device's version of a whole folder, just before a concurrent change is merged into it
 * (docs/internals/merging.md, "Whole folders"). The change waits in the inbox until the copy is complete, so a crash
 * only repeats the copying.
 *
 * No version is saved if this device has deleted the folder or does not have its marker yet, or if a move has left the
 * changes of either side outside the folder. A write through a hard link from outside may not count as a change.
 * Looking does count in a resync, with Mercurial's `dirstate-v2`, and if `jj st` finds edits, which it commits.
 */
import type { Timers } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import { batchWriter } from '../history/snapshots/batches.js'
import type { NamedSnapshotsHost } from '../history/snapshots/named-snapshots.js'
import { removeTree } from '../history/snapshots/remove-tree.js'
import { TreeClone } from '../history/snapshots/tree-clone.js'
import { INO_HIGH, type FactualOp } from '../log/ops.js'
import type { Vector } from '../log/version-vector.js'
import type { CausalEngine } from '../order/causal/engine.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type MergeFollower } from '../replica/after-merge.js'
import type { MergeGate } from '../replica/merge-gate.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import { closeVersion } from '../tree/close-version.js'
import { isConflictName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { treeSealer } from '../tree/sealer.js'
import { TEMPORARY } from '../tree/system-folder.js'
import type { Outcome } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import {
  folderId,
  folderWithId,
  isPutAside,
  versionNoteOf,
  versionNoteOp,
  WholeFolders,
} from '../tree/whole-folders.js'
import { TreeWriter } from '../tree/writer/tree-writer.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import type { Warnings } from '../util/warnings.js'
import type { FolderList } from '../vfs/folder-list.js'
import { ArrivingChanges, OwnChanges } from './folder-changes.js'
import { MinorFiles } from '../tree/minor-files.js'
import { OwnInstant } from './own-instant.js'
import type { Transactions } from './transactions.js'

const TASK = 'whole-folders'
/** A program that runs on two devices at once would otherwise cause a copy every second. */
const MAX_OWN_VERSIONS = 3
const RETRY_MS = { first: 2000, longest: 300_000 }
/** The other device's changes wait too, so after this time a version is saved in the middle of a transaction. */
const MAX_TRANSACTION_WAIT_MS = 60_000
const TRANSACTION_POLL_MS = 100

export interface VersionSaverHost extends NamedSnapshotsHost {
  readonly replica: Replica
  readonly membership: { readonly isRemoved: boolean }
  readonly tasks: Tasks
  readonly timers: Timers
  readonly warnings: Warnings
  readonly inbox: { kick(): void }
  readonly versions: FolderList
  readonly transactions: Transactions
  readonly delegations: { readonly awaitsChanges: boolean } | undefined
}

export class VersionSaver implements MergeGate, MergeFollower {
  readonly #host: VersionSaverHost
  readonly #own = new Map<number, OwnChanges>()
  /** The folders to save, each with the device whose change is waiting, or only to wait for. */
  readonly #due = new Map<number, Buffer | undefined>()
  /** The folders that could not be saved for another reason than space. Their changes are merged anyway. */
  readonly #failed = new Set<number>()
  readonly #retry: Alarm
  readonly #backoff = new Backoff(RETRY_MS.first, RETRY_MS.longest)
  #saving: Promise<void> | undefined
  /** When the entries that are held back first waited for a transaction. All folders share the time limit. */
  #waitingSinceMs: number | undefined
  #isClosed = false

  constructor(host: VersionSaverHost) {
    this.#host = host
    this.#retry = new Alarm(host.timers)
    // The ops of the open batch are taken back, and their numbers are used again.
    host.replica.localLog.holding.on(() => this.#own.clear())
  }

  check(): ((entry: Arrived) => boolean) | undefined {
    const { replica, tasks, tree } = this.#host
    this.#due.clear()
    if (!this.#mayWork) return undefined
    const folders = new WholeFolders(tree)
    const arriving = new ArrivingChanges(tree, folders)
    const contexts = new Map<number, Vector>()
    return (entry) => {
      const context: Vector = new Map([
        ...(contexts.get(entry.inc) ?? replica.engine.seen(entry.inc) ?? []),
        ...entry.context,
      ])
      contexts.set(entry.inc, context)
      const due = tasks.run(TASK, () => this.#endangeredBy(entry, context, arriving, folders)) ?? []
      for (const { ino, isChanged } of due)
        this.#due.set(ino, isChanged ? replica.log.deviceOf(entry.inc) : this.#due.get(ino))
      return due.length === 0
    }
  }

  prepare(): Promise<void> | undefined {
    if (this.#due.size === 0) this.#waitingSinceMs = undefined
    if (this.#due.size === 0 || this.#isClosed || this.#retry.isSet) return undefined
    const { tasks, replica } = this.#host
    const saving = (this.#saving ??= tasks
      .track(TASK, () => this.#saveAll([...this.#due]))
      .catch(() => {})
      .finally(() => (this.#saving = undefined)))
    return new Promise((resolve) => {
      const stop = replica.localLog.holding.on(() => resolve())
      void saving.finally(stop).then(resolve)
    })
  }

  /** Whatever other devices have made private becomes so in this device's versions. */
  received({ inodes }: ChangeSet): void {
    const { tree, tasks, replica, clock, posix } = this.#host
    if (!this.#mayWork) return
    tasks.run(TASK, () => {
      const versions = this.#ownVersions()
      if (versions.length === 0) return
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
    if (!this.#host.replica.localLog.isHeld) await this.#saving
  }

  get #mayWork(): boolean {
    const { replica, tasks } = this.#host
    // While the log is held, no op can be written until the arriving entries have been applied.
    const mayWrite = replica.engine.ownLog !== undefined && tidyingOf(this.#host) === 'now'
    return mayWrite && replica.settings.keepsFoldersWhole && !tasks.isSuspended(TASK)
  }

  /**
   * The folders that both the entry and unseen changes of this device concern, and that have no copy with those. A
   * transaction that has only taken its lock so far holds the entry back too.
   */
  #endangeredBy(
    entry: Arrived,
    context: Vector,
    arriving: ArrivingChanges,
    folders: WholeFolders,
  ): { ino: number; isChanged: boolean }[] {
    const { files, tree } = this.#host
    if (entry.ops.length === 0 || this.#isOwn(entry.inc)) return []
    const unseen = this.#firstUnseenOps(context)
    if (unseen.size === 0 && files.dirtyBytes === 0) return []
    return [...new Set(entry.ops.flatMap((op) => arriving.foldersOf(op)))].flatMap((folder) => {
      const name = folderName(tree, folder)
      if (this.#failed.has(folder.ino) || isPutAside(name) || name.includes(TEMPORARY)) return []
      const minor = new MinorFiles(tree)
      const isWork = (file: Inode): boolean =>
        file.nlink > 0 && folders.around(file.ino)?.ino === folder.ino && !minor.roleOf(file)
      const isChanged =
        [...unseen].some(([inc, from]) => this.#changesOf(inc).hasChanged(folder, from, folders)) ||
        [...files.dirtyFiles()].some(({ inode }) => isWork(inode))
      if (!isChanged && !this.#mustWaitFor(folder)) return []
      const savedBy = this.#savingOps(folder)
      // After a copy, the rest of the other device's changes follows. Programs here can only have changed a mixture.
      const isUnseen = (op: number): boolean => op % INO_HIGH >= (unseen.get(Math.floor(op / INO_HIGH)) ?? Infinity)
      return savedBy.length < MAX_OWN_VERSIONS && !savedBy.some(isUnseen) ? { ino: folder.ino, isChanged } : []
    })
  }

  /** For each log of this device, the counter of the first op that is not in the context. */
  #firstUnseenOps(context: Vector): Map<number, number> {
    const { journal, engine } = this.#host.replica
    const { timeline } = engine as CausalEngine
    const unseen = new Map<number, number>()
    for (const inc of [journal.incarnation, ...timeline.incarnations()].filter((one) => this.#isOwn(one))) {
      const seq = Math.max((context.get(inc) ?? 0) + 1, timeline.first(inc)?.seq ?? 0)
      const from = timeline.find(inc, seq)?.first ?? engine.nextOp(inc)
      if (from < (inc === journal.incarnation ? journal.nextOpCounter : engine.nextOp(inc))) unseen.set(inc, from)
    }
    return unseen
  }

  #isOwn(inc: number): boolean {
    return this.#host.replica.log.deviceOf(inc).equals(this.#host.device.publicKey)
  }

  #changesOf(inc: number): OwnChanges {
    return this.#own.get(inc) ?? this.#own.set(inc, new OwnChanges(this.#host.replica, inc)).get(inc)!
  }

  /** The ops that have completed this device's unresolved copies of a folder. */
  #savingOps(folder: Inode): number[] {
    const { rows } = this.#host.tree
    return this.#ownVersions()
      .filter(({ original }) => original.ino === folder.ino)
      .map(({ copy }) => Math.abs(rows.findName(copy.parent, copy.ino)!.op))
  }

  /** This device's unresolved copies. */
  #ownVersions(): { copy: Inode; original: Inode }[] {
    const { tree, replica, versions } = this.#host
    return versions.folders.flatMap((copy) => {
      const isOwn = this.#isOwn(Math.floor(copy.ino / INO_HIGH)) && isConflictName(folderName(tree, copy))
      const original = isOwn && folderWithId(tree, replica.log, versionNoteOf(tree, copy)?.mixed ?? '')
      return original ? { copy, original } : []
    })
  }

  async #saveAll(due: [ino: number, rival: Buffer | undefined][]): Promise<void> {
    const { tree, warnings, inbox } = this.#host
    for (const [ino, rival] of due) {
      const folder = tree.get(ino)
      try {
        if (folder?.nlink && rival) await this.#flushFilesIn(folder)
        if (folder?.nlink && this.#mustWaitFor(folder))
          return void this.#retry.after(TRANSACTION_POLL_MS, () => inbox.kick())
        if (folder?.nlink && rival) await this.#save(folder, rival)
      } catch (error) {
        if (!isDfsError(error)) throw error
        if (this.#isClosed) return
        if (error.code === 'ENOSPC') {
          warnings.set(
            TASK,
            'changes from other devices are waiting, because a folder in conflict has to be saved first and the disk is full',
          )
          return void this.#retry.after(this.#backoff.next(), () => inbox.kick())
        }
        this.#failed.add(ino)
        process.emitWarning(`cannot save this device's version of a folder before a merge (${error.code})`)
      }
    }
    this.#backoff.reset()
    warnings.clear(TASK)
  }

  /** A write that got its op only after the copying began would count as later work in the mixture (later-work.ts). */
  async #flushFilesIn(folder: Inode): Promise<void> {
    const { files, tree } = this.#host
    const folders = new WholeFolders(tree)
    const dirty = [...files.dirtyFiles()].filter(({ inode }) => folders.around(inode.ino)?.ino === folder.ino)
    await Promise.all(dirty.map((file) => files.flush(file)))
  }

  #mustWaitFor(folder: Inode): boolean {
    const { timers, transactions, delegations } = this.#host
    // A program that needs the waiting changes to get a file lock could never end its transaction.
    if (delegations?.awaitsChanges || !transactions.isRunningIn(folder)) return false
    this.#waitingSinceMs ??= timers.nowMs()
    return timers.nowMs() - this.#waitingSinceMs < MAX_TRANSACTION_WAIT_MS
  }

  #isOwnRecent({ ino, version }: Inode): boolean {
    const { tree, replica } = this.#host
    const op = tree.rows.conflicts.get(ino)?.op
    const isRecent = op !== undefined && !replica.applier.order.to.unsettled.isFinal(op)
    return isRecent && this.#isOwn(Math.floor((version || ino) / INO_HIGH))
  }

  async #save(folder: Inode, rival: Buffer): Promise<void> {
    const host = this.#host
    const { tree, clock, keys, unfinished, posix, replica, space } = host
    const [parent, name] = [tree.get(folder.parent)!, folderName(tree, folder)]
    space.takeMeta()
    const temporary = unfinished.begin(parent.ino)
    const instant = new OwnInstant(host, treeSealer(keys), (copy) => this.#isOwnRecent(copy))
    const announce = (entry: Buffer): void =>
      posix.watchers.tell(null, (watcher) => watcher.entryChanged(parent.ino, entry))
    try {
      const ino = await new TreeClone(host, instant, [], folder.ino, 'folder-version').run(
        parent.ino,
        temporary,
        () => {
          if (this.#isClosed) throw fail('EINTR', 'the drive is being closed')
        },
      )
      const writer = batchWriter(host, 'folder-version')
      await writer.submit(versionNoteOp(ino, clock, { mixed: folderId(tree, folder), rival: rival.toString('hex') }))
      const to = writer.conflictPlace({ parent: parent.ino, name }, replica.deviceName, clock.now().sec)
      await writer.move(ino, { parent: parent.ino, name: temporary }, to, [])
      announce(to.name)
    } finally {
      instant.close()
      await removeTree(host, parent.ino, temporary, () => this.#isClosed, 'folder-version')
      if (!this.#isClosed) unfinished.ended(temporary)
      announce(temporary)
    }
  }
}
