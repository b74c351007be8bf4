/**
 * The folders whose files make sense only together (docs/reference/whole-folders.md). Merges, resyncs, moves, updates
 * and restores all recognize them by this table.
 */
export interface WholeFolderKind {
  /** For people, as in "a different version of this Mercurial repository". */
  readonly title: string
  /** The name that the folder must have, if any. */
  readonly name?: string
  /** The entries that it must have. A new copy gets the first one last. */
  readonly entries: readonly string[]
}

export const MARKED_FOLDER: WholeFolderKind = { title: 'folder', entries: ['.dfs-whole'] }
export const REFTABLES: WholeFolderKind = { title: 'list of git branches', name: 'reftable', entries: ['tables.list'] }

const KINDS: readonly WholeFolderKind[] = [
  MARKED_FOLDER,
  REFTABLES,
  { title: 'Mercurial repository', name: '.hg', entries: ['requires'] },
  { title: 'Jujutsu repository', name: '.jj', entries: ['repo'] },
  { title: 'Subversion working copy', name: '.svn', entries: ['wc.db'] },
  { title: 'LevelDB or RocksDB database', entries: ['CURRENT', 'LOCK'] },
  { title: 'PostgreSQL database', entries: ['PG_VERSION', 'global'] },
  { title: 'Firefox profile', entries: ['compatibility.ini', 'prefs.js'] },
  { title: 'Chromium profile', entries: ['Local State'] },
]

/** `has` tells whether the folder has an entry. `name` is asked for only if it matters. */
export function wholeFolderKind(name: () => string, has: (entry: string) => boolean): WholeFolderKind | undefined {
  return KINDS.find((kind) => kind.entries.every(has) && (kind.name === undefined || kind.name === name()))
}
