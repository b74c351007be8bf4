/**
 * Copies one batch of an update. Everything is built in temporary folders, made durable, and then renamed into place, so
 * that even a crash leaves no partial file under a real name.
 *
 * In a drive, folders are created under their real names instead. If two devices create the same folder while they are
 * apart, the merge yields one folder, but if they rename folders to the same name, it keeps both.
 */
import type { Path } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import { ACL_ACCESS, ACL_DEFAULT, EMPTY_ACL } from '../tree/acl.js'
import { TEMPORARY } from '../tree/system-folder.js'
import { batchesOf } from './batcher.js'
import { nameOf, type Copier } from './copy.js'
import { placeFiles } from './file-batches.js'
import { HostFiles, join, type Files } from './host.js'
import { skipOpenCopies } from './open-files.js'
import { isMainOfUnit, isSkipped, keepUnitsWhole, skipFor, type Pair, type Unit } from './pairs.js'
import { hasDefaultAcl } from './private-copies.js'
import { forEachAtOnce } from './slots.js'
import { beginReplacing } from './units.js'

const AT_ONCE = 16
export const BATCHES_AT_ONCE = 4
const OWNER_BITS = 0o700
const READ_BITS = 0o555

export interface Destination {
  to: Files
  copier: Copier
  /** Makes everything durable that has been written so far. */
  sync?: (() => Promise<void>) | undefined
}

export class BatchCopy {
  readonly #destination: Destination
  readonly #unit: Unit | undefined
  /** The temporary paths of the pairs. */
  readonly #built = new Map<Pair, Path>()
  /** The temporary folder in each folder that exists already. */
  readonly #temporaries = new Map<Pair | undefined, Path>()

  /** `unit` is given if the batch replaces another version of it. */
  constructor(destination: Destination, unit?: Unit) {
    this.#unit = unit
    this.#destination = destination
  }

