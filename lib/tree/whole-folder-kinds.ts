/**
 * The folders whose files make sense only together (docs/reference/git.md#whole-folders). `unitOf` recognizes them by
 * this table.
 */
export interface WholeFolderKind {
  /** For people, as in "a different version of this Mercurial repository". */
  readonly title: string
  /** The name that the folder must have, if any. */
  readonly name?: string
  /** The entries that it must have. A new copy gets the first one last. */
  readonly entries: readonly string[]
  /** The files that its program writes even when it only looks. Changing them saves no version. */
  readonly minorFiles?: readonly MinorFile[]
  /** An entry that its program has open for writing throughout a transaction. */
  readonly openWhileBusy?: string
}

export type StateFormat = 'dirstate' | 'tree-state'
/**
 * A cache is a temporary file, or one that the program can rebuild. A lock exists only during a transaction, and has
 * "lock" in its name. A format marks a record of the working files, which mixes cached file times with real work.
 */
export type MinorRole = 'cache' | 'lock' | StateFormat

export interface MinorFile {
  /** Relative to the whole folder. It is empty, or ends with a slash. */
  readonly dir: string
  readonly names: RegExp
  readonly role: MinorRole
}

/** See localrepo.py and lock.py. The temporary files are those of `mktempcopy` and `get_fs_now`. */
const MERCURIAL: readonly MinorFile[] = [
  { dir: '', names: /^wlock(\.break)?$/, role: 'lock' },
  { dir: 'store/', names: /^lock(\.break)?$/, role: 'lock' },
  { dir: '', names: /^dirstate$/, role: 'dirstate' },
  { dir: '', names: /^(w?cache|tmp\w{8}|\.dirstate-\w+~)$/, role: 'cache' },
  { dir: 'cache/', names: /^/, role: 'cache' },
  { dir: 'wcache/', names: /^/, role: 'cache' },
]

/** See the uses of `FileLock`. jj rebuilds a missing or damaged index of commits from the operation log. */
const JUJUTSU: readonly MinorFile[] = [
  { dir: 'working_copy/', names: /^working_copy\.lock$/, role: 'lock' },
  { dir: 'repo/', names: /^git_import_export\.lock$/, role: 'lock' },
  { dir: 'repo/op_heads/heads/', names: /^lock$/, role: 'lock' },
  { dir: 'repo/store/extra/', names: /^lock$/, role: 'lock' },
  { dir: 'working_copy/', names: /^tree_state$/, role: 'tree-state' },
  { dir: 'working_copy/', names: /^\.tmp\w{6}$/, role: 'cache' },
  { dir: 'repo/index/', names: /^\.tmp\w{6}$/, role: 'cache' },
  { dir: 'repo/index/op_links/', names: /^/, role: 'cache' },
  { dir: 'repo/index/operations/', names: /^/, role: 'cache' },
  { dir: 'repo/index/segments/', names: /^/, role: 'cache' },
]

export const MARKED_FOLDER: WholeFolderKind = { title: 'folder', entries: ['.dfs-whole'] }
/** A work tree is in conflict as a whole only if devices have switched it to different branches, so it is not in the table. */
export const GIT_CHECKOUT: WholeFolderKind = { title: 'git checkout', entries: ['.git'] }
export const REFTABLES: WholeFolderKind = {
  title: 'list of git branches',
  name: 'reftable',
  entries: ['tables.list'],
  minorFiles: [{ dir: '', names: /^tables\.list\.lock$/, role: 'lock' }],
}

const KINDS: readonly WholeFolderKind[] = [
  MARKED_FOLDER,
  REFTABLES,
  { title: 'Mercurial repository', name: '.hg', entries: ['requires'], minorFiles: MERCURIAL },
  { title: 'Jujutsu repository', name: '.jj', entries: ['repo'], minorFiles: JUJUTSU },
  {
    title: 'Subversion working copy',
    name: '.svn',
    entries: ['wc.db'],
    minorFiles: [{ dir: 'tmp/', names: /^svn-\w{6}$/, role: 'cache' }],
    openWhileBusy: 'wc.db',
  },
  {
    title: 'LevelDB or RocksDB database',
    entries: ['CURRENT', 'LOCK'],
    // A program starts a new log of messages before it finds out that another one has the database open.
    minorFiles: [{ dir: '', names: /^LOG(\.old(\.\d+)?)?$/, role: 'cache' }],
  },
  { title: 'PostgreSQL database', entries: ['PG_VERSION', 'global'] },
  { title: 'Firefox profile', entries: ['compatibility.ini', 'prefs.js'] },
  { title: 'Chromium profile', entries: ['Local State'] },
]

const MARKERS: ReadonlySet<string> = new Set(KINDS.flatMap(({ entries }) => entries))

/** Whether an entry with this name helps to recognize a whole folder. */
export function isMarker(name: string): boolean {
  return MARKERS.has(name)
}

const LOCK_FILE = /(^|[._-]|parent)lock(file)?$|\.lck$|^\.dfs-whole$/i

/** Whether programs usually create or empty a file of this name before they ask for its lock, as `9>lock` does in a shell. */
export function isLockFileName(name: Buffer): boolean {
  return LOCK_FILE.test(name.toString('latin1'))
}

/** `has` tells whether the folder has an entry. `name` is asked for only if it matters. */
export function wholeFolderKind(name: () => string, has: (entry: string) => boolean): WholeFolderKind | undefined {
  return KINDS.find((kind) => kind.entries.every(has) && (kind.name === undefined || kind.name === name()))
}
