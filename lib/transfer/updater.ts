/**
 * Brings a copy of a tree up to date, in batches (docs/reference/moving.md). It keeps no state: the difference between the
 * two trees is what remains to be done.
 */
import type { DriveApi, Path } from '../api.js'
import { fail, ifThere, isDfsError } from '../errors.js'
import { knob } from '../knobs.js'
import { BatchCopy, eachPair, type Destination } from './batch-copy.js'
import type { Comparer } from './comparer.js'
import { Copier, destinations, linkKey, type CopyOptions, type CopyReport } from './copy.js'
import { digestFiles } from './digest.js'
import { protectCopies, protectJournals } from './found-copies.js'
import { HostFiles } from './host.js'
import { groupByDatabase, reviewNamed } from './named-sources.js'
import { skipOpenCopies } from './open-files.js'
import {
  hasFailed,
  hasSameTime,
  isMainOfUnit,
  isSkipped,
  pairsFrom,
  type Pair,
  type Skip,
  type Unit,
  type Walk,
} from './pairs.js'
import { rivalsAmong } from './rivals.js'
import type { SourceRemover } from './source-remover.js'
import { isPlainCopy, isUnedited, STALE } from './stale-copy.js'
import { reviewUnits, type UnitRules } from './units.js'
import { dirname } from 'node:path'

/** Each may need a temporary folder, and a connection can have 1,024 of these. */
const BATCH_PAIRS = knob('updater.BATCH_PAIRS', 1000)
const BATCH_BYTES = knob('updater.BATCH_BYTES', 256 << 20)
/** A batch may fill this share of the free space. */
const FREE_SHARE = 1 / 4
/** What a folder, or the end of a file, may take on a disk. */
const BLOCK_BYTES = 4096
const OWN_ASIDE: Skip = {
  reason: 'differs',
  text: 'the destination may have local changes; delete it to get this version',
}
const DAMAGED: Skip = {
  reason: 'error',
  text: 'the drive has another version, which is damaged; delete it there to copy this one',
}
const VERSIONS = new Set<Skip['reason']>(['newer', 'differs'])

/** What a copy does at its destination. */
export type Effect = 'add' | 'replace' | 'may-replace'

export interface UpdateOptions extends Walk, Pick<Destination, 'sync'>, Pick<UnitRules, 'onSetAside'> {
  copy: Omit<CopyOptions, 'onSkip'>
  /** Whether an older destination is replaced. */
  replaces: boolean
  /** Changes nothing, and reports each path that would be copied. */
  dryRun?: ((source: Path, effect: Effect) => Promise<void>) | undefined
  /** Present if the destination is a drive. */
  comparer?: Comparer
  /** Present for a move. */
  remover?: SourceRemover | undefined
  /** The destination of a move. Other devices may have changed the files that it has. */
  movesInto?: DriveApi | undefined
  freeBytes?: (() => number) | undefined
  onSkip(source: Path, skip: Skip): void
}

export interface UpdateReport extends CopyReport {
  /** Files and symlinks that the destination had already. */
  unchanged: number
}

interface Comparison {
  /** The pairs that need no copy. */
  equal: Set<Pair>
  /** Those of them whose contents were read to find that out. */
  compared: Set<Pair>
  /** The pairs that may be equal, but that a dry run has not read. */
  unread: Set<Pair>
  /** The pairs whose destination is a damaged copy of the same version. */
  renewed: Set<Pair>
}

type Top = Omit<Pair, 'there'>

export class Updater {
  readonly report: UpdateReport = { files: 0, directories: 0, symlinks: 0, bytes: 0, skipped: 0, unchanged: 0 }
  readonly #options: UpdateOptions
  /** Its report is the progress: it also counts the files that need no copy. */
  readonly copier: Copier
  /** The first name of each source that has several. */
  readonly #linked = new Map<string, Pair>()

  constructor(options: UpdateOptions) {
    this.#options = options
    this.copier = new Copier(options.from, options.to, { ...options.copy, onSkip: () => {} })
  }

