/**
 * Installs the addon: uses the committed build for this system if it loads, and compiles one otherwise. npm runs this
 * script after an install.
 *
 *   (no option)     use prebuilds/linux-<arch>/dfs.node, or compile; a failure is only a warning
 *   --from-source   always compile; the loader prefers that build
 *   --sanitize      the same with AddressSanitizer, for .ci/asan
 *   --prebuilds     compile both committed builds (arm64 with the cross compiler
 *                   of Debian's crossbuild-essential-arm64)
 */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

const here = dirname(fileURLToPath(import.meta.url))
const root = join(here, '..', '..')
const files = readdirSync(here)
  .filter((file) => /\.[ch]$/.test(file))
  .sort()
const sources = files.filter((file) => file.endsWith('.c'))
const output = join(here, 'build', 'Release', 'dfs.node')
const isSanitized = process.argv.includes('--sanitize')
const require = createRequire(import.meta.url)

/** A failure with a message for the user. */
class BuildError extends Error {}

function loads(file) {
  try {
    require(file)
    return true
  } catch {
    return false
  }
}

/** The folder of node_api.h and uv.h; undefined where this node came without headers. */
function headers() {
  const dirs = [
    process.env.npm_config_nodedir && join(process.env.npm_config_nodedir, 'include', 'node'),
    join(dirname(process.execPath), '..', 'include', 'node'),
  ]
  return dirs.find((dir) => dir && existsSync(join(dir, 'node_api.h')))
}

function compileDirectly(compiler, output) {
  mkdirSync(dirname(output), { recursive: true })
  const run = spawnSync(
    compiler,
    [
      '-std=gnu11',
      '-D_GNU_SOURCE',
      '-O2',
      '-Wall',
      '-Wextra',
      '-Wno-unused-parameter',
      '-fPIC',
      '-fvisibility=hidden',
      '-shared',
      ...(isSanitized ? ['-g', '-fsanitize=address', '-fno-omit-frame-pointer'] : ['-s']),
      `-I${headers()}`,
      `-I${join(dirname(require.resolve('better-sqlite3/package.json')), 'deps', 'sqlite3')}`,
      '-o',
      output,
      ...sources.map((file) => join(here, file)),
    ],
    { stdio: 'inherit' },
  )
  if (run.error) throw new BuildError(`cannot run ${compiler} (${run.error.code}); install it`)
  if (run.status !== 0) throw new BuildError('compiling the native addon failed; see the errors above')
}

function compile() {
  const compiler = process.env.CC || 'cc'
  if (spawnSync(compiler, ['--version']).status !== 0) {
    throw new BuildError('cannot compile the native addon without a C compiler; install gcc, make and python3')
  }
  if (headers()) {
    compileDirectly(compiler, output)
  } else {
    // node-gyp fetches the headers; npm puts it in the PATH of its scripts
    const gyp = process.env.npm_config_node_gyp
    const run = gyp
      ? spawnSync(process.execPath, [gyp, 'rebuild'], { cwd: here, stdio: 'inherit' })
      : spawnSync('node-gyp', ['rebuild'], { cwd: here, stdio: 'inherit' })
    if (run.status !== 0) throw new BuildError('compiling the native addon failed; see the errors above')
  }
  if (!loads(output)) throw new BuildError(`the native addon was compiled but does not load: ${output}`)
}

function prebuild() {
  if (!headers()) throw new BuildError("--prebuilds requires Node's header files; set npm_config_nodedir")
  for (const [arch, compiler] of [
    ['x64', 'x86_64-linux-gnu-gcc'],
    ['arm64', 'aarch64-linux-gnu-gcc'],
  ]) {
    compileDirectly(compiler, join(root, 'prebuilds', `linux-${arch}`, 'dfs.node'))
  }
}

/** Removes a local build that is older than the sources. The loader would prefer it, and it may lack functions. */
function removeOutdated() {
  const builtMs = statSync(output, { throwIfNoEntry: false })?.mtimeMs ?? Infinity
  if (files.some((file) => statSync(join(here, file)).mtimeMs > builtMs)) rmSync(output)
}

try {
  if (process.platform === 'linux') {
    removeOutdated()
    if (process.argv.includes('--prebuilds')) prebuild()
    else if (isSanitized) compileDirectly(process.env.CC || 'cc', output)
    else if (process.argv.includes('--from-source')) compile()
    else if (!loads(join(root, 'prebuilds', `linux-${process.arch}`, 'dfs.node'))) compile()
  }
} catch (error) {
  if (!(error instanceof BuildError)) throw error
  console.error(`dfs: ${error.message}`)
  if (process.argv.length > 2) process.exit(1)
  console.error('dfs: everything but mounting works without the addon; to compile it later, run npm run build:addon')
}
