/** Removes the sources of a move, once their copies are durable and have been read back. */
import { lstatSync, rmdirSync, unlinkSync } from 'node:fs'
import type { Path, Stats } from '../api.js'
import { codeOf, fail, isDfsError } from '../errors.js'
import { currentMounts, DFS_TYPE } from '../util/in-drive.js'
import { orElse } from '../util/processes.js'
import { BATCHES_AT_ONCE, eachPair } from './batch-copy.js'
import { batchesOf } from './batcher.js'
import type { Comparer } from './comparer.js'
import { hasSameXattrs, linkKey } from './copy.js'
import { lstatFiles } from './file-batches.js'
import type { Files, HostFiles } from './host.js'
import type { NeededFiles } from './needed-files.js'
import { OpenFiles } from './open-files.js'
import { hasSameTime, isSkipped, keepUnitsWhole, skipFor, type Pair, type Skip } from './pairs.js'
import { modeWith, UNKNOWN_GID } from './private-copies.js'
import { forEachAtOnce } from './slots.js'

const NEEDED: Skip = { reason: 'needed', text: 'dfs needs it to open, read or restore a drive' }
const CONTESTED: Skip = { reason: 'differs', text: 'another source has a newer file for the same destination' }
const REPLACED: Skip = { reason: 'differs', text: 'the drive has a different version' }
const IN_USE: Skip = { reason: 'in-use', text: 'a program has it open for writing' }
const CHANGED: Skip = { reason: 'in-use', text: 'it has changed during the move; add --update to replace its copy' }
/** Labels that the machine gives to its files, and that mean nothing elsewhere. */
const LABEL = /^(security\.(?!capability$)|btrfs\.|system\.(?!posix_acl_))/

export interface RemoverParts {
  host: HostFiles
  drive: Files
  comparer: Comparer
  needed: NeededFiles
  sync(): Promise<void>
}

export class SourceRemover {
  /** The number of files and symlinks that were removed. */
  removed = 0
  readonly #p: RemoverParts
  readonly #folders: Pair[] = []
  /** The names of a file are removed together, so that a resumed move still sees that they belong together. */
  readonly #linked = new Map<string, Pair[]>()
  readonly #postponed: Pair[] = []
  #open: OpenFiles | undefined
  /** The paths in other sources whose files may replace the copy of a pair. The updater sets this. */
  rivalsOf: (pair: Pair) => Path[] = () => []

  constructor(parts: RemoverParts) {
    this.#p = parts
  }

