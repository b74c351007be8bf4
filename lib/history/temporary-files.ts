/** Recognizes the names of files that programs create and delete while they work. A doubtful name is not temporary. */

const TEMPORARY = new RegExp(
  [
    // vim: swap files, and the file with which it tests whether a folder is writable
    /\.(.+\.)?sw[g-px]x?|4913/,
    // vim, emacs and gedit: backups
    /.+~/,
    // emacs: auto-save files and locks
    /#.+#|\.#.+/,
    // LibreOffice: locks and saves. Microsoft Office: locks
    /\.~lock\..+#|lu\d+[0-9a-z]+\.tmp|~\$.+/,
    // gedit and other GNOME programs: saves
    /\.goutputstream-[0-9A-Z]{6}/,
    // rsync: six random letters and digits. Mixed case tells them from names such as .env.backup
    /\..+\.(?=.+[A-Z])(?=.*[a-z])[0-9A-Za-z]{6}/,
    // libfuse: files that were deleted while they were open
    /\.fuse_hidden[0-9a-f]{16}/,
  ]
    .map(({ source }) => `^(?:${source})$`)
    .join('|'),
  's',
)
const OF_DFS = /^\.dfs-(uploads$|copy-|replaced-)/
/** Paths in a git directory. They are strict, because nothing shows that a deleted folder was a work tree. */
const OF_GIT = new RegExp(
  `^(?:modules/.+/)?(?:worktrees/[^/]+/)?(?:${[
    // Locks
    /(index(\..+)?|next-index-\d+|config(\.worktree)?|packed-refs|shallow|gc\.(log|pid)|[A-Z_]+)\.lock|gc\.pid/,
    /(refs|logs|reftable|info|objects)\/.+\.lock/,
    // Objects and packs that git or libgit2 is writing
    /objects\/(.+\/)?(tmp_(obj|pack|idx|rev|object_git2)_|pack_git2_|\.tmp-\d+-pack-)[^/]*/,
    // The file with which git tests for symlinks. Its random part tells it from a word.
    /t(?![a-z]{6})[0-9A-Za-z]{6}/,
  ]
    .map(({ source }) => source)
    .join('|')})$`,
  's',
)
/** Spares most names the walk up their folders. */
const MAY_BE_OF_GIT = /\.lock$|^(gc\.pid$|tmp_|pack_git2_|\.tmp-|t.{6}$)/
const OF_SQLITE = /^(.+)-(journal|wal|shm|mj[0-9A-F]{9})$/s

export interface Surroundings {
  /** The names of the folders above the file, innermost first, up to but without the nearest work tree. */
  foldersInWorkTree(): string[]
  /** Whether the file's folder has, or recently had, a file of this name. */
  hasSibling(name: string): boolean
  /** Whether the contents show that a file with a companion's name is not one. */
  isNamesake(): boolean
}

/** Whether dfs itself uses this name for a file or folder that it is still working on. */
export function isOwnTemporary(name: string): boolean {
  return OF_DFS.test(name)
}

/** Whether a name is that of a temporary file wherever it occurs. */
export function isTemporaryName(name: Buffer): boolean {
  const text = name.toString('latin1')
  return TEMPORARY.test(text) || isOwnTemporary(text)
}

/** Names are in Latin-1. */
export function isTemporaryFile(name: string, surroundings: Surroundings): boolean {
  if (TEMPORARY.test(name) || isOwnTemporary(name)) return true
  const database = OF_SQLITE.exec(name)?.[1]
  if (database !== undefined)
    return /\.(db|sqlite)3?$/.test(database) || (surroundings.hasSibling(database) && !surroundings.isNamesake())
  if (!MAY_BE_OF_GIT.test(name)) return false
  const folders = surroundings.foldersInWorkTree()
  const depth = folders.findIndex((folder) => folder.endsWith('.git'))
  return depth >= 0 && OF_GIT.test([...folders.slice(0, depth).reverse(), name].join('/'))
}
