/**
 * Keeps a version of a whole folder at its path while a program on this device is using it, although another version has
 * taken the path in the tree. Programs find that other version under a conflict name meanwhile.
 */
import type { Timers } from '../clock.js'
import type { Files } from '../file/files.js'
import type { MergeFollower } from '../replica/after-merge.js'
import type { ChangeSet } from '../tree/changes.js'
import { conflictName, isConflictName } from '../tree/conflict-name.js'
import { INO_HIGH, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import { versionNoteOf } from '../tree/whole-folders.js'
import { Alarm } from '../util/alarm.js'
import type { FolderList } from '../vfs/folder-list.js'
import type { ShownFolders } from '../vfs/posix-ports.js'
import type { Posix } from '../vfs/posix.js'
import type { ClosedMixtures } from './closed-mixtures.js'

const POLL_MS = 200

export interface FolderViewsHost {
  readonly tree: Tree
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
}

/** The files in a folder that programs have open. */
export function openFilesIn({ tree, files }: Pick<FolderViewsHost, 'tree' | 'files'>, folder: Inode): Inode[] {
  return [...files.opened()].flatMap(({ inode }) => {
    const parent = inode.nlink > 0 && tree.get(inode.parent)
    return parent && tree.isWithin(parent, folder) ? inode : []
  })
}

export class FolderViews implements ShownFolders, MergeFollower {
  readonly #host: FolderViewsHost
  /** By the number of the version. */
  readonly #views = new Map<number, View>()
  readonly #alarm: Alarm

  constructor(host: FolderViewsHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
  }

  isClosed(dir: Inode): boolean {
    return this.#host.closedMixtures.has(dir)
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
  received({ dentries }: ChangeSet): void {
    const { tree, versions } = this.#host
    this.update()
    for (const version of versions.folders) {
      if (versionNoteOf(tree, version)?.checkout) continue
      if (this.#views.has(version.ino) || !isConflictName(folderName(tree, version))) continue
      for (const [key, former] of dentries.get(version.parent) ?? [])
        if (former?.ino === version.ino) this.#show(version, tree.openName(Buffer.from(key, 'latin1'), former.name))
    }
  }

  /** Programs have gone on from one version to its copy. */
  passed(from: Inode, to: Inode): void {
    const view = this.#views.get(from.ino)
    if (this.#views.delete(from.ino)) this.#views.set(to.ino, view!)
  }

  /** Ends the views that no program needs any more. */
  update(): void {
    const { tree } = this.#host
    for (const [ino, view] of this.#views) {
      const version = tree.get(ino)
      const isInPlace = version?.nlink && version.parent === view.dir && folderName(tree, version).equals(view.hidden)
      if (!isInPlace || openFilesIn(this.#host, version).length === 0) this.#views.delete(ino)
      if (!this.#views.has(ino)) this.#announce(view, [view.name, view.hidden, view.spare])
    }
    if (this.#views.size > 0) this.#alarm.after(POLL_MS, () => this.update())
  }

  close(): void {
    this.#alarm.close()
  }

  #show(version: Inode, name: Buffer): void {
    const { tree } = this.#host
    const dir = tree.get(version.parent)!
    if (isConflictName(name) || this.shownAt(dir.ino, name) || openFilesIn(this.#host, version).length === 0) return
    const other = tree.get(tree.lookup(dir, name)) ?? version
    const savedSec = (versionNoteOf(tree, other)?.savedMs ?? other.mtime * 1000) / 1000
    const device = tree.rows.author(Math.floor(other.ino / INO_HIGH))
    const spare = conflictName(name, device, savedSec, (one) => tree.lookup(dir, one) !== 0)
    const view = { dir: dir.ino, name, hidden: folderName(tree, version), spare }
    this.#views.set(version.ino, view)
    this.#announce(view, [view.hidden, spare])
    this.update()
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
