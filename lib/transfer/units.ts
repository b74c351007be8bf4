/**
 * Keeps together the files that make sense only together: a database and its journal, the refs of a git repository, and
 * whole folders. An old journal or loose ref overrides the newer data beside it, so a mixture of two copies loses changes.
 */
import { basename } from 'node:path'
import type { Path, Stats } from '../api.js'
import { ifThere } from '../errors.js'
import { JOURNALS } from '../tree/companions.js'
import { TEMPORARY } from '../tree/system-folder.js'
import { unitOf, type Unit as Recognized } from '../tree/units.js'
import type { WholeFolderKind } from '../tree/whole-folder-kinds.js'
import { unitAt } from '../vfs/path-units.js'
import { HostFiles, join, type Files } from './host.js'
import { COPY_IN_USE, OpenFiles } from './open-files.js'
import { hasFailed, hasSameTime, list, skipFor, type Listing, type Pair, type Skip, type Unit } from './pairs.js'
import { dataBlocksOf } from './sparse.js'
import { isPlainCopy, isUnedited, STALE } from './stale-copy.js'

const GIT_STATE = ['HEAD', 'packed-refs', 'refs', 'reftable']
const REPOSITORY = 'git repository'
const STALE_SUFFIX = '.stale'
/** Longer than an object id and any path. */
const MAX_LINE_BYTES = 8192

export interface UnitRules {
  from: Files
  to: Files
  /** Whether a unit replaces an older one. Otherwise both are kept. */
  replaces: boolean
  isDryRun: boolean
  onSetAside?: ((path: Path, aside: Path) => void) | undefined
  findEqual(pairs: readonly Pair[]): Promise<ReadonlySet<Pair>>
}

/** The files of a unit on both sides, by their paths below the folder. */
interface Versions {
  /** For people. */
  what: string
  /** The name of `Unit.main`. A destination that has this file is complete. */
  main: string
  sources: Listing
  copies: Listing
  /** Git's index has to follow the refs even if it is newer, or the next commit would undo the update. */
  index?: Pair | undefined
  /** Those of the destination's extra files that would override the update, and the stems of their new names. */
  asides(extra: string[]): Promise<[from: string, to: string][]>
}

export const below = (folder: Path, name: string): Path => join(folder, Buffer.from(name, 'latin1'))

/** Gives up the folder, or some of its `children`, if copying them would mix two versions of a unit. */
export async function reviewUnits(
  rules: UnitRules,
  folder: Pair,
  children: ReadonlyMap<string, Pair>,
  copies: Listing,
): Promise<void> {
  if (folder.unit) return
  const sources: Listing = new Map([...children].map(([name, { stats }]) => [name, stats]))
  const unite = (main: string, names: string[]): Unit => {
    const unit = {
      main: children.get(main)!,
      members: names.flatMap((name) => children.get(name) ?? []),
      isDatabase: names !== GIT_STATE,
    }
    for (const pair of unit.members) pair.unit = unit
    return unit
  }
  const ours = folderUnit(folder.source, sources)
  if (ours.kind === 'whole') {
    const unit = unite(ours.what.entries[0], [...children.keys()])
    folder.isIndivisible = true
    if (folder.there)
      folder.skip = await settle(rules, folder, await wholeFolderIn(rules, folder, ours.what, sources, copies), unit)
    return
  }
  // Only the destination may have the marker. A move must not take a part of the other version away.
  const theirs = folderUnit(folder.to, copies)
  if (!rules.replaces && theirs.kind === 'whole' && [...sources.keys()].some((name) => copies.has(name))) {
    folder.skip = await settle(rules, folder, await wholeFolderIn(rules, folder, theirs.what, sources, copies))
    if (folder.skip) return
  }
  if (!rules.replaces) folder.skip = await reviewWorkTree(rules, children.get('.git'))
  if (folder.skip) return
  if (ours.kind === 'git') {
    const unit = unite('HEAD', GIT_STATE)
    if (folder.there) {
      const versions = { ...(await repositoryIn(rules, folder, sources, copies)), index: children.get('index') }
      folder.skip = await settle(rules, folder, versions, unit)
    }
  }
  const databases = [
    ...(await databasesIn(rules.from, folder.source, sources)),
    ...(await databasesIn(rules.to, folder.to, copies)),
  ]
  for (const database of new Set(databases)) {
    const names = ['', ...JOURNALS].map((suffix) => database + suffix)
    const own = (all: Listing): Listing =>
      new Map(names.flatMap((name) => (hasData(all.get(name)) ? [[name, all.get(name)!]] : [])))
    const asides: Versions['asides'] = async (extra) =>
      extra.filter((name) => name !== database).map((name) => [name, name])
    if (sources.get(database)?.type !== 'file') continue
    const unit = unite(database, [...names, `${database}-shm`])
    const versions = { what: 'database', main: database, sources: own(sources), copies: own(copies), asides }
    const skip = await settle(rules, folder, versions, unit)
    for (const pair of unit.members) pair.skip = skip
    folder.isIndivisible = true
  }
}

