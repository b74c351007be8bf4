/** Moves and removes one side of a conflict together with its journals. A file that may be something else is kept. */
import { companionKind, JOURNALS, withSuffix, type CompanionKind, type Suffix } from '../tree/companions.js'
import { markedName } from '../tree/conflict-name.js'
import { headerOf } from './file-header.js'
import { beside, type PathApi } from './path-api.js'

interface Neighbor {
  suffix: Suffix
  path: Buffer
  kind: CompanionKind
  /** It is certainly a journal, or possibly one and empty. */
  isRemovable: boolean
}

/** The files that are named like journals of the file at `main`. */
export async function namedLikeJournals(api: PathApi, main: Buffer): Promise<Neighbor[]> {
  const found: Neighbor[] = []
  for (const suffix of JOURNALS) {
    const path = withSuffix(main, suffix)
    if ((await typeAt(api, path)) !== 'file') continue
    const [own, ofMain] = await Promise.all([headerOf(api, path), headerOf(api, main)])
    const kind = companionKind(suffix, own, () => ofMain)
    found.push({ suffix, path, kind, isRemovable: kind === 'companion' || (kind === 'unknown' && own?.length === 0) })
  }
  return found
}

export async function removeWithJournals(api: PathApi, path: Buffer): Promise<void> {
  const journals = await namedLikeJournals(api, path)
  await api.rm(path)
  for (const journal of journals) if (journal.isRemovable) await api.rm(journal.path)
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
  const moving = (await namedLikeJournals(api, from)).filter(({ kind }) => kind !== 'ordinary')
  for (const { suffix, path, kind, isRemovable } of await namedLikeJournals(api, to)) {
    const isInTheWay = moving.some((journal) => journal.suffix === suffix)
    if (!isInTheWay && (kind === 'ordinary' || contested?.has(path.toString('latin1')))) continue
    await (isRemovable ? api.rm(path) : setAside(api, path))
  }
  for (const { suffix, path } of moving) await api.rename(path, withSuffix(to, suffix))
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

async function typeAt(api: PathApi, path: Buffer): Promise<string | undefined> {
  return (await api.lstat(path).catch(() => undefined))?.type
}
