/**
 * At each login, xdg-user-dirs-update(1) points a standard folder such as Documents at the home folder for good if it does
 * not exist. A symlink into a drive that is not mounted yet counts as that. Source: user-dirs.conf(5).
 */
import { appendFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { latin1Of } from '../../lib/util/latin1-paths.js'
import { realPath } from '../../lib/transfer/local-checks.js'
import { entriesAlong } from '../../lib/transfer/needed-files.js'
import { isWithin } from '../../lib/util/mount-table.js'
import { readNote } from '../../lib/util/note-file.js'
import { xdgFolder } from './login-paths.js'

export const userDirsSettings = (): string => join(xdgFolder('CONFIG'), 'user-dirs.conf')

/** Whether a login would reset a standard folder if the folder at this real path in Latin-1 were a dangling symlink. */
export function wouldBeReset(folder: string): boolean {
  const enabled = [...readNote(userDirsSettings()).matchAll(/^\s*enabled=(.*)/gm)].at(-1)?.[1]
  if (enabled !== undefined && !/^\s*(true|1)/i.test(enabled)) return false
  const lines = readNote(join(xdgFolder('CONFIG'), 'user-dirs.dirs')).matchAll(/^\s*XDG_\w+_DIR="(\$HOME)?(\/.*)"/gm)
  return [...lines].some(([, home, rest]) => {
    const path = (home ? homedir() : '') + rest.replace(/\\(.)/g, '$1')
    const steps = [realPath(path), ...entriesAlong(path).map((entry) => entry.path)]
    return steps.some((step) => isWithin(latin1Of(step), folder))
  })
}

/** The last such line of the file counts. */
export function stopResets(): void {
  const comment = '# Added by dfs adopt, so that a login does not reset folders whose drive is not mounted yet.'
  appendFileSync(userDirsSettings(), `\n${comment}\nenabled=False\n`)
}
