/**
 * The instant from which a version is saved. Minor files of other devices are merged without a save, so it takes their
 * effects out again.
 */
import { Instant, type InstantHost, type Named } from '../history/snapshots/instant.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import type { Tree, TreeSealer } from '../tree/tree.js'
import { MinorFiles } from '../tree/minor-files.js'

export class OwnInstant extends Instant {
  readonly #tree: Tree
  readonly #minor: MinorFiles

  /** `isOwnRecent` tells whether this device wrote a file that the present merge has displaced. */
  constructor(
    host: InstantHost,
    sealer: TreeSealer,
    private readonly isOwnRecent: (copy: Inode) => boolean,
  ) {
    super(host, sealer)
    this.#tree = host.tree
    this.#minor = new MinorFiles(host.tree)
  }

  /** Leaves out locks, which nobody would release, and gives this device's record of the working files its name back. */
  override entries(dir: number): Generator<Named> {
    return this.#minor.mayBeIn(dir) ? this.#ownEntries(dir) : super.entries(dir)
  }

  *#ownEntries(dir: number): Generator<Named> {
    const states = new Map<string, Named>()
    const displaced: Named[] = []
    for (const entry of super.entries(dir)) {
      const role = this.#minor.roleAt(dir, entry.name)
      if (role === undefined || this.inode(entry.ino).isDir) yield entry
      else if (role === 'lock' || (role === 'cache' && isConflictName(entry.name))) continue
      else if (role === 'cache') yield entry
      else if (isConflictName(entry.name)) displaced.push(entry)
      else states.set(entry.name.toString('latin1'), entry)
    }
    const own = displaced.flatMap(({ name, ino }) => {
      const copy = this.#tree.get(ino)
      return copy && this.isOwnRecent(copy) ? { name: plainName(name), ino, version: copy.version } : []
    })
    for (const latest of own.sort((a, b) => a.version - b.version)) states.set(latest.name.toString('latin1'), latest)
    yield* states.values()
  }
}
