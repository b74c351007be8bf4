/** Notices the objects that git removes while a saved version has an index or reftables that may need them. */
import type { Timers } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { Alarm } from '../util/alarm.js'
import { GitFolders } from './directories.js'
import { formerPlace, isObject } from './pruned-objects.js'

/** Objects that came back in the middle of `rm -r` would make it fail, so this waits until nothing more is deleted. */
const QUIET_MS = 1000
const MAX_WAIT_MS = 60_000

export interface LocalPrunesHost {
  readonly tree: Tree
  readonly timers: Timers
  readonly versions: { readonly isEmpty: boolean }
  readonly tasks: Tasks
  /** Whether a saved version refers to objects of this repository, which git cannot know. */
  readonly hasOtherVersion: (repository: Inode) => boolean
}

export class LocalPrunes {
  /** The deleted inodes that have not been examined. Nothing may look up names while an op is being applied. */
  readonly #deleted: number[] = []
  readonly #objects = new Set<number>()
  readonly #examining: Alarm
  readonly #quiet: Alarm
  #sinceMs = 0

  /** `onRemoved` gets the inode numbers of the objects. */
  constructor(
    private readonly host: LocalPrunesHost,
    private readonly onRemoved: (objects: ReadonlySet<number>) => void,
  ) {
    this.#examining = new Alarm(host.timers)
    this.#quiet = new Alarm(host.timers)
    host.tree.rows.buried.on((ino) => {
      if (!host.versions.isEmpty && this.#deleted.push(ino) === 1) this.#examining.after(0, () => this.#examine())
    })
  }

  get isWaiting(): boolean {
    return this.#objects.size + this.#deleted.length > 0
  }

  flush(): void {
    this.#examine()
    this.#quiet.cancel()
    if (this.#objects.size > 0) this.onRemoved(this.#objects)
    this.#objects.clear()
  }

  close(): void {
    this.#examining.close()
    this.#quiet.close()
  }

  #examine(): void {
    const { tree, timers, tasks } = this.host
    const [folders, isNeeded, deleted] = [new GitFolders(tree), new Map<Inode, boolean>(), this.#deleted.splice(0)]
    tasks.run('git', () => {
      for (const ino of deleted) {
        const place = formerPlace(tree, folders, ino)
        if (place && isObject(place.path) && isNeeded.getOrInsertComputed(place.gitDir, this.host.hasOtherVersion))
          this.#objects.add(ino)
      }
    })
    if (this.#objects.size === 0) return
    if (!this.#quiet.isSet) this.#sinceMs = timers.nowMs()
    if (timers.nowMs() - this.#sinceMs < MAX_WAIT_MS) this.#quiet.after(QUIET_MS, () => this.flush())
  }
}
