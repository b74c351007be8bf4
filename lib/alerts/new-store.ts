/** Turns desktop alerts on for a store that is created in a desktop session. */
import { fail } from '../errors.js'
import { orElse } from '../util/processes.js'
import { findProgram } from '../util/start-program.js'
import { changeSettings, readSettings } from './settings.js'

export const ALERTS_ARE_ON = 'Desktop notifications will tell you of problems. To turn them off, run `dfs alerts off`.'

/** Call it before creating the store: it throws USAGE if DFS_ALERTS is invalid. */
export function wantsDesktopAlerts(env: NodeJS.ProcessEnv = process.env): boolean {
  const choice = env.DFS_ALERTS || 'auto'
  if (choice !== 'auto' && choice !== 'off') throw fail('USAGE', `DFS_ALERTS expects auto or off, not '${choice}'`)
  // ssh -X and sudo pass a display on, but not the session's bus.
  const isDesktop = Boolean(env.WAYLAND_DISPLAY || env.DISPLAY?.startsWith(':')) && !env.SUDO_USER
  return choice === 'auto' && isDesktop && findProgram('notify-send', env) !== undefined
}

/** Returns whether they are on. Never throws, because the drive exists by now, and the checklist shows a failure. */
export function startDesktopAlerts(store: string): boolean {
  if (readSettings(store).desktop === undefined) orElse(undefined, () => changeSettings(store, { desktop: true }))
  return readSettings(store).desktop === true
}
