/**
 * Protects the objects that git has reused here from a concurrent `git gc` on another device.
 *
 * When git is about to write an object that exists already, it only renews the time of the object's file or pack, so
 * that `git gc` spares it. A removal wins against a new time, but not against a write. So an empty write follows.
 */
import type { Clock, Timers } from '../clock.js'
import type { Tasks } from '../faults/tasks.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { Alarm } from '../util/alarm.js'
import type { Posix } from '../vfs/posix.js'
import { GitFolders, inodeBelow, nameOf } from './directories.js'

const WRITE_BITS = 0o222
/** The files without which git cannot use a pack, or would misjudge it. */
const PACK_COMPANIONS = ['.idx', '.mtimes', '.promisor']

export interface UsedObjectsHost {
  readonly tree: Tree
  readonly posix: Posix
  readonly clock: Clock
  readonly timers: Timers
  readonly tasks: Tasks
  readonly replica: Pick<Replica, 'engine' | 'journal' | 'settings'>
}

export class UsedObjects {
  readonly #host: UsedObjectsHost
  readonly #renewed = new Set<number>()
  readonly #alarm: Alarm

  constructor(host: UsedObjectsHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
    const { engine, settings } = host.replica
    host.posix.timeSet.on((file) => {
      if (file.mode & WRITE_BITS || !engine.isShared || !engine.rules.mergesContent || !settings.knowsGit) return
      // Programs that copy a repository set older times.
      if (Math.abs(host.clock.now().sec - file.mtime) > 1) return
      this.#renewed.add(file.ino)
      if (!this.#alarm.isSet) this.#alarm.after(0, () => this.#protect())
    })
  }

  close(): void {
    this.#alarm.close()
    this.#protect()
  }

  #protect(): void {
    const { tree, posix, clock, tasks, replica } = this.#host
    const renewed = [...this.#renewed]
    this.#renewed.clear()
    if (renewed.length === 0 || replica.journal.stopped) return
    tasks.run('git', () => {
      const folders = new GitFolders(tree)
      const files = renewed.flatMap((ino) => this.#filesOfObject(folders, tree.get(ino)))
      for (const { ino, version, size, mtime: sec, mtimeNs: nsec } of files) {
        const times = { mtime: { sec, nsec }, ctime: clock.now() }
        const empty = { ino, base: version, cut: Infinity, size, chunks: [], pieces: [] }
        // It fails only if the file is gone.
        void Promise.resolve(posix.content({ type: 'content', ...empty, ...times })).catch(() => {})
      }
    })
  }

  #filesOfObject(folders: GitFolders, file: Inode | undefined): Inode[] {
    const { tree, posix } = this.#host
    if (!file?.nlink || !folders.of(file.parent)?.path.startsWith('objects/')) return []
    if (posix.systemFolder.contains(file)) return []
    const stem = /^(.*)\.pack$/.exec(nameOf(tree, file))?.[1]
    const companions = stem ? PACK_COMPANIONS.map((end) => inodeBelow(tree, tree.get(file.parent)!, stem + end)) : []
    return [file, ...companions].filter((one): one is Inode => one?.isFile === true && !one.pending)
  }
}
