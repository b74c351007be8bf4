/** Changes the tree at once, in the name of a folder's version, and tells the mounts. */
import { timeSlice, type Clock, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import { removeTree } from '../history/snapshots/remove-tree.js'
import type { Reason } from '../log/facts.js'
import { INO_HIGH, type FactualOp, type Op } from '../log/ops.js'
import { tidyingOf, type TidyingHost } from '../replica/after-merge.js'
import { logOf } from '../replica/concurrency.js'
import type { Replica } from '../replica/replica.js'
import type { Space } from '../store/space.js'
import { ChangeSet } from '../tree/changes.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import { TreeWriter, type Place } from '../tree/writer/tree-writer.js'
import { nextTurn } from '../util/wait.js'
import type { Posix } from '../vfs/posix.js'
import type { FolderCopy } from './folder-copy.js'

const SLICE_MS = 8
/** A program that keeps writing would prevent the end otherwise. */
const CATCH_UP_ROUNDS = 3
const FLUSH_ROUNDS = 50

export interface VersionEditsHost extends TidyingHost {
  readonly replica: Replica
  readonly tree: Tree
  readonly clock: Clock
  readonly timers: Timers
  readonly space: Pick<Space, 'takeMeta'>
  readonly files: Files
  readonly posix: Posix
}

export function placeOf(tree: Tree, folder: Inode): Place {
  return { parent: tree.rows.resolve(folder.parent), name: folderName(tree, folder) }
}

/** The place after which the copies of a folder are named. Those of the top of the drive have to lie inside it. */
export function placeForCopies(tree: Tree, folder: Inode): Place {
  return folder.ino === ROOT_INO ? { parent: ROOT_INO, name: Buffer.from('checkout') } : placeOf(tree, folder)
}

/** An op that is not final. */
export function recentOp({ applier }: Pick<Replica, 'applier'>, id: number): Op | undefined {
  return applier.order.to.unsettled.opOf(id) ?? applier.order.to.openOp(id)
}

/** The counter after that of a log's last applied op, which may be in the open batch. */
export function nextOpOf({ engine, journal }: Pick<Replica, 'engine' | 'journal'>, inc: number): number {
  return inc === journal.incarnation ? journal.nextOpCounter : engine.nextOp(inc)
}

/** The ids of this device's ops, from the id `first` on. The log may have rolled over since then. */
function* ownOpsFrom(replica: Replica, first: number): Generator<number> {
  const { lineage } = replica.localLog
  for (const inc of lineage.slice(lineage.indexOf(logOf(first))))
    for (let n = inc === logOf(first) ? first % INO_HIGH : 1; n < nextOpOf(replica, inc); n++) yield inc * INO_HIGH + n
}

export class VersionEdits {
  readonly writer: TreeWriter
  readonly #host: VersionEditsHost
  /** A hold takes the ops of the open batch back, and their numbers are used again. */
  #holds = 0
  isClosed = false

  constructor(host: VersionEditsHost) {
    const { tree, clock, replica, space } = (this.#host = host)
    const submit = (op: FactualOp): Outcome => {
      if (op.type === 'create') space.takeMeta()
      return replica.engine.ownLog!.submitNow(op)
    }
    const newIno = (): number => replica.journal.newIno()
    this.writer = new TreeWriter({ tree, now: () => clock.now(), newIno, submit }, 'folder-version')
    replica.localLog.holding.on(() => void this.#holds++)
  }

  /** Runs work that uses `writer`. Throws EINTR if the device cannot write now. */
  apply<T>(work: () => T): T {
    const { tree, posix, replica } = this.#host
    if (this.isClosed || tidyingOf(this.#host) !== 'now') throw interrupted()
    replica.journal.check()
    const changes = (tree.rows.changes = new ChangeSet())
    try {
      return work()
    } finally {
      tree.rows.changes = null
      posix.tellChanges(changes)
    }
  }

  /**
   * Makes a copy, and calls `finish` at an instant at which it equals its folder. `isInside` tells the folder's files.
   * No entry of another device may be applied meanwhile. Throws EINTR and ENOSPC.
   */
  async copy(
    begin: () => FolderCopy,
    isInside: (file: Inode) => boolean,
    finish: (copy: FolderCopy) => void,
  ): Promise<void> {
    const { replica, files, timers } = this.#host
    const [{ journal }, holds] = [replica, this.#holds]
    const copy = this.apply(begin)
    let next = journal.newOpId()
    const advance = (isOver: () => boolean): boolean => {
      if (holds !== this.#holds) throw interrupted()
      for (const id of ownOpsFrom(replica, next)) {
        const op = recentOp(replica, id)
        if (!op) throw interrupted()
        copy.note(op)
      }
      const isDone = this.apply(() => copy.advance(isOver))
      next = journal.newOpId()
      return isDone
    }
    const dirty = () => [...files.dirtyFiles()].filter(({ inode }) => isInside(inode))
    for (let round = 0; round < CATCH_UP_ROUNDS; round++)
      while (!advance(timeSlice(SLICE_MS, timers))) await nextTurn(timers)
    // A call that waits for a flush, such as a rename, must end first, because it would change the original.
    for (let round = 0; round < FLUSH_ROUNDS; round++) {
      await Promise.all(dirty().map((file) => files.flush(file)))
      await nextTurn(timers)
      if (dirty().every(({ flushes }) => flushes.length === 0)) break
    }
    for (const file of dirty()) void files.flushSmall(file, Infinity)?.catch(() => {})
    advance(() => false)
    finish(copy)
  }

  /** Runs steps that use `writer`, as long as `goesOn` returns true before a slice. Throws as `apply`. */
  async inSlices(steps: Iterator<undefined>, goesOn = (): boolean => true): Promise<void> {
    const { timers } = this.#host
    const slice = (isOver: () => boolean): boolean => {
      while (!steps.next().done) if (isOver()) return true
      return false
    }
    while (goesOn() && this.apply(() => slice(timeSlice(SLICE_MS, timers)))) await nextTurn(timers)
  }

  /** Deletes a folder with its contents. Stops early if the drive is closed. */
  async remove({ parent, name }: Place, reason: Reason): Promise<void> {
    try {
      await removeTree(this.#host, parent, name, () => this.isClosed, reason)
    } finally {
      this.#host.posix.watchers.tell(null, (watcher) => {
        watcher.entryChanged(parent, name)
        watcher.inodeChanged(parent, 0, 0)
      })
    }
  }

  close(): void {
    this.isClosed = true
  }
}

function interrupted(): Error {
  return fail('EINTR', 'this device cannot change the drive at the moment')
}
