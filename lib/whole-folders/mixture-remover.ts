/** Moves a mixture to the trash once no device can add to it any more, if its versions account for all that it has. */
import type { Timers } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import { tidyingOf, type MergeFollower, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import type { FolderList } from '../vfs/folder-list.js'
import { asideMixtureOf, isNamedForGood } from './folder-conflicts.js'
import { openFilesIn, type FolderViewsHost } from './folder-views.js'
import { hasLaterWork } from './later-work.js'
import type { VersionEdits } from './version-edits.js'

const TASK = 'whole-folders'
const RETRY_MS = { first: 200, longest: 60_000 }

export interface MixtureRemoverHost extends TidyingHost, Pick<FolderViewsHost, 'files' | 'order'> {
  readonly replica: Replica
  readonly tree: Tree
  readonly tasks: Tasks
  readonly timers: Timers
  readonly edits: VersionEdits
  readonly versions: FolderList
}

export class MixtureRemover implements MergeFollower {
  readonly #host: MixtureRemoverHost
  /** The mixtures that have work of their own. */
  readonly #kept = new Set<number>()
  readonly #alarm: Alarm
  readonly #backoff = new Backoff(RETRY_MS.first, RETRY_MS.longest)
  #running: Promise<void> | undefined
  /** Further merges must not keep postponing the work. */
  #isDueSoon = false
  #isClosed = false

  constructor(host: MixtureRemoverHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
  }

  start(): void {
    this.received()
  }

  received(): void {
    if (this.#isDueSoon) return
    this.#backoff.reset()
    this.#later()
    this.#isDueSoon = this.#alarm.isSet
  }

  async flush(): Promise<boolean> {
    await this.#running
    const { size } = this.#mixtures()
    if (size > 0) await this.#run()
    return this.#mixtures().size < size
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#alarm.close()
    this.#host.edits.close()
    if (!this.#host.replica.localLog.isHeld) await this.#running
  }

  #later(): void {
    const { tasks } = this.#host
    if (this.#running || !tasks.run(TASK, () => this.#mixtures().size)) return
    this.#alarm.after(this.#backoff.next(), () => {
      this.#isDueSoon = false
      void this.#run()
    })
  }

  #run(): Promise<void> {
    return (this.#running ??= this.#host.tasks
      .track(TASK, () => this.#removeAll())
      .catch(() => {})
      .then(() => {
        this.#running = undefined
        this.#later()
      }))
  }

  /** Each with its versions. Without a history, dfs deletes nothing. */
  #mixtures(): Map<Inode, Inode[]> {
    const { replica, versions } = this.#host
    const found = new Map<Inode, Inode[]>()
    if (this.#isClosed || tidyingOf(this.#host) === 'never' || replica.settings.retentionMs === 0) return found
    for (const version of versions.folders) {
      const mixture = asideMixtureOf(replica, version)
      if (mixture && !this.#kept.has(mixture.ino)) found.getOrInsert(mixture, []).push(version)
    }
    return found
  }

  async #removeAll(): Promise<void> {
    const host = this.#host
    const { tree, replica } = host
    const mustStop = (): boolean => this.#isClosed || tidyingOf(host) !== 'now'
    for (const [mixture, versions] of this.#mixtures()) {
      if (mustStop() || !isNamedForGood(replica, mixture) || openFilesIn(host, mixture).length > 0) continue
      const [name, { parent }] = [folderName(tree, mixture), mixture]
      try {
        if (await hasLaterWork(tree, mixture, versions)) this.#kept.add(mixture.ino)
        else if (tree.lookup(tree.get(parent) ?? mixture, name) === mixture.ino)
          await host.edits.remove({ parent, name }, 'superseded-copy')
      } catch (error) {
        if (!isDfsError(error)) throw error
      }
    }
  }
}
