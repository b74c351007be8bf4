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
const OF_GIT = /\.lock$|^gc\.pid$|^tmp_(obj|pack|idx|rev)_|^\.tmp-\d+-pack-|^t[0-9A-Za-z]{6}$/
const OF_SQLITE = /^(.+)-(journal|wal|shm|mj[0-9A-F]{9})$/s

export interface Surroundings {
  /** The names of the folders above the file. */
  folderNames(): string[]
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
  return OF_GIT.test(name) && surroundings.folderNames().some((folder) => folder.endsWith('.git'))
}