  /**
   * Gives up the files that must stay where they are, and those whose copies would be outdated at once. Throws EBUSY if
   * a symlink or a mount has led the walk into a drive, where a source and its copy may be the same file.
   */
  skipUnfit(pairs: readonly Pair[]): void {
    const drives = new Set(currentMounts().flatMap(({ type, device }) => (type === DFS_TYPE ? device : [])))
    const inDrive = pairs.find(({ stats }) => drives.has(stats.dev ?? -1))
    if (inDrive)
      throw fail('EBUSY', `${inDrive.source.toString()} leads into a mounted drive now; the move has stopped`)
    const open = (this.#open ??= new OpenFiles())
    const units = new Set(pairs.map(({ unit }) => unit))
    for (const pair of [...pairs, ...[...units].flatMap((unit) => unit?.main ?? [])]) {
      if (isSkipped(pair)) continue
      if (this.#p.needed.has(pair)) pair.skip = NEEDED
      else if (open.isWritable(pair)) pair.skip = IN_USE
    }
    keepUnitsWhole(pairs)
  }

  /** `compared` has the pairs that were just found to be equal. Returns the pairs that it has dealt with. */
  async remove(pairs: readonly Pair[], compared: ReadonlySet<Pair>): Promise<Pair[]> {
    const contested = new Set<Pair>()
    await eachPair(pairs, async (pair) => (await this.#isContested(pair)) && contested.add(pair))
    const due = pairs.flatMap((pair) => {
      if (pair.stats.type === 'directory') return (this.#folders.push(pair), [])
      if (pair.unit || contested.has(pair)) return (this.#postponed.push(pair), [])
      const key = linkKey(pair.stats)
      if (key === undefined) return pair
      const names = this.#linked.get(key) ?? []
      if (names.push(pair) < pair.stats.nlink) return (this.#linked.set(key, names), [])
      this.#linked.delete(key)
      return names
    })
    return this.#removeFiles(due, compared)
  }

  /** Removes the postponed files, those that have further names outside of the sources, and then the empty folders. */
  async finish(): Promise<Pair[]> {
    await eachPair(this.#postponed, async (pair) => (await this.#isContested(pair)) && (pair.skip = CONTESTED))
    const last = await this.#removeFiles([this.#postponed, ...this.#linked.values()].flat(), new Set())
    for (const { source, stats } of this.#folders.reverse()) {
      try {
        if (!source.toString().endsWith('/') && lstatSync(source).dev === stats.dev) rmdirSync(source)
      } catch {
        // Something was left in it.
      }
    }
    return last
  }

  async #removeFiles(pairs: Pair[], compared: ReadonlySet<Pair>): Promise<Pair[]> {
    const { host, comparer, sync } = this.#p
    await sync()
    await eachPair(pairs, async (pair) => (pair.skip = await this.#whatIsLost(pair)))
    const unread = pairs.filter((pair) => pair.stats.type === 'file' && !pair.skip && !compared.has(pair))
    const equal = await comparer.equal(unread)
    for (const pair of unread) if (!equal.has(pair)) pair.skip ??= hasChanged(pair) ? CHANGED : REPLACED
    await this.#skipReplaced(pairs.filter((pair) => compared.has(pair) && !isSkipped(pair)))
    for (const pair of pairs) if (pair.unit && hasChanged(pair)) pair.skip ??= CHANGED
    this.#open = undefined
    this.skipUnfit(pairs)
    const unlinked = new Set<string | undefined>()
    for (const pair of pairs) if (!isSkipped(pair)) this.#unlink(pair, unlinked)
    // A resumed move copies the times of these folders again.
    for (const folder of new Set(pairs.map(({ parent }) => parent)))
      if (folder) await host.utimes(folder.source, folder.stats.atimeMs, folder.stats.mtimeMs).catch(() => {})
    return pairs
  }

  /** Whether this command, or its next run, could replace the copy with a file from another source. */
  async #isContested(pair: Pair): Promise<boolean> {
    const { host, drive } = this.#p
    for (const rival of pair.stats.type === 'directory' ? [] : this.rivalsOf(pair)) {
      const stats = await host.lstat(rival).catch((error: unknown) => {
        if (!isDfsError(error, 'ENOENT') && !isDfsError(error, 'ENOTDIR')) throw error
      })
      if (!stats || stats.type === 'directory') continue
      const there = await drive.lstat(pair.to)
      if (stats.mtimeMs > there.mtimeMs && !hasSameTime({ stats, there })) return true
    }
    return false
  }

  /** Gives up the files that the drive had already, but that have changed while the rest of their batch was being copied. */
  async #skipReplaced(pairs: readonly Pair[]): Promise<void> {
    const batches = batchesOf(pairs, ({ to }) => [to, to])
    await forEachAtOnce(batches, BATCHES_AT_ONCE, async ({ to, members }) => {
      const names = members.map(({ toName }) => toName)
      try {
        const found = await lstatFiles(this.#p.drive, to, names)
        for (const [i, { item }] of members.entries()) if (isReplaced(item, found[i])) item.skip = REPLACED
      } catch (error) {
        for (const { item } of members) skipFor(item, error)
      }
    })
  }

  async #whatIsLost({ source, stats, to }: Pair): Promise<Skip | undefined> {
    const { host, drive } = this.#p
    if (![0, stats.uid].includes(process.geteuid!()))
      return { reason: 'attributes', text: 'it was copied, but belongs to another user' }
    const losesGroup = stats.type === 'file' && process.geteuid!() !== 0 && stats.gid !== process.getegid!()
    if (losesGroup && modeWith(stats, { gid: UNKNOWN_GID }) !== stats.mode)
      return { reason: 'attributes', text: 'it was copied, but its group cannot read the copy' }
    if (stats.type === 'symlink')
      return (await host.readlink(source)).equals(await drive.readlink(to)) ? undefined : CHANGED
    if (await hasSameXattrs(host, source, drive, to, (name) => !LABEL.test(name))) return undefined
    return { reason: 'attributes', text: 'its copy lacks some of its extended attributes' }
  }

  /** `unlinked` has the files that have lost a name already, which has changed their ctime. */
  #unlink(pair: Pair, unlinked: Set<string | undefined>): void {
    const { source, stats } = pair
    const key = linkKey(stats)
    try {
      if (hasChanged(pair, { ignoresCtime: unlinked.has(key) })) return void (pair.skip = CHANGED)
      unlinkSync(source)
      if (key !== undefined) unlinked.add(key)
      this.removed++
    } catch (error) {
      pair.skip = { reason: 'error', text: `it was copied, but cannot be removed (${codeOf(error)})` }
    }
  }
}

function isReplaced({ stats, there }: Pair, now: Stats | undefined): boolean {
  const hasKnownTime = [there!, stats].some((known) => hasSameTime({ stats: known, there: now }))
  return now?.ino !== there!.ino || now.size !== stats.size || !hasKnownTime
}

function hasChanged({ source, stats }: Pair, { ignoresCtime = false } = {}): boolean {
  const now = orElse(undefined, () => lstatSync(source))
  if (!now || (now.ctimeMs !== stats.ctimeMs && !ignoresCtime)) return true
  return (['dev', 'ino', 'size', 'mtimeMs'] as const).some((field) => now[field] !== stats[field])
}
