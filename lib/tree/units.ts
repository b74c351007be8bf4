/**
 * Says which files belong together: a database with its journals, a git directory, or a whole folder. It works on
 * listings, so it serves the tree, the history and local files alike. Names are in Latin-1.
 */
import { companionKind, isLiveJournal, JOURNALS, splitSuffix, type Header, type Suffix } from './companions.js'
import { plainName } from './conflict-name.js'
import { wholeFolderKind, type WholeFolderKind } from './whole-folder-kinds.js'

export interface Entry {
  readonly isFile: boolean
  readonly size: number
}

/** The entries of a folder. It must not change once `unitOf` has seen it. */
export interface Listing {
  get(name: string): Entry | undefined
  /** Tells a journal from a diary named `work-journal`. A file without a header may be a journal. */
  header?(name: string): Header
  /** The folder's own name. A folder without one, such as the top of the drive, is no unit and lies in none. */
  readonly name?: (() => string) | undefined
  readonly parent?: this | undefined
}

export interface Journal {
  suffix: Suffix
  size: number
  /** Otherwise it stays with its database too, but dfs does not delete its contents unasked. */
  isCertain: boolean
  /** A program would apply it to the database. */
  isLive: boolean
}

type FolderUnit<L> = { kind: 'git'; top: L } | { kind: 'whole'; top: L; what: WholeFolderKind }

/** A git directory or a whole folder may contain databases, so every unit has `main` and `journals`. */
export type Unit<L = Listing> = ({ kind: 'file' | 'database'; top?: undefined } | FolderUnit<L>) & {
  /** The name of the database for a companion, and the entry's own name for any other. */
  main: string
  /** The journals of `main`. Empty ones are listed, but do not make it a database. */
  journals: Journal[]
}

const folderUnits = new WeakMap<Listing, FolderUnit<Listing> | undefined>()

/**
 * The unit that the entry `name` of a folder belongs to, or without a name the folder itself. The entry need not exist.
 * The outermost whole folder counts first, then the innermost git directory, and then a database.
 */
export function unitOf<L extends Listing>(folder: L, name = ''): Unit<L> {
  let [main, journals] = [name, name === '' ? [] : journalsOf(folder, name)]
  const hasData = journals.some(({ size }) => size > 0)
  const { stem, suffix } = splitName(name)
  if (!hasData && suffix !== '' && folder.get(name)?.isFile !== false) {
    if (companionKind(suffix, folder.header?.(name), () => folder.header?.(stem)) !== 'ordinary')
      [main, journals] = [stem, journalsOf(folder, stem)]
  }
  return { main, journals, ...(unitAround(folder) ?? { kind: hasData || main !== name ? 'database' : 'file' }) }
}

/** `unitOf` for a file whose neighbors take time to read. It finds only databases, so `name` may be a path. */
export async function readUnit(
  name: string,
  read: (name: string) => Promise<{ size: number; header: Header } | undefined>,
): Promise<Unit> {
  const files = new Map<string, Entry & { header: Header }>()
  const mains = new Set([name, splitName(name).stem])
  const add = async (one: string): Promise<void> => {
    const file = files.has(one) ? undefined : await read(one)
    if (file) files.set(one, { ...file, isFile: true })
  }
  for (const main of mains) for (const suffix of JOURNALS) await add(main + suffix)
  if (files.size > 0 || mains.size > 1) for (const main of mains) await add(main)
  return unitOf({ get: (one) => files.get(one), header: (one) => files.get(one)?.header }, name)
}

/** The mark of a conflict copy may follow the suffix. */
function splitName(name: string): { stem: string; suffix: Suffix } {
  const bytes = Buffer.from(name, 'latin1')
  const { stem, suffix } = splitSuffix(splitSuffix(bytes).suffix === '' ? plainName(bytes) : bytes)
  return { stem: suffix === '' ? name : stem.toString('latin1'), suffix }
}

function journalsOf(folder: Listing, main: string): Journal[] {
  return JOURNALS.flatMap((suffix) => {
    const file = folder.get(main + suffix)
    if (!file?.isFile) return []
    const header = folder.header?.(main + suffix)
    const kind = companionKind(suffix, header, () => folder.header?.(main))
    // SQLite finishes a rollback journal by erasing its header.
    const isLive = file.size > 0 && (suffix !== '-journal' || !header || isLiveJournal(header))
    return kind === 'ordinary' ? [] : { suffix, size: file.size, isCertain: kind === 'companion', isLive }
  })
}

function unitAround<L extends Listing>(folder: L): FolderUnit<L> | undefined {
  // Removed folders may form a cycle.
  const below = new Set<L>()
  let at: L | undefined = folder
  for (; at?.name && !folderUnits.has(at) && !below.has(at); at = at.parent) below.add(at)
  let unit = at && (folderUnits.get(at) as FolderUnit<L> | undefined)
  for (const top of [...below].reverse()) {
    // A work tree holds the user's own files, even if it lies inside a bare repository.
    if (unit?.kind !== 'whole') unit = unitAt(top) ?? (top.get('.git') ? undefined : unit)
    folderUnits.set(top, unit)
  }
  return unit
}

function unitAt<L extends Listing>(top: L): FolderUnit<L> | undefined {
  // A saved version, such as `.hg (desk)`, is of the same kind as its folder.
  const name = (): string => top.name!().replace(/ \([^()]*\)$/, '')
  const what = wholeFolderKind(name, (entry) => top.get(entry) !== undefined)
  return what ? { kind: 'whole', top, what } : isRepository(top) ? { kind: 'git', top } : undefined
}

/** A symlink counts as a folder, as it does for git. A file does not, so the visitor of an upload link cannot make one. */
export function isRepository(folder: Listing): boolean {
  return folder.get('HEAD') !== undefined && ['objects', 'refs'].every((name) => folder.get(name)?.isFile === false)
}
