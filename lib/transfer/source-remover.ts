/** Removes the sources of a move, once their copies are durable and have been read back. */
import { lstatSync, rmdirSync, unlinkSync } from 'node:fs'
import type { Path } from '../api.js'
import { codeOf } from '../errors.js'
import { eachPair } from './batch-copy.js'
import type { Comparer } from './comparer.js'
import { hasSameXattrs, linkKey } from './copy.js'
import type { Files, HostFiles } from './host.js'
import { filesBeingWritten } from './open-files.js'
import type { Pair, Skip } from './pairs.js'

const IN_USE: Skip = { reason: 'in-use', text: 'a program has it open for writing' }
const CHANGED: Skip = { reason: 'in-use', text: 'it has changed during the move; add --update to replace its copy' }
/** Labels that the machine gives to its files, and that mean nothing elsewhere. */
const LABEL = /^(security\.(?!capability$)|btrfs\.|system\.(?!posix_acl_))/

export interface RemoverParts {
  host: HostFiles
  drive: Files
  comparer: Comparer
  /** The absolute paths of the sources, without symlinks. */
  roots: readonly Buffer[]
  sync(): Promise<void>
}

export class SourceRemover {
  /** The number of files and symlinks that were removed. */
  removed = 0
  readonly #p: RemoverParts
  readonly #folders: Path[] = []
  /** The names of a file are removed together, so that a resumed move still sees that they belong together. */
  readonly #linked = new Map<string, Pair[]>()
  readonly #inUnits: Pair[] = []
  #written: ReadonlySet<string> | undefined

  constructor(parts: RemoverParts) {
    this.#p = parts
  }

  /** Gives up the files whose copies would be outdated at once. */
  skipUnfit(pairs: readonly Pair[]): void {
    this.#written ??= filesBeingWritten(this.#p.roots)
    for (const pair of pairs) if (this.#written.has(`${pair.stats.dev}:${pair.stats.ino}`)) pair.skip ??= IN_USE
  }

  /** `compared` has the pairs that were just found to be equal. Returns the pairs that it has dealt with. */
  async remove(pairs: readonly Pair[], compared: ReadonlySet<Pair>): Promise<Pair[]> {
    const due = pairs.flatMap((pair) => {
      if (pair.stats.type === 'directory') return (this.#folders.push(pair.source), [])
      if (pair.isInUnit) return (this.#inUnits.push(pair), [])
      const key = linkKey(pair.stats)
      if (key === undefined) return pair
      const names = this.#linked.get(key) ?? []
      if (names.push(pair) < pair.stats.nlink) return (this.#linked.set(key, names), [])
      this.#linked.delete(key)
      return names
    })
    return this.#removeFiles(due, compared)
  }

  /** Removes the units, the files that have further names outside of the sources, and then the empty folders. */
  async finish(): Promise<Pair[]> {
    const last = await this.#removeFiles([this.#inUnits, ...this.#linked.values()].flat(), new Set())
    for (const folder of this.#folders.reverse()) {
      try {
        if (!folder.toString().endsWith('/')) rmdirSync(folder)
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
    for (const pair of unread) if (!equal.has(pair)) pair.skip ??= CHANGED
    this.#written = undefined
    this.skipUnfit(pairs)
    const unlinked = new Set<string | undefined>()
    for (const pair of pairs) if (!pair.skip) this.#unlink(pair, unlinked)
    // A resumed move copies the times of these folders again.
    for (const folder of new Set(pairs.map(({ parent }) => parent)))
      if (folder) await host.utimes(folder.source, folder.stats.atimeMs, folder.stats.mtimeMs).catch(() => {})
    return pairs
  }

  async #whatIsLost({ source, stats, to }: Pair): Promise<Skip | undefined> {
    const { host, drive } = this.#p
    if (![0, stats.uid].includes(process.geteuid!()))
      return { reason: 'attributes', text: 'it was copied, but belongs to another user' }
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
      const now = lstatSync(source)
      const isSame = (['ino', 'size', 'mtimeMs'] as const).every((field) => now[field] === stats[field])
      if (!isSame || (now.ctimeMs !== stats.ctimeMs && !unlinked.has(key))) return void (pair.skip = CHANGED)
      unlinkSync(source)
      if (key !== undefined) unlinked.add(key)
      this.removed++
    } catch (error) {
      pair.skip = { reason: 'error', text: `it was copied, but cannot be removed (${codeOf(error)})` }
    }
  }
}
