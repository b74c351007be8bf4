/** Moves and removes one side of a conflict together with its journals. A file that may be something else is kept. */
import { inodeBelow } from '../git/directories.js'
import { HEADER_BYTES, isLiveJournal, splitJournal, withSuffix } from '../tree/companions.js'
import { markedName, plainName } from '../tree/conflict-name.js'
import { ROOT_INO } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import type { Journal } from '../tree/units.js'
import { beside, type PathApi } from './path-api.js'
import { unitAt } from './path-units.js'

/**
 * Whether the conflict copy at `path` is a journal that a program would apply to the wrong database, if it got its plain name.
 */
export function isStrayJournal(tree: Tree, path: Buffer): boolean {
  const slash = path.lastIndexOf('/') + 1
  const plain = splitJournal(plainName(path.subarray(slash)))
  const journal = plain && inodeBelow(tree, tree.get(ROOT_INO)!, path.toString('latin1'))
  const database = journal?.isFile && tree.get(tree.lookup(tree.get(journal.parent)!, plain!.stem))
  if (!journal || !database || tree.rows.pairs.verdict(database, journal) === 'paired') return false
  const header = tree.companions.reader.to.peek(journal, HEADER_BYTES)
  return header ? isLiveJournal(header) : tree.rows.pairs.of(journal.version).length > 0
}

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