  /** A source whose name ends with a slash stands for the contents of that folder. Otherwise as `Copier.copy`. */
  async run(sources: readonly { path: Path; name: Path }[], target: Path): Promise<UpdateReport> {
    const { remover, freeBytes, dryRun } = this.#options
    const limit = (): number => Math.min(BATCH_BYTES.value, (freeBytes?.() ?? Infinity) * FREE_SHARE)
    const tops = await this.#tops(sources, target)
    if (remover && this.#options.replaces) remover.rivalsOf = rivalsAmong(tops)
    for (const group of groupByDatabase(tops)) {
      const batch: Pair[] = []
      let roomBytes = limit()
      const replacing = new Map<Unit, Pair[]>()
      for await (const pair of this.#walk(group)) {
        if (pair.unit?.makeWay) {
          if (!replacing.get(pair.unit)?.push(pair)) replacing.set(pair.unit, [pair])
          continue
        }
        const bytes = (pair.stats.type === 'file' ? pair.stats.size : 0) + BLOCK_BYTES
        if (batch.length >= BATCH_PAIRS.value || bytes > roomBytes) {
          await this.#batch(batch.splice(0))
          roomBytes = limit()
        }
        batch.push(pair)
        roomBytes -= bytes
      }
      await this.#batch(batch)
      for (const [unit, pairs] of replacing) await this.#batch(pairs, unit)
    }
    if (remover && !dryRun) this.#tellSkipped(await remover.finish())
    return this.report
  }

  async *#walk(group: readonly Top[]): AsyncGenerator<Pair> {
    const { to, remover } = this.#options
    const pairs: Pair[] = []
    for (const top of group)
      pairs.push({ ...top, there: await ifThere(top.isContents ? to.stat(top.to) : to.lstat(top.to)) })
    await reviewNamed(this.#unitRules(), pairs, remover !== undefined)
    for (const pair of pairs.sort((a, b) => Number(isMainOfUnit(a)) - Number(isMainOfUnit(b))))
      yield* pairsFrom({ ...this.#options, review: this.#review }, pair)
  }

  readonly #review: Walk['review'] = async (folder, children, copies) => {
    const { to, dryRun } = this.#options
    // The files of a private folder must stay private.
    if (folder.there && copies.size === 0 && (children.size > 0 || folder.parent) && !dryRun) {
      await this.#keepPrivate(folder)
      await this.#refreshAttributes(folder)
      folder.there = await (folder.isContents ? to.stat(folder.to) : to.lstat(folder.to))
    }
    await reviewUnits(this.#unitRules(), folder, children, copies)
  }

  #unitRules(): UnitRules {
    const { from, to, replaces, remover, dryRun, onSetAside } = this.#options
    const findEqual = async (pairs: readonly Pair[]): Promise<Set<Pair>> => (await this.#findEqual(pairs)).equal
    return { from, to, replaces: replaces && !remover, isDryRun: Boolean(dryRun), findEqual, onSetAside }
  }

  async #tops(sources: readonly { path: Path; name: Path }[], target: Path): Promise<Top[]> {
    const { from, to, copy, remover } = this.#options
    if (sources.length > 1 && (await ifThere(to.stat(target)))?.type !== 'directory')
      throw fail('ENOTDIR', `${target.toString()} is not a folder; with several sources, the target must be a folder`)
    const parent = Buffer.from(dirname(Buffer.from(target).toString('latin1')), 'latin1')
    if (!(await ifThere(to.stat(parent))))
      throw fail('ENOENT', `${parent.toString()}: no such folder; create it, or mount its disk`)
    const tops = []
    for (const { path, name } of sources) {
      const isContents = /(^|\/)\.{0,2}$/.test(name.toString())
      const stats = await (isContents || !(copy.isRecursive || remover) ? from.stat(path) : from.lstat(path))
      if (stats.type === 'directory' && !copy.isRecursive)
        throw fail('EISDIR', `${name.toString()} is a folder; use -r to copy it`)
      // If the folder became the target, a second run would copy it into that target.
      if (stats.type === 'directory' && !isContents && !(await ifThere(to.stat(target))))
        throw fail(
          'ENOENT',
          `${target.toString()}: no such folder; create it first, or write ${name.toString()}/ to give the copy that name`,
        )
      const place = isContents ? target : (await destinations(from, to, [{ path, name }], target))[0].to
      tops.push({ source: path, stats, to: place, isContents })
    }
    return tops
  }

  /** With `unit`, the pairs are all of its members, and replace the destination's version together. */
  async #batch(pairs: readonly Pair[], unit?: Unit): Promise<void> {
    const { to, sync, copy, remover, movesInto, dryRun } = this.#options
    if (copy.signal.aborted) throw fail('EINTR', 'interrupted')
    if (movesInto) await protectJournals(movesInto, pairs)
    remover?.skipUnfit(pairs)
    const { equal, compared, unread, renewed } = await this.#findEqual(pairs.filter(({ there }) => there))
    await this.#skipKept(pairs.filter((pair) => pair.there && !equal.has(pair) && !renewed.has(pair)))
    if (to instanceof HostFiles) skipOpenCopies(pairs.filter((pair) => !equal.has(pair)))
    const due = pairs.filter((pair) => !equal.has(pair) && !isSkipped(pair))
    const links = this.#findLinks([...equal], due)
    if (dryRun)
      for (const pair of due)
        await dryRun(pair.source, unread.has(pair) ? 'may-replace' : pair.there ? 'replace' : 'add')
    else {
      const destination = { to, sync, copier: this.copier }
      const { replaces } = this.#options
      if (replaces) await eachPair([...equal, ...due], (pair) => this.#keepPrivate(pair))
      await eachPair([...equal], async (pair) => {
        const isRefreshed = replaces && (await this.#refreshAttributes(pair))
        if (remover && !isRefreshed) await this.copier.closeLike(pair.source, pair.stats, pair.to, pair.there!)
      })
      if (due.length > 0 || unit) await new BatchCopy(destination, unit).run(due, links)
      if (movesInto) await protectCopies(movesInto, destination, [...equal])
    }
    for (const pair of pairs) this.#count(pair, equal.has(pair), links.has(pair))
    for (const failed of pairs.filter(hasFailed))
      for (let folder = failed.parent; folder; folder = folder.parent) folder.failedBelow ??= failed
    this.#tellSkipped(pairs)
    if (remover && !dryRun)
      this.#tellSkipped(
        await remover.remove(
          pairs.filter((pair) => !isSkipped(pair)),
          compared,
        ),
      )
  }

  async #findEqual(pairs: readonly Pair[]): Promise<Comparison> {
    const { from, to, comparer, remover, replaces, dryRun } = this.#options
    const equal = new Set<Pair>()
    const files: Pair[] = []
    await eachPair(pairs, async (pair) => {
      const { type, size } = pair.stats
      if (type !== pair.there!.type) return
      if (type === 'file') return size === pair.there!.size && files.push(pair)
      if (type === 'directory' || (await from.readlink(pair.source)).equals(await to.readlink(pair.to))) equal.add(pair)
    })
    const differing = (await comparer?.fill(files)) ?? new Set<Pair>()
    // Damage that the source could not repair.
    const damaged = (replaces && (await comparer?.damaged(files))) || new Set<Pair>()
    const alike = files.filter((pair) => !pair.skip && !differing.has(pair) && !damaged.has(pair))
    const isTrusted = (pair: Pair): boolean => (remover && !dryRun ? false : hasSameTime(pair) || !replaces)
    const doubtful = alike.filter((pair) => !isTrusted(pair))
    // A dry run downloads nothing.
    const readable = dryRun ? [...((await comparer?.local(doubtful)) ?? [])] : doubtful
    const compared = (await comparer?.equal(readable)) ?? new Set<Pair>()
    for (const pair of alike) if (isTrusted(pair) || compared.has(pair)) equal.add(pair)
    const unread = new Set(doubtful).difference(new Set(readable))
    const renewed = new Set([...damaged].filter((pair) => hasSameTime(pair) && !differing.has(pair)))
    return { equal, compared, unread, renewed }
  }

  /** Skips the pairs whose destinations have to stay. */
  async #skipKept(pairs: readonly Pair[]): Promise<void> {
    const { comparer, replaces } = this.#options
    for (const pair of pairs) pair.skip ??= await this.#whyKept(pair)
    const kept = pairs.filter(({ skip, there }) => there!.type === 'file' && skip && VERSIONS.has(skip.reason))
    if (replaces) for (const pair of (await comparer?.damaged(kept)) ?? []) pair.skip = DAMAGED
  }

