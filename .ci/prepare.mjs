/**
 * The `prepare` script, which builds dfs. npm runs it after `npm ci`, before `npm pack`, when it installs from a git
 * URL, and whenever `npx dfs` links the clone into its cache.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, lstatSync, mkdirSync, realpathSync, unlinkSync } from 'node:fs'
import { join } from 'node:path'

/** Whether this is the temporary clone that npm creates for a git URL. */
const isFetched = /[\\/]git-clone[^\\/]*$/.test(process.cwd())

function quit(message) {
  console.error(`dfs: ${message}`)
  process.exit(1)
}

function succeeds(program, ...args) {
  return spawnSync(program, args, { stdio: 'inherit' }).status === 0
}

function git(...args) {
  try {
    return execFileSync('git', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim()
  } catch {
    return ''
  }
}

/**
 * The repository's URL in a form that npm accepts. npm treats git@host:path as a path, and https://... as a tarball.
 */
function address() {
  const origin = git('config', 'remote.origin.url').replace(/^([^/:]+@[^/:]+):(?!\/\/)/, 'ssh://$1/')
  return origin === '' ? 'ADDRESS' : `${origin.replace(/^(?!git[+:])/, 'git+')}#${git('rev-parse', 'HEAD')}`
}

function quitWithHint() {
  quit(`this npm cannot build a package from git with -g; run npm install -g "$(npm pack --silent '${address()}')"`)
}

/** `npm install -g` passes -g on to the npm that prepares the clone, which then installs no development dependencies. */
function installBuildTools() {
  if (!isFetched) quit(`the build tools are missing; run npm ci --prefix ${process.cwd()}`)
  const local = ['--global=false', '--location=project', '--prefix', process.cwd()]
  if (!succeeds('npm', 'ci', ...local, '--include=dev', '--ignore-scripts')) quitWithHint()
}

/**
 * Because of the same -g, the inner npm replaces the package's global folder by a link to the temporary clone, which
 * is deleted afterwards. Restores the folder once the inner npm has finished.
 *
 * The dependencies must not be unpacked through that link meanwhile. That relies on `bundleDependencies` in
 * package.json: npm unpacks a package that has a bundle before it starts on the others.
 */
function restoreGlobalFolder() {
  const isInnerNpm = Boolean(process.env._PACOTE_NO_PREPARE_)
  const prefix = process.env.npm_config_global_prefix
  if (!isFetched || isInnerNpm || !prefix) return
  const folder = join(prefix, 'lib', 'node_modules', 'dfs')
  if (existsSync(folder) && lstatSync(folder).isSymbolicLink() && realpathSync(folder) === realpathSync('.')) {
    unlinkSync(folder)
    mkdirSync(folder)
  }
}

/** Users of a git URL need neither the tests nor the type check, which take most of the time. */
function build() {
  if (!isFetched) return succeeds('npm', 'run', 'build')
  // npm runs this script twice in the temporary clone. The file is the last one that a build writes.
  if (existsSync('dist/packed/commit')) return true
  const tsc = ['node_modules/@typescript/native/bin/tsc', '--project', '.ci/tsconfig.install.json']
  return succeeds(process.execPath, ...tsc) && succeeds('npm', 'run', 'build:bundles')
}

if (process.env.npm_command === 'exec' && existsSync('dist/bin/dfs.js')) process.exit(0)
// npm accepts --allow-scripts only together with -g, and the commands below run in the clone.
delete process.env.npm_config_allow_scripts
if (!existsSync('node_modules/@typescript/native')) installBuildTools()
restoreGlobalFolder()
if (!succeeds(process.execPath, 'mount/native/install.mjs') || !build()) process.exit(1)
