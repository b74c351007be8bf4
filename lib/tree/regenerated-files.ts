/** The files that nobody writes by hand, and that their programs make again. The merge rules do not know this table. */

/** Those of Dolphin, the Finder and the Explorer, which may be in any folder. */
export const FOLDER_VIEWS: readonly string[] = ['.directory', '.DS_Store', 'Thumbs.db']
export const PYTHON_CACHE = '__pycache__'

/** `folder` is the name of the folder that has the file. Both are in Latin-1. */
export function isRegenerated(name: string, folder: string): boolean {
  return FOLDER_VIEWS.includes(name) || (folder === PYTHON_CACHE && name.endsWith('.pyc'))
}