/** A move leaves a work tree where it is if its repository differs, because the working files belong to their own commits. */
async function reviewWorkTree(rules: UnitRules, git: Pair | undefined): Promise<Skip | undefined> {
  if (git?.stats.type !== 'directory' || git.there?.type !== 'directory') return undefined
  const [sources, copies] = await Promise.all([list(rules.from, git.source), list(rules.to, git.to)])
  if (folderUnit(git.source, sources).kind !== 'git') return undefined
  return settle(rules, git, await repositoryIn(rules, git, sources, copies))
}

function folderUnit(path: Path, listing: Listing): Recognized {
  return unitOf({
    name: () => basename(path.toString()),
    get: (name) => (listing.has(name) ? { isFile: listing.get(name)!.type === 'file', size: 0 } : undefined),
  })
}

const hasData = (stats: Stats | undefined): boolean => stats?.type === 'file' && stats.size > 0

/** The names of the databases that have a journal in this folder. */
async function databasesIn(files: Files, folder: Path, listing: Listing): Promise<string[]> {
  const found: string[] = []
  for (const [name, stats] of listing) {
    if (!hasData(stats) || !JOURNALS.some((suffix) => name.endsWith(suffix))) continue
    const { kind, main } = await unitAt(files, below(folder, name))
    if (kind === 'database') found.push(basename(main))
  }
  return found
}

/** The files among and below the entries `top` of a folder. */
async function filesIn(files: Files, path: Path, top: [string, Stats][]): Promise<Listing> {
  const found = [...top]
  for (const [name, { type }] of found)
    for (const [inner, stats] of type === 'directory' ? await list(files, below(path, name)) : [])
      if (!inner.startsWith(TEMPORARY)) found.push([`${name}/${inner}`, stats])
  return new Map(found.filter(([, { type }]) => type === 'file'))
}

/** Any file that only the destination has may belong to its older version. */
async function wholeFolderIn(
  { from, to }: UnitRules,
  folder: Pair,
  kind: WholeFolderKind,
  sources: Listing,
  copies: Listing,
): Promise<Versions> {
  const own = (all: Listing): [string, Stats][] =>
    [...all].filter(([name]) => !name.endsWith(STALE_SUFFIX) && !name.startsWith(TEMPORARY))
  return {
    what: kind.title,
    main: kind.entries[0],
    sources: await filesIn(from, folder.source, own(sources)),
    copies: await filesIn(to, folder.to, own(copies)),
    asides: async (extra) => extra.map((name) => [name, name.replaceAll('/', '-')]),
  }
}

async function repositoryIn(
  { from, to }: UnitRules,
  folder: Pair,
  sources: Listing,
  copies: Listing,
): Promise<Versions> {
  const stateOf = (files: Files, path: Path, top: Listing): Promise<Listing> =>
    filesIn(
      files,
      path,
      [...top].filter(([name]) => GIT_STATE.includes(name)),
    )
  const asides: Versions['asides'] = async (extra) => {
    if (!hasData(sources.get('packed-refs'))) return []
    const packed = await packedAmong(from, below(folder.source, 'packed-refs'), new Set(extra))
    return extra.filter((name) => packed.has(name)).map((name) => [name, name.replaceAll('/', '-')])
  }
  return {
    what: REPOSITORY,
    main: 'HEAD',
    sources: await stateOf(from, folder.source, sources),
    copies: await stateOf(to, folder.to, copies),
    asides,
  }
}

