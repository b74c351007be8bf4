/**
 * Keeps the programs that dfs starts away from a current folder in a drive. Many programs load modules or settings from
 * their current folder, and other members can put any file there.
 */
import { delimiter, isAbsolute } from 'node:path'
import { leadsIntoDrive } from './in-drive.js'

/** The `cwd` for a program: the root instead of a folder in a drive, and otherwise undefined. */
export function programFolder(): '/' | undefined {
  return leadsIntoDrive('.') ? '/' : undefined
}

/** In a drive, removes the entries that depend on the current folder from the search paths of this process. */
export function dropRelativeSearchPaths(): void {
  if (programFolder() === undefined) return
  for (const name of ['PATH', 'LD_LIBRARY_PATH']) {
    const entries = process.env[name]?.split(delimiter).filter((entry) => isAbsolute(entry)) ?? []
    // An empty value would mean the current folder.
    if (entries.length === 0) delete process.env[name]
    else process.env[name] = entries.join(delimiter)
  }
}
