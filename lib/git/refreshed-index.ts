/**
 * `git status` rewrites the index to refresh the file times in it. If that version has displaced one with real changes,
 * the next commit would undo them, so the other one gets its name back (docs/internals/merging.md, "Git").
 */
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import type { Replica } from '../replica/replica.js'
import { isConflictName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { digestOfIndex, idBytesIn } from './formats.js'
import { GitFiles, type GitFilesHost } from './git-files.js'
import { LOCK_SEC, MAX_CONFIG_BYTES, MAX_INDEX_BYTES } from './limits.js'
import { readWhole } from './read-whole.js'

export const INDEX = 'index'
const INDEX_NAME = Buffer.from(INDEX)
/** So many of the latest versions must be unchanged. One that was changed and changed back is the user's choice. */
const CHECKED_VERSIONS = 4

/** Which index has replaced which, as far as those renames are not final. */
export class IndexLineage {
  readonly #former = new Map<number, number>()
  readonly #replaced = new Set<number>()
  #entries = 0
  #revision = -1

  constructor(private readonly replica: Pick<Replica, 'engine' | 'journal'>) {}

  /** Reads the renames that have been made since the last call. */
  update(): void {
    const { engine, journal } = this.replica
    journal.end()
    if (engine.revision !== this.#revision) [this.#revision, this.#entries] = [engine.revision, 0]
    for (let entry; (entry = engine.unsettled(this.#entries)); this.#entries++) {
      for (const { op } of entry.ops) {
        // The renames of `preferChangedIndex` make no new version.
        if (op.type !== 'rename' || op.over === 0 || !op.newName.equals(INDEX_NAME) || isConflictName(op.name)) continue
        this.#former.set(op.ino, op.over)
        this.#replaced.add(op.over)
      }
    }
  }

  /** Whether its own device has gone on from this version. */
  isReplaced({ ino }: Inode): boolean {
    return this.#replaced.has(ino)
  }

  /** The versions from `index` back to the last one that `other` comes from too. Undefined if there is none. */
  sinceCommon(index: Inode, other: Inode): number[] | undefined {
    const [own, others] = [[...this.#ancestry(index.ino)], this.#ancestry(other.ino)]
    const common = own.findIndex((ino) => others.has(ino))
    return common < 0 ? undefined : own.slice(0, common + 1)
  }

  #ancestry(ino: number): Set<number> {
    const all = new Set([ino])
    for (const one of all) all.add(this.#former.get(one) ?? one)
    return all
  }
}

/** `copy` is a conflict copy of the index. Throws EIO if content is missing, and EBUSY if git is running. */
export async function preferChangedIndex(
  host: GitFilesHost,
  gitDir: Inode,
  copy: Inode,
  lineage: IndexLineage,
): Promise<void> {
  const { tree, reader, clock } = host
  const files = new GitFiles(host, gitDir)
  const path = files.own + INDEX
  lineage.update()
  const index = files.at(path)
  const versions = index && !lineage.isReplaced(copy) && lineage.sinceCommon(index, copy)
  if (!versions) return
  const idBytes = idBytesIn(await files.read(files.at('config'), MAX_CONFIG_BYTES))
  const digestOf = async (ino: number): Promise<string | undefined> =>
    digestOfIndex(await readWhole(reader, tree.get(ino), MAX_INDEX_BYTES), idBytes, slicer())
  const common = await digestOf(versions.pop()!)
  if (common === undefined) return
  for (const ino of versions.slice(0, CHECKED_VERSIONS)) if ((await digestOf(ino)) !== common) return
  const changed = await digestOf(copy.ino)
  if (changed === undefined || changed === common) return
  const lock = files.at(`${path}.lock`)
  if (files.at(path)?.ino !== index.ino || (lock && Math.abs(clock.now().sec - lock.mtime) < LOCK_SEC))
    throw fail('EBUSY', 'git is running')
  await files.rename(copy, files.pathOf(copy, isConflictName), path, { replaces: true })
}
