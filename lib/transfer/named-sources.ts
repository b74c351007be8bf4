/** Finds the databases and journals among the sources that the user has named. No walk of a folder sees these. */
import { posix } from 'node:path'
import type { Path } from '../api.js'
import { isDfsError } from '../errors.js'
import { JOURNALS, splitSuffix } from '../tree/companions.js'
import { unitAt } from '../vfs/path-units.js'
import type { Files } from './host.js'
import type { Listing, Pair } from './pairs.js'
import { below, reviewUnits, type UnitRules } from './units.js'

const textOf = (path: Path): string => Buffer.from(path).toString('latin1')
const baseOf = (path: Path): string => posix.basename(textOf(path))
const folderOf = (path: Path): Buffer => Buffer.from(posix.dirname(textOf(path)), 'latin1')
const stemOf = (path: Path): string => textOf(splitSuffix(Buffer.from(baseOf(path), 'latin1')).stem)

/** Groups each file with those that are named like its companions. */
export function groupByDatabase<T extends Pick<Pair, 'source' | 'stats' | 'to'>>(sources: readonly T[]): T[][] {
  const groups = new Map<string | T, T[]>()
  for (const one of sources) {
    const mayBePart = one.stats.type === 'file' && baseOf(one.source) === baseOf(one.to)
    const key = mayBePart ? `${textOf(folderOf(one.source))}/${stemOf(one.source)}` : one
    const others = groups.get(key)?.filter(({ source }) => baseOf(source) !== baseOf(one.source)) ?? []
    groups.set(key, [...others, one])
  }
  return [...groups.values()]
}

/** As `reviewUnits`, for one such group. A move gives it up if a part of the database would stay behind. */
export async function reviewNamed(rules: UnitRules, group: readonly Pair[], isMove: boolean): Promise<void> {
  const [{ source, stats, to }] = group
  if (stats.type !== 'file') return
  const children = new Map(group.map((pair) => [baseOf(pair.source), pair]))
  const parts = await partsBeside(rules.from, source)
  const missing = [...parts].find(([name, { size }]) => size > 0 && !children.has(name))
  if (isMove && missing && (await unitAt(rules.from, source)).kind === 'database') {
    const text = `it belongs with ${below(folderOf(source), missing[0]).toString()}; name both files, or move their folder`
    for (const pair of group) pair.skip = { reason: 'needed', text }
  } else if (baseOf(source) === baseOf(to)) {
    const folder = { source: folderOf(source), stats, to: folderOf(to), there: undefined }
    await reviewUnits(rules, folder, children, await partsBeside(rules.to, to))
  }
}

async function partsBeside(files: Files, path: Path): Promise<Listing> {
  const parts: Listing = new Map()
  for (const name of ['', ...JOURNALS].map((suffix) => stemOf(path) + suffix)) {
    try {
      parts.set(name, await files.lstat(below(folderOf(path), name)))
    } catch (error) {
      // It is missing, or the suffix makes its name too long.
      if (!isDfsError(error)) throw error
    }
  }
  return parts
}