  async #whyKept(pair: Pair): Promise<Skip | undefined> {
    const isSameTime = hasSameTime(pair)
    // With equal times, nothing tells which version is the later one. A local copy may have been cut short by a crash.
    if (!this.#options.replaces || (isSameTime && this.#options.comparer))
      return { reason: 'differs', text: 'the drive has a different version' }
    const isNewer = !isSameTime && pair.there!.mtimeMs > pair.stats.mtimeMs
    const isAside = this.#options.to instanceof HostFiles && pair.to.toString().endsWith('.stale')
    if (!isNewer) return isAside && !isPlainCopy(pair.to) ? OWN_ASIDE : undefined
    return (await this.#isStale(pair)) ? STALE : { reason: 'newer', text: 'the destination is newer' }
  }

  /** Whether a newer plain copy has contents that the drive has given up. */
  async #isStale(pair: Pair): Promise<boolean> {
    const { from, to, copy } = this.#options
    const { stats, there } = pair
    if (!(to instanceof HostFiles) || !isUnedited(pair.to, stats)) return false
    if (stats.type !== 'file' || there!.type !== 'file' || stats.size !== there!.size) return true
    const [original] = await digestFiles(from, [pair.source], copy.signal)
    return original === null || original !== (await digestFiles(to, [pair.to], copy.signal))[0]
  }

