/** Moves and removes one side of a conflict together with its journals. A file that may be something else is kept. */
import { withSuffix } from '../tree/companions.js'
import { markedName } from '../tree/conflict-name.js'
import type { Journal } from '../tree/units.js'
import { beside, type PathApi } from './path-api.js'
import { unitAt } from './path-units.js'

export async function journalsAt(api: PathApi, main: Buffer): Promise<(Journal & { path: Buffer })[]> {
  const unit = await unitAt(api, main)
  if (unit.main !== main.toString('latin1')) return []
  return unit.journals.map((journal) => ({ ...journal, path: withSuffix(main, journal.suffix) }))
}

const isRemovable = ({ isCertain, size }: Journal): boolean => isCertain || size === 0

export async function removeWithJournals(api: PathApi, path: Buffer): Promise<void> {
  const journals = await journalsAt(api, path)
  await api.rm(path)
  for (const journal of journals.filter(isRemovable)) await api.rm(journal.path)
}

/**
 * A database takes its journals along, and must not meet those of the file that it replaces. `contested` has the paths,
 * in Latin-1, whose own conflicts are being resolved too.
 */
export async function moveWithJournals(
  api: PathApi,
  from: Buffer,
  to: Buffer,
  contested?: ReadonlySet<string | undefined>,
): Promise<void> {
  const moving = await journalsAt(api, from)
  for (const journal of await journalsAt(api, to)) {
    if (contested?.has(journal.path.toString('latin1')) && !moving.some(({ suffix }) => suffix === journal.suffix))
      continue
    await (isRemovable(journal) ? api.rm(journal.path) : setAside(api, journal.path))
  }
  for (const { suffix, path } of moving) {
    if (await typeAt(api, withSuffix(to, suffix))) await setAside(api, withSuffix(to, suffix))
    await api.rename(path, withSuffix(to, suffix))
  }
  await api.rename(from, to)
}

async function setAside(api: PathApi, path: Buffer): Promise<void> {
  const taken: Buffer[] = []
  for (;;) {
    const isTaken = (name: Buffer): boolean => taken.some((other) => other.equals(name))
    const name = markedName(path.subarray(path.lastIndexOf('/') + 1), 'before resolve', isTaken)
    if (!(await typeAt(api, beside(path, name)))) return api.rename(path, beside(path, name), { noReplace: true })
    taken.push(name)
  }
}

export async function typeAt(api: PathApi, path: Buffer): Promise<string | undefined> {
  return (await api.lstat(path).catch(() => undefined))?.type
}
