/**
 * Keeps a version of a whole folder at its path while a program on this device is using it, although another version has
 * taken the path in the tree. Programs find that other version under a conflict name meanwhile. The views are stored,
 * because programs carry on with the next daemon.
 */
import type { Timers } from '../clock.js'
import type { Files } from '../file/files.js'
import type { OrderServices } from '../order-services/order-services.js'
import type { MergeFollower } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import { conflictName, isConflictName, plainName } from '../tree/conflict-name.js'
import { INO_HIGH, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import { folderId, liesIn, versionNoteOf } from '../tree/whole-folders.js'
import { Alarm } from '../util/alarm.js'
import type { FolderList } from '../vfs/folder-list.js'
import type { ShownFolders } from '../vfs/posix-ports.js'
import type { Posix } from '../vfs/posix.js'
import type { ClosedMixtures } from './closed-mixtures.js'
import { LeftFolders } from './left-folders.js'

const POLL_MS = 200
const STORED = 'shown_folders'

export interface FolderViewsHost {
  readonly tree: Tree
  readonly replica: Pick<Replica, 'db' | 'journal' | 'members' | 'engine'>
  readonly order: Pick<OrderServices, 'interim' | 'deviceLocks'>
  readonly timers: Timers
  readonly files: Pick<Files, 'opened'>
  readonly posix: Pick<Posix, 'watchers'>
  readonly versions: FolderList
  readonly closedMixtures: ClosedMixtures
}

interface View {
  readonly dir: number
  /** The name under which programs find the version. */
  readonly name: Buffer
  /** Its name in the tree. */
  readonly hidden: Buffer
  /** The name under which they find the folder that has `name` in the tree. */
  readonly spare: Buffer
  /** The folder for which `spare` was chosen. */
  readonly displaced: number
}

/** The names are in latin1. */
type StoredView = [version: number, dir: number, name: string, hidden: string, spare: string, displaced: number]

type UseHost = Pick<FolderViewsHost, 'tree' | 'files' | 'order'>

/** The files that programs have open, including those whose handles have ended with an earlier daemon that had locked them. */
export function* filesInUse({ tree, files, order }: UseHost): Generator<Inode> {
  for (const { inode } of files.opened()) yield inode
  yield* order.deviceLocks?.reserved.flatMap((ino) => tree.get(ino) ?? []) ?? []
}

export function openFilesIn(host: UseHost, folder: Inode): Inode[] {
  return [...filesInUse(host)].filter((file) => liesIn(host.tree, file, folder))
}

export class FolderViews implements ShownFolders, MergeFollower {
  readonly #host: FolderViewsHost
  /** By the number of the version. */
  readonly #views = new Map<number, View>()
  readonly #alarm: Alarm
  readonly #left: LeftFolders

  constructor(host: FolderViewsHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
    this.#left = new LeftFolders(host)
  }

  start(): void {
    const stored = JSON.parse(this.#host.replica.db.getMeta(STORED) ?? '[]') as StoredView[]
    for (const [version, dir, ...rest] of stored) {
      const [name, hidden, spare] = [rest[0], rest[1], rest[2]].map((text) => Buffer.from(text, 'latin1'))
      this.#views.set(version, { dir, name, hidden, spare, displaced: rest[3] })
    }
    this.update()
  }

  isDisplaced(dir: number): boolean {
    if (this.#views.size === 0) return false
    const { tree } = this.#host
    const inner = tree.get(dir)
    return this.#views.values().some((view) => {
      const outer = tree.get(this.#displacedBy(view))
      return inner !== undefined && outer?.isDir === true && tree.isWithin(inner, outer)
    })
  }

  isClosed(dir: Inode): boolean {
    return this.#host.closedMixtures.has(dir)
  }

  mustLookAgain(dir: number, pid: number): boolean {
    return this.#left.mustLookAgain(dir, pid)
  }

  shownAt(dir: number, name: Buffer): number | undefined {
    if (this.#views.size === 0) return undefined
    for (const [ino, view] of this.#views) {
      if (view.dir !== dir) continue
      if (name.equals(view.name)) return ino
      if (name.equals(view.spare)) return this.#displacedBy(view)
      if (name.equals(view.hidden)) return 0
    }
    return undefined
  }

  listedFor(ino: number): { name: Buffer; ino: number } | undefined {
    if (this.#views.size === 0) return undefined
    for (const [version, view] of this.#views) {
      if (ino === version) return { name: view.name, ino }
      if (ino === this.#displacedBy(view)) return { name: view.spare, ino }
    }
    return undefined
  }

  /** A version that has lost its path in the merge keeps it here. */
  received(changes: ChangeSet): void {
    const [{ tree, versions }, { dentries }] = [this.#host, changes]
    this.update()
    for (const version of versions.folders) {
      if (versionNoteOf(tree, version)?.checkout) continue
      if (this.#views.has(version.ino) || !isConflictName(folderName(tree, version))) continue
      for (const [key, former] of dentries.get(version.parent) ?? [])
        if (former?.ino === version.ino) this.#show(version, tree.openName(Buffer.from(key, 'latin1'), former.name))
    }
    // A drive with strong order has no versions, and a second ESTALE in one call would reach the program.
    if (this.#host.replica.engine.ownLog) this.#left.received(changes, (folder) => this.#views.has(folder))
  }

  /** Programs have gone on from one version to its copy. */
  passed(from: Inode, to: Inode): void {
    const view = this.#views.get(from.ino)
    if (!view) return
    this.#views.delete(from.ino)
    this.#set(to.ino, view)
  }

  /** Programs have gone on from a folder that stays where it is to a copy beside it. */
  showInstead(folder: Inode, copy: Inode): void {
    const former = this.#views.get(folder.ino)
    this.#views.delete(folder.ino)
    const view = this.#place(copy, former?.name ?? folderName(this.#host.tree, folder))
    this.#announce(view, [view.hidden, view.spare, ...(former ? [former.hidden, former.spare] : [])])
    this.#alarm.after(POLL_MS, () => this.update())
  }

  /** Ends the views that no program needs any more, and keeps the spare names of the others right. */
  update(): void {
    const { tree, order } = this.#host
    for (const [ino, view] of this.#views) {
      const version = tree.get(ino)
      const isInPlace = version?.nlink && version.parent === view.dir && folderName(tree, version).equals(view.hidden)
      // The programs' files are not known until the mounts have been taken over.
      if (!isInPlace || (!order.interim?.isUnbroken && openFilesIn(this.#host, version).length === 0)) {
        this.#set(ino, undefined)
        this.#left.add(ino)
        this.#announce(view, [view.name, view.hidden, view.spare])
      } else if (view.displaced !== this.#displacedBy(view) || tree.lookup(tree.get(view.dir)!, view.spare) !== 0) {
        this.#announce(view, [view.spare, this.#place(version, view.name).spare])
      }
    }
    if (this.#views.size > 0) this.#alarm.after(POLL_MS, () => this.update())
  }

  close(): void {
    this.#alarm.close()
  }

  #show(version: Inode, name: Buffer): void {
    if (isConflictName(name) || this.shownAt(version.parent, name)) return
    if (openFilesIn(this.#host, version).length === 0) return
    const view = this.#place(version, name)
    this.#announce(view, [view.hidden, view.spare])
    this.update()
  }

  /** Shows a version under `name`, and finds a free name for the folder that has it. */
  #place(version: Inode, name: Buffer): View {
    const { tree, replica } = this.#host
    const dir = tree.get(version.parent)!
    const displaced = tree.lookup(dir, name)
    const other = tree.get(displaced) ?? version
    const savedSec = (versionNoteOf(tree, other)?.savedMs ?? other.mtime * 1000) / 1000
    const note = versionNoteOf(tree, version)
    // The folder that a provisional version was made of has the other device's changes, whoever has created it.
    const isRivals = note?.provisional?.of === folderId(tree, other)
    const rival = isRivals ? replica.members.author(Buffer.from(note.rival, 'hex'))?.name : undefined
    const device = rival ?? tree.rows.author(Math.floor(other.ino / INO_HIGH))
    const spare = conflictName(plainName(name), device, savedSec, (one) => tree.lookup(dir, one) !== 0)
    const view = { dir: dir.ino, name, hidden: folderName(tree, version), spare, displaced }
    this.#set(version.ino, view)
    return view
  }

  #set(version: number, view: View | undefined): void {
    const { db, journal } = this.#host.replica
    if (view) this.#views.set(version, view)
    else this.#views.delete(version)
    if (journal.stopped) return
    const text = (name: Buffer): string => name.toString('latin1')
    const stored = [...this.#views].map(([ino, one]): StoredView => [
      ino,
      one.dir,
      text(one.name),
      text(one.hidden),
      text(one.spare),
      one.displaced,
    ])
    db.setMeta(STORED, JSON.stringify(stored))
    journal.touched('derived')
  }

  #displacedBy({ dir, name }: View): number {
    const folder = this.#host.tree.get(dir)
    return folder ? this.#host.tree.lookup(folder, name) : 0
  }

  #announce({ dir }: View, names: readonly Buffer[]): void {
    this.#host.posix.watchers.tell(null, (watcher) => {
      for (const name of names) watcher.entryChanged(dir, name)
      watcher.inodeChanged(dir, 0, 0)
    })
  }
}
