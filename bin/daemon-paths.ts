/** Keeps the paths that the daemon's own process relies on out of its mounts (lib/util/own-mounts.ts). */
import Module from 'node:module'
import { delimiter, isAbsolute } from 'node:path'
import { fail } from '../lib/errors.js'
import { leadsThrough } from '../lib/util/in-drive.js'
import { packageRoot } from '../lib/util/installation.js'

/** The dynamic linker and Node read these only when the process starts. */
const SEARCH_PATHS = ['LD_LIBRARY_PATH', 'NODE_PATH']

/** Throws USAGE if a mount on `dir` would come between the daemon and its store, its program or its libraries. */
export function refuseNeededPaths(dir: string, store: string): void {
  const searched = SEARCH_PATHS.flatMap((name) =>
    (process.env[name]?.split(delimiter) ?? [])
      .filter(isAbsolute)
      .map((path) => [path, `the daemon has in its ${name}`]),
  )
  const needed = [
    [store, "is the drive's store"],
    [process.execPath, 'runs dfs'],
    [packageRoot(), 'holds dfs itself'],
    ...searched,
  ]
  for (const [path, why] of needed)
    if (leadsThrough(path, dir))
      throw fail('USAGE', `a mount on ${dir} would cover ${path}, which ${why}; mount on another folder`)
}

/** When a package tries to load an optional module, Node also searches ~/.node_modules, and the home folder may be a drive. */
export function ignoreModulesInHome(): void {
  const { HOME } = process.env
  if (HOME === undefined) return
  delete process.env.HOME
  ;(Module as { _initPaths?: () => void })._initPaths?.()
  process.env.HOME = HOME
}
