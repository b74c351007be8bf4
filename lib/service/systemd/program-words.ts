import { packagedLauncher } from '../../util/installation.js'
import { STABLE_HEAP_FLAG } from '../heap-flags.js'

/**
 * The words with which a unit starts the daemon, and any other command of dfs.
 *
 * With SELinux, a system service leaves systemd's own domain only if its program is labelled as one, as the files in a
 * `bin` folder are. The bundled Node lies in `lib`, and V8 may not compile in that domain. A package is therefore started
 * through its launcher, which adds the heap flag itself.
 */
export function programWords(script: string, launcher = packagedLauncher()): { daemon: string[]; command: string[] } {
  if (launcher !== undefined) return { daemon: [launcher], command: [launcher] }
  return { daemon: [process.execPath, STABLE_HEAP_FLAG, script], command: [process.execPath, script] }
}
