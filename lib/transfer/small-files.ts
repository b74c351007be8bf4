/** Copies a batch of small files, with one call for reading them and one for creating them. */
import type { Path, Stats } from '../api.js'
import type { SmallFile } from '../api/file-batches.js'
import { turn } from '../clock.js'
import type { DfsError } from '../errors.js'
import type { Batch, Member } from './batcher.js'
import { lstatFiles, makeFiles, readFiles } from './file-batches.js'
import type { Files } from './host.js'
import { hasDefaultAcl } from './private-copies.js'
import { FILES_PER_SLOT, type Entry } from './scheduler.js'
import { forEachAtOnce } from './slots.js'

/** What a batch needs from the `Copier`, whose rules also apply to single files. */
export interface SmallFileRules {
  from: Files
  to: Files
  keepOwners: boolean
  keepsXattr(name: string): boolean
  modeOf(stats: Stats): number
  over(source: Path, stats: Stats, to: Path, there: Stats | undefined): Promise<Stats>
  /** Throws if the copy has to stop. */
  check(): void
  onCopied(source: Path, bytes: number): void
}

export interface Placement<T> {
  /** Whether the destination folder is in use. Otherwise it is still being built, and the names are free. */
  replaces: boolean
  /** Copies a file that a batch cannot carry, or that could not be read. This also reports the reason. */
  alone(entry: T): Promise<unknown>
  /** By default, the error is thrown. */
  onFailed?(entry: T, error: DfsError): Promise<void>
}

export async function copySmallFiles<T extends Entry>(
  rules: SmallFileRules,
  batch: Batch<T>,
  { replaces, alone, onFailed }: Placement<T>,
): Promise<void> {
  // The calls of a batch may all be synchronous, and signals and timers need the event loop.
  await turn()
  rules.check()
  const files = await prepare(rules, batch, replaces)
  rules.check()
  const outcomes = files.size > 0 ? await makeFiles(rules.to, batch.to, [...files.values()], { replaces }) : []
  for (const [i, [entry, { data }]] of [...files].entries()) {
    const error = outcomes[i]
    if (!error) rules.onCopied(entry.source, data.length)
    else if (onFailed) await onFailed(entry, error)
    else throw error
  }
  const others = batch.members.map(({ item }) => item).filter((entry) => !files.has(entry))
  await forEachAtOnce(others, FILES_PER_SLOT, alone)
}

/** Reads the files that need nothing but their contents, owner, mode and times. */
async function prepare<T extends Entry>(
  rules: SmallFileRules,
  batch: Batch<T>,
  replaces: boolean,
): Promise<Map<T, SmallFile>> {
  const isPlain = await Promise.all(batch.members.map(({ item }) => lacksXattrs(rules, item)))
  const members = batch.members.filter((_, i) => isPlain[i])
  if (members.length === 0) return new Map()
  const wanted = members.map(({ item, fromName }) => ({ name: fromName, size: item.stats.size }))
  const names = members.map(({ toName }) => toName)
  const contents = await readFiles(rules.from, batch.from, wanted)
  const existing = replaces ? await lstatFiles(rules.to, batch.to, names) : []
  // A file that replaces another must not inherit an ACL, and a batch cannot prevent that.
  const inherits = existing.some((there) => there) && (await hasDefaultAcl(rules.to, batch.to))
  const fileOf = async ({ item, toName: name }: Member<T>, i: number): Promise<[T, SmallFile][]> => {
    const [data, there] = [contents[i], existing.at(i)]
    if (!data || there?.type === 'directory' || (there && inherits)) return []
    const stats = await rules.over(item.source, item.stats, item.to, there)
    const { uid, gid, atimeMs, mtimeMs } = stats
    const file = { name, mode: rules.modeOf(stats), atimeMs, mtimeMs, data }
    return [[item, rules.keepOwners ? { ...file, owner: { uid, gid } } : file]]
  }
  return new Map((await Promise.all(members.map(fileOf))).flat())
}

async function lacksXattrs({ from, keepsXattr }: SmallFileRules, { source, stats }: Entry): Promise<boolean> {
  if (stats.hasXattrs === false) return true
  const names = await from.listXattrs(source).catch(() => undefined)
  return names !== undefined && !names.some((name) => keepsXattr(name.toString('latin1')))
}