  /**
   * Copies the pairs, in which each folder precedes its contents, and marks those that fail as skipped. `links` has the
   * pairs that become hard links to the copy of another.
   */
  async run(all: readonly Pair[], links: ReadonlyMap<Pair, Pair>): Promise<void> {
    const { to, sync } = this.#destination
    const created = to instanceof HostFiles ? new Set<Pair>() : await this.#createFolders(all)
    const pairs = all.filter((pair) => !created.has(pair))
    const folders = pairs.filter(({ stats }) => stats.type === 'directory')
    // A local folder must stay writable until it has been renamed.
    const readOnly = folders.filter((folder) => this.#isReadOnly(folder))
    try {
      await this.#build(pairs, links)
      await this.#setAttributes(folders.filter((folder) => !this.#isReadOnly(folder)))
      await sync?.()
      const tops = pairs.filter(({ parent }) => !parent || !this.#built.has(parent))
      if (to instanceof HostFiles) skipOpenCopies(tops)
      if (this.#unit) await beginReplacing(this.#unit, pairs)
      await this.#place(tops.filter((pair) => !isMainOfUnit(pair)))
      const mains = tops.filter(isMainOfUnit)
      // Without its main file, the next run recognizes a new copy as unfinished.
      keepUnitsWhole(mains.filter(({ there }) => !there))
      await this.#place(mains)
      this.#built.clear()
    } finally {
      for (const path of this.#temporaries.values()) await to.rm(path, { recursive: true, force: true }).catch(() => {})
    }
    await this.#setAttributes(readOnly)
    await this.#restoreAll(this.#temporaries.keys())
  }

  /**
   * Creates folders in their places, and returns them. Each gets its attributes before its contents, because a resumed
   * move corrects only the attributes of empty folders.
   */
  async #createFolders(pairs: readonly Pair[]): Promise<Set<Pair>> {
    const { to, copier } = this.#destination
    const created = new Set<Pair>()
    const left = new Set(pairs.filter(({ stats }) => stats.type === 'directory'))
    for (;;) {
      const level = [...left].filter(({ parent, isIndivisible }) => !isIndivisible && !(parent && left.has(parent)))
      if (level.length === 0) return created
      for (const pair of level) left.delete(pair)
      await eachPair(level, async (pair) => {
        // After a crash, the next run would take a closed folder for the user's, and keep it private.
        const mode = OWNER_BITS | (copier.modeOf(pair.stats) & READ_BITS)
        await to.mkdir(pair.to, { mode })
        created.add(pair)
        await this.#dropInheritedAcls(pair.to, mode)
        await copier.copyAttributes(pair.source, pair.stats, pair.to)
      })
      await this.#restoreAll(level.filter((pair) => created.has(pair)).map(({ parent }) => parent))
    }
  }

  /** The copies must have the ACLs of their sources, and inherit none. */
  async #dropInheritedAcls(folder: Path, mode = OWNER_BITS): Promise<void> {
    const { to } = this.#destination
    if (!(await hasDefaultAcl(to, folder))) return
    await to.setXattr(folder, ACL_DEFAULT, EMPTY_ACL)
    if (to instanceof HostFiles) return
    // This also clears the mode.
    await to.setXattr(folder, ACL_ACCESS, EMPTY_ACL)
    await to.chmod(folder, mode)
  }

  async #build(pairs: readonly Pair[], links: ReadonlyMap<Pair, Pair>): Promise<void> {
    const { to, copier } = this.#destination
    const byFolder = new Map<Path, Pair[]>()
    const prepare = async (pair: Pair): Promise<void> => {
      const folder = (pair.parent && this.#built.get(pair.parent)) ?? (await this.#temporaryFor(pair))
      this.#built.set(pair, join(folder, nameOf(pair.to)))
      if (!byFolder.has(folder)) byFolder.set(folder, [])
      if (pair.stats.type === 'directory') await to.mkdir(this.#built.get(pair)!, { mode: OWNER_BITS })
      else if (!links.has(pair)) byFolder.get(folder)!.push(pair)
    }
    for (const pair of pairs) if (!isSkipped(pair)) await prepare(pair).catch((error) => skipFor(pair, error))
    await forEachAtOnce(byFolder, AT_ONCE, ([folder, files]) => copier.copyEach(files, folder, skipFor))
    await eachPair([...links.keys()], async (pair) => {
      const first = links.get(pair)!
      if (isSkipped(first)) throw fail('EIO', `it is a hard link to ${first.source.toString()}, which was skipped`)
      await to.link(this.#built.get(first) ?? first.to, this.#built.get(pair)!)
    })
  }

  async #temporaryFor({ parent, to: path }: Pair): Promise<Path> {
    const { to } = this.#destination
    if (!this.#temporaries.has(parent)) {
      if (parent && this.#isReadOnly(parent)) await to.chmod(parent.to, OWNER_BITS | (parent.stats.mode & 0o77))
      // A unit can have more folders than a connection can have temporary names, so it uses only one of these.
      const [first] = this.#unit ? this.#temporaries.values() : []
      const inner = Buffer.from(`${TEMPORARY}${this.#temporaries.size}`)
      const temporary = first ? join(first, inner) : await to.temporary(path)
      await to.mkdir(temporary, { mode: OWNER_BITS })
      this.#temporaries.set(parent, temporary)
      await this.#dropInheritedAcls(temporary)
    }
    return this.#temporaries.get(parent)!
  }

  #isReadOnly({ stats }: Pair): boolean {
    return this.#destination.to instanceof HostFiles && (stats.mode & OWNER_BITS) !== OWNER_BITS
  }

  async #place(pairs: readonly Pair[]): Promise<void> {
    const due = pairs.filter((pair) => !isSkipped(pair))
    const batches = batchesOf(due, (pair) => [this.#built.get(pair)!, pair.to])
    await forEachAtOnce(batches, BATCHES_AT_ONCE, async ({ from, to, members }) => {
      const files = members.map(({ item, fromName }) => ({ name: fromName, over: item.there }))
      const errors = await placeFiles(this.#destination.to, from, to, files).catch((error: unknown) =>
        files.map(() => error),
      )
      for (const [i, error] of errors.entries()) if (error) skipFor(members[i].item, error)
    })
  }

  #setAttributes(folders: readonly Pair[]): Promise<void> {
    const { copier } = this.#destination
    return eachPair(folders, (pair) => copier.copyAttributes(pair.source, pair.stats, this.#built.get(pair) ?? pair.to))
  }

  #restoreAll(folders: Iterable<Pair | undefined>): Promise<void> {
    return forEachAtOnce(new Set(folders), AT_ONCE, async (folder) => folder && this.#restore(folder))
  }

  /** Undoes what adding files has done to the attributes of a folder. Another user's folder refuses that. */
  async #restore(folder: Pair): Promise<void> {
    const { to, copier } = this.#destination
    const { source, stats } = folder
    try {
      if (this.#isReadOnly(folder)) await copier.copyAttributes(source, stats, folder.to)
      else await to.utimes(folder.to, stats.atimeMs, stats.mtimeMs)
    } catch (error) {
      if (!isDfsError(error, 'EPERM')) throw error
    }
  }
}

/** Works on the pairs that have not been given up, and gives up those for which that fails. */
export function eachPair(pairs: readonly Pair[], work: (pair: Pair) => Promise<unknown>): Promise<void> {
  const left = pairs.filter((pair) => !isSkipped(pair))
  return forEachAtOnce(left, AT_ONCE, (pair) => work(pair).catch((error: unknown) => skipFor(pair, error)))
}