/** Those of `refs` that the file `packed-refs` at `path` lists. The memory does not depend on the size of the file. */
export async function packedAmong(
  files: Pick<Files, 'open'>,
  path: Path,
  refs: ReadonlySet<string>,
): Promise<Set<string>> {
  const found = new Set<string>()
  const search = (lines: string): void => {
    for (const [ref] of lines.matchAll(/(?<= )refs\/.*/g)) if (refs.has(ref)) found.add(ref)
  }
  const file = await files.open(path)
  try {
    let rest = ''
    for await (const { block } of dataBlocksOf(file, (await file.stat()).size)) {
      const text = rest + block.toString('latin1')
      const end = text.lastIndexOf('\n') + 1
      search(text.slice(0, end))
      rest = text.slice(end, end + MAX_LINE_BYTES)
    }
    search(rest)
    return found
  } finally {
    await file.close()
  }
}

/** Returns why the unit cannot be copied, or else notes how it replaces the destination's. Changes no file. */
async function settle(
  rules: UnitRules,
  folder: Pair,
  { what, main, sources, copies, index, asides }: Versions,
  unit?: Unit,
): Promise<Skip | undefined> {
  const pairs = [...sources].map(([name, stats]): Pair => ({
    source: below(folder.source, name),
    stats,
    to: below(folder.to, name),
    there: copies.get(name),
  }))
  const [shared, extra] = [pairs.filter(({ there }) => there), [...copies.keys()].filter((name) => !sources.has(name))]
  const equal = await rules.findEqual(shared)
  const overriding = extra.length === 0 ? [] : await asides(extra)
  // One side may be a part of the other after an interruption. Otherwise, one more ref or journal makes another version.
  const isCovered = shared.length === pairs.length && (overriding.length === 0 || what !== REPOSITORY)
  const isUnfinished = extra.length === 0 && !copies.has(main)
  if (equal.size === shared.length && (isCovered || isUnfinished)) return undefined
  if (!rules.replaces || !unit) return { reason: 'differs', text: `the drive has a different version of this ${what}` }
  const newestMs = pairs.reduce((ms, { stats }) => Math.max(ms, stats.mtimeMs), -Infinity)
  const isNewer = (pair: Pair): boolean =>
    !equal.has(pair) && !hasSameTime(pair) && pair.there!.mtimeMs > pair.stats.mtimeMs
  const newer = [
    ...shared.filter(isNewer).map(({ to }) => to),
    ...extra.filter((name) => copies.get(name)!.mtimeMs > newestMs).map((name) => below(folder.to, name)),
  ]
  if (newer.length > 0)
    return rules.to instanceof HostFiles && newer.every((path) => isUnedited(path, folder.stats))
      ? STALE
      : { reason: 'newer', text: `the destination has a newer version of this ${what}` }
  const open = rules.to instanceof HostFiles ? new OpenFiles() : undefined
  if ([...copies].some(([name, stats]) => open?.isWritable({ source: below(folder.to, name), stats })))
    return COPY_IN_USE
  if (index?.there && isNewer(index)) {
    overriding.push(['index', 'index'])
    index.there = undefined
  }
  if (index) unit.members.push(Object.assign(index, { unit }))
  unit.makeWay = async () => {
    for (const [name, stem] of overriding) await setAside(rules, folder, name, stem)
  }
  return undefined
}

/** Call it when the new version of a unit has been built. If any part has failed, the destination keeps its whole version. */
export async function beginReplacing(
  { main, members, isDatabase, makeWay }: Unit,
  due: readonly Pair[],
): Promise<void> {
  // Refs also need the objects beside them.
  const cause = members.find(hasFailed) ?? (isDatabase ? undefined : main.parent?.failedBelow)
  if (!cause) return makeWay?.().catch((error: unknown) => [main, ...due].forEach((pair) => skipFor(pair, error)))
  for (const pair of due)
    pair.skip ??= { reason: cause.skip!.reason, text: `it belongs with ${cause.source.toString()}` }
}

/** Renames a file of the destination to a name that the source lacks. It replaces only an unchanged plain copy. */
async function setAside(rules: UnitRules, folder: Pair, name: string, stem: string): Promise<void> {
  const { from, to, isDryRun, onSetAside } = rules
  if (isDryRun) return
  for (let number = 1; ; number++) {
    const newName = `${stem.slice(-240)}${number === 1 ? '' : `.${number}`}${STALE_SUFFIX}`
    const aside = below(folder.to, newName)
    if (await ifThere(from.lstat(below(folder.source, newName)))) continue
    if ((await ifThere(to.lstat(aside))) && !(to instanceof HostFiles && isPlainCopy(aside))) continue
    await to.rename(below(folder.to, name), aside)
    return onSetAside?.(below(folder.to, name), aside)
  }
}
