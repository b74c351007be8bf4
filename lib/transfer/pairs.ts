/** Walks a tree together with its copy, for `--update` and `--move`. */
import type { Path, Stats } from '../api.js'
import { turn } from '../clock.js'
import { isDfsError, type DfsError, type DfsErrorCode } from '../errors.js'
import { TEMPORARY } from '../tree/system-folder.js'
import { checked } from './copy.js'
import { HostFiles, join, type Files } from './host.js'

const OF_ONE_FILE = new Set<DfsErrorCode>([
  ...(['EACCES', 'EPERM', 'ENOENT', 'EEXIST', 'EIO', 'EINVAL', 'EFBIG', 'ELOOP', 'EOPNOTSUPP'] as const),
  ...(['EISDIR', 'ENOTDIR', 'ENOTEMPTY', 'ENAMETOOLONG'] as const),
])
/** A local folder is listed synchronously. Pauses let the daemon's listing of the other side arrive meanwhile. */
const ENTRIES_PER_TURN = 256
/** Node sets times to the microsecond. */
const SAME_MS = 0.002
/** exFAT, older Unix file systems and FAT round times down to these steps. */
const TIME_STEPS_MS = [10, 1000, 2000]

export interface Pair {
  readonly source: Path
  /** Its mode is lowered if the destination is more private. */
  stats: Stats & { dev?: number }
  readonly to: Path
  /** What the walk found at `to`, unless that will be set aside. */
  there: Stats | undefined
  /** Absent for a source that the user has named. */
  readonly parent?: Pair
  /** It is a folder that the user has named for its contents. */
  readonly isContents?: boolean
  /** Set once the pair has been given up. */
  skip?: Skip
  /** It belongs with other files (units.ts). A move removes these last, so that a resumed move sees all of them. */
  unit?: Unit | undefined
  /** A new folder that must not be merged with one that another device creates under the same name. */
  isIndivisible?: boolean
  /** The first pair below this folder that has failed. */
  failedBelow?: Pair
}

export interface Unit {
  /** Those that the walk has found so far. */
  readonly members: Pair[]
  /** The member by which the unit is recognized. It is the last to appear in a new copy, and the last to be removed. */
  readonly main: Pair
  readonly isDatabase: boolean
  /** Present if the unit replaces another version, and so is copied in one batch. Sets aside the files that would override it. */
  makeWay?: () => Promise<void>
}

/** By name in Latin-1. */
export type Listing = Map<string, Stats>

export interface Skip {
  reason: 'newer' | 'differs' | 'type' | 'special' | 'local' | 'in-use' | 'attributes' | 'synced' | 'needed' | 'error'
  text: string
}

/** Gives a pair up because of an error. Throws the error if it concerns the whole copy, as a full disk does. */
export function skipFor(pair: Pair, error: unknown): void {
  if (!isDfsError(error) || !OF_ONE_FILE.has(error.code)) throw error
  pair.skip ??= { reason: 'error', text: withoutPath(error) }
}

function withoutPath({ message }: DfsError): string {
  return message.replace(/^\S*\/.*?: /s, '')
}

/** Whether the pair, or a folder above it, has been given up. */
export function isSkipped(pair: Pair | undefined): boolean {
  return pair !== undefined && (pair.skip !== undefined || isSkipped(pair.parent))
}

/** Whether the copy lacks contents of this pair. Symlinks do not count, because some file systems have none. */
export function hasFailed({ skip, stats }: Pair): boolean {
  return (skip?.reason === 'error' || skip?.reason === 'in-use') && stats.type !== 'symlink'
}

export function isMainOfUnit(pair: Pair): boolean {
  return pair.unit?.main === pair
}

/** Gives up the pairs that belong with one that has been given up. */
export function keepUnitsWhole(pairs: readonly Pair[]): void {
  const causes = new Map<Unit, Pair | undefined>()
  for (const pair of pairs) {
    const { unit } = pair
    if (!unit || isSkipped(pair)) continue
    if (!causes.has(unit))
      causes.set(
        unit,
        unit.members.find(({ skip }) => skip),
      )
    const cause = causes.get(unit)
    if (cause) pair.skip = { reason: cause.skip!.reason, text: `it belongs with ${cause.source.toString()}` }
  }
}

export function hasSameTime({ stats: { mtimeMs }, there }: Pick<Pair, 'stats' | 'there'>): boolean {
  if (!there) return false
  const isSame = (ms: number): boolean => Math.abs(ms - there.mtimeMs) < SAME_MS
  return isSame(mtimeMs) || TIME_STEPS_MS.some((stepMs) => isSame(Math.floor(mtimeMs / stepMs) * stepMs))
}

export interface Walk {
  from: Files
  to: Files
  /** Why a folder is to be left out, given the names in it. */
  excludes?: ((folder: Pair, names: readonly Buffer[]) => Skip | undefined) | undefined
  /** Sees both sides of each folder before its contents are yielded. */
  review?: (folder: Pair, children: ReadonlyMap<string, Pair>, copies: Listing) => Promise<void>
}

/** Yields each folder before its contents. Symlinks are followed on neither side. */
export async function* pairsFrom(walk: Walk, pair: Pair): AsyncGenerator<Pair> {
  const { stats, there } = pair
  let children: Pair[] = []
  if (!['file', 'directory', 'symlink'].includes(stats.type))
    pair.skip = { reason: 'special', text: `it is a ${stats.type}` }
  else if (there && (there.type === 'directory') !== (stats.type === 'directory'))
    pair.skip = { reason: 'type', text: `the destination is a ${there.type}` }
  else if (stats.type === 'directory')
    children = await childrenOf(walk, pair).catch((error: unknown) => (skipFor(pair, error), []))
  yield pair
  for (const child of children) if (!isSkipped(pair)) yield* pairsFrom(walk, child)
}

async function childrenOf({ from, to, excludes, review }: Walk, parent: Pair): Promise<Pair[]> {
  const [sources, copies] = await Promise.all([list(from, parent.source), parent.there && list(to, parent.to)])
  // Asking for a temporary name removes those that a killed copy has left.
  if (to instanceof HostFiles && [...(copies?.keys() ?? [])].some((name) => name.startsWith(TEMPORARY)))
    await to.temporary(join(parent.to, TEMPORARY))
  const keys = [...sources.keys()].filter((name) => !name.startsWith(TEMPORARY))
  const names = keys.map((name) => checked(Buffer.from(name, 'latin1'), parent.source))
  parent.skip = excludes?.(parent, names)
  const children = names.map((name, i) => ({
    source: join(parent.source, name),
    stats: sources.get(keys[i])!,
    to: join(parent.to, name),
    there: copies?.get(keys[i]),
    parent,
    unit: parent.unit,
  }))
  for (const child of children) parent.unit?.members.push(child)
  if (!parent.skip)
    await review?.(parent, new Map(children.map((child, i) => [keys[i], child])), copies ?? new Map<string, Stats>())
  return children.sort((a, b) => Number(isMainOfUnit(a)) - Number(isMainOfUnit(b)))
}

export async function list(files: Files, folder: Path): Promise<Listing> {
  const entries = new Map<string, Stats>()
  for await (const { name, stats } of files.opendir(folder)) {
    entries.set(name.toString('latin1'), stats)
    if (entries.size % ENTRIES_PER_TURN === 0) await turn()
  }
  return entries
}
