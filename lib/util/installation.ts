/** Diagnoses a broken installation: its scripts did not run, it was interrupted, or Node has changed since. */
import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isDfsError } from '../errors.js'
import { isProgramReplaced } from './program.js'

const NOT_BUILT = /Could not locate the bindings file|NODE_MODULE_VERSION|ERR_DLOPEN_FAILED|invalid ELF header/
const MISSING = /ERR_MODULE_NOT_FOUND|MODULE_NOT_FOUND|Cannot find (?:module|package|native binding)/
/** How far the chain of an error's causes is followed. */
const MAX_DEPTH = 5
/** The prebuilt sodium-native needs this version. */
const MIN_GLIBC = '2.33'
const UPGRADE = 'upgrade the system, or run dfs in a container'

/** Returns a message that names the missing parts and the command to fix them, or undefined for any other error. */
export function installationProblem(error: unknown, root = packageRoot()): string | undefined {
  // A plug-in that cannot be loaded is no part of dfs.
  if (isDfsError(error, 'USAGE')) return undefined
  let text = ''
  for (let e = error, i = 0; e instanceof Error && i < MAX_DEPTH; e = e.cause, i++) {
    text += `${(e as NodeJS.ErrnoException).code ?? ''} ${e.message}\n`
  }
  return problemIn(text, root)
}

export function problemIn(text: string, root = packageRoot(), glibc = glibcVersion): string | undefined {
  if (!NOT_BUILT.test(text) && !MISSING.test(text)) return undefined
  if (isProgramReplaced()) return 'dfs was upgraded while the daemon was running; run dfs restart'
  const [, needed, file = ''] = /version `(GLIBC\w*_[\d.]+)' not found(?: \(required by (.*)\))?/.exec(text) ?? []
  if (needed) {
    const present = glibc()
    if (present && present.localeCompare(MIN_GLIBC, 'en', { numeric: true }) < 0)
      return `dfs needs glibc ${MIN_GLIBC} or later, but this system has ${present}; ${UPGRADE}`
    if (dirname(process.execPath) === root)
      return `this package of dfs needs ${needed}, which this system lacks; ${UPGRADE}`
    const sqlite = /^(.*better-sqlite3)\/prebuilds/.exec(file)?.[1]
    if (sqlite)
      return `the prebuilt SQLite needs ${needed}, which this system lacks; compile it: npm run build-release --prefix ${sqlite}`
  }
  // The .deb and the tarball bring their own Node, and no npm.
  if (dirname(process.execPath) === root) return 'parts of dfs are missing or damaged; install the package again'
  if (NOT_BUILT.test(text))
    return `parts of dfs were not built for this version of Node (${process.version}); run ${command('rebuild', root)}`
  return `parts of dfs are missing, possibly because the installation was interrupted or Node has changed; run ${command('install', root)}`
}

function glibcVersion(): string | undefined {
  return (process.report.getReport() as { header: { glibcVersionRuntime?: string } }).header.glibcVersionRuntime
}

/** Returns the npm command for the folder in which dfs was installed. */
function command(what: 'rebuild' | 'install', root: string): string {
  const modules = dirname(root)
  // Outside node_modules, dfs is a clone of the repository and `base` is unused.
  const base = dirname(modules)
  const prefix = dirname(dirname(process.execPath))
  // Compiling needs Node's headers. They are often installed with Node, but npm would download them. npm 12 rejects
  // --nodedir.
  const npm = existsSync(join(prefix, 'include/node/node_api.h')) ? `npm_config_nodedir=${prefix} npm` : 'npm'
  if (basename(modules) !== 'node_modules') return `${npm} ci --prefix ${root}`
  const isGlobal = basename(base) === 'lib' && !existsSync(join(base, 'package.json'))
  // A rebuild must run the skipped install scripts. Since npm 12, those of dependencies need explicit permission.
  const scripts = what === 'rebuild' ? ' --ignore-scripts=false --dangerously-allow-all-scripts' : ''
  return isGlobal
    ? `${npm} ${what === 'install' ? 'install -g PACKAGE, as before' : `rebuild -g${scripts}`}`
    : `${npm} ${what}${scripts} --prefix ${base}`
}

/** The folder with package.json, whether we run from dist or from sources. */
export function packageRoot(): string {
  let dir = dirname(fileURLToPath(import.meta.url))
  while (!existsSync(join(dir, 'package.json')) && dirname(dir) !== dir) dir = dirname(dir)
  return dir
}

/** The script `bin/dfs` of the .deb or the tarball, which runs the bundled Node. Undefined in other installations. */
export function packagedLauncher(root = packageRoot(), node = process.execPath): string | undefined {
  const launcher = join(root, '../../bin/dfs')
  return dirname(node) === root && existsSync(launcher) ? launcher : undefined
}