  #findLinks(equal: readonly Pair[], due: readonly Pair[]): Map<Pair, Pair> {
    const links = new Map<Pair, Pair>()
    for (const [i, pair] of [...equal, ...due].entries()) {
      const key = linkKey(pair.stats)
      if (key === undefined) continue
      const first = this.#linked.get(key)
      if (!first || isSkipped(first) || first.stats.mtimeMs !== pair.stats.mtimeMs) this.#linked.set(key, pair)
      else if (i >= equal.length) links.set(pair, first)
    }
    return links
  }

  async #keepPrivate(pair: Pair): Promise<void> {
    pair.stats = await this.copier.over(pair.source, pair.stats, pair.to, pair.there)
  }

  /** Returns false if the destination keeps other attributes than those of the source. */
  async #refreshAttributes(pair: Pair): Promise<boolean> {
    const { modeMask, keepOwners } = this.#options.copy
    const { source, stats, to } = pair
    const there = pair.there!
    if (stats.type !== 'directory' && !hasSameTime(pair) && there.mtimeMs > stats.mtimeMs) return false
    const isCurrent =
      hasSameTime(pair) &&
      this.copier.modeOf(stats) === (there.mode & modeMask) &&
      (!keepOwners || (stats.uid === there.uid && stats.gid === there.gid)) &&
      (await this.copier.hasXattrsOf(source, stats, to))
    if (isCurrent) return true
    const ownBits = stats.type === 'directory' ? there.mode & 0o7777 & ~modeMask : 0
    try {
      await this.copier.copyAttributes(source, stats, to, ownBits)
      return true
    } catch (error) {
      if (!isDfsError(error, 'EPERM')) throw error
      return false
    }
  }

  #count(pair: Pair, isEqual: boolean, isLink: boolean): void {
    const { report } = this
    const { type, size } = pair.stats
    if (type === 'file' && (isEqual || isLink || pair.skip)) this.copier.countAsDone(pair.source, isLink ? 0 : size)
    if (isSkipped(pair)) return
    if (isEqual) report.unchanged += Number(type !== 'directory')
    else report[type === 'file' ? 'files' : type === 'symlink' ? 'symlinks' : 'directories']++
    if (type === 'file' && !isEqual && !isLink) report.bytes += size
  }

  #tellSkipped(pairs: readonly Pair[]): void {
    for (const { source, skip } of pairs) {
      if (!skip) continue
      this.report.skipped++
      this.#options.onSkip(source, skip)
    }
  }
}
