/**
 * `npm run package`: writes a .deb and a .tar.gz for this machine's processor to dist/packages. Both contain the same
 * tree, which is laid out like /usr and includes the Node that runs this script.
 */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { gzipSync } from 'node:zlib'
import { buildDeb } from './deb.mjs'
import { copy, filesIn, hasProgram, output, PackageError, write } from './files.mjs'
import { licenses } from './licenses.mjs'
import { copyModules, runtimeModules } from './modules.mjs'

const OUT = resolve('dist/packages')
/** The libraries of an official Node binary, which every Linux system with glibc has. */
const BASE_LIBRARY = /^(linux-vdso|\S*ld-linux|lib(c|m|dl|rt|pthread|atomic|gcc_s|stdc\+\+)\.so)/
const manifest = JSON.parse(readFileSync('package.json', 'utf8'))

/** The Node of a distribution is a small program that needs the distribution's libnode, so it cannot be bundled. */
function requireStandaloneNode() {
  if (process.platform !== 'linux') throw new PackageError('the packages can only be built on Linux')
  const others = output('ldd', [process.execPath])
    .split('\n')
    .map((line) => line.trim().split(' ')[0])
    .filter((name) => name !== '' && !BASE_LIBRARY.test(name))
  if (others.length > 0)
    throw new PackageError(
      `cannot bundle ${process.execPath}, because it depends on ${others[0]}; run npm ci and npm run package with a Node from nodejs.org`,
    )
}

/** A commit without a release tag gets its time as a suffix, so that apt sees a later commit as an upgrade. */
function release() {
  if (!existsSync('.git')) return { version: manifest.version, date: statSync('package.json').mtime }
  const [seconds, commit] = output('git', ['log', '-1', '--format=%ct %h']).trim().split(' ')
  const date = new Date(seconds * 1000)
  const isTagged = output('git', ['tag', '--points-at', 'HEAD']).split('\n').includes(`v${manifest.version}`)
  const time = date.toISOString().replace(/\D/g, '').slice(0, 14)
  return { version: isTagged ? manifest.version : `${manifest.version}+${time}.g${commit}`, date }
}

function addProgram(tree, modules) {
  const home = join(tree, 'lib/dfs')
  const { name, version, description, license, type } = manifest
  write(join(home, 'package.json'), `${JSON.stringify({ name, version, description, license, type }, null, 2)}\n`)
  copy(process.execPath, join(home, 'node'), 0o755)
  for (const folder of ['dist/bin', 'dist/lib', 'dist/mount', 'dist/packed'])
    for (const file of filesIn(folder)) if (!file.endsWith('.d.ts')) copy(join(folder, file), join(home, folder, file))
  const addon = `prebuilds/linux-${process.arch}/dfs.node`
  copy(existsSync(addon) ? addon : 'mount/native/build/Release/dfs.node', join(home, addon))
  copyModules(modules, home)
  copy('.ci/package/dfs', join(tree, 'bin/dfs'), 0o755)
  mkdirSync(join(tree, 'sbin'))
  symlinkSync('../bin/dfs', join(tree, 'sbin/mount.dfs'))
}

/** Runs the program in the tree, which also proves that it starts. */
function addCompletions(tree) {
  for (const [shell, path] of [
    ['bash', 'bash-completion/completions/dfs'],
    ['zsh', 'zsh/site-functions/_dfs'],
    ['fish', 'fish/vendor_completions.d/dfs.fish'],
  ])
    write(join(tree, 'share', path), output(join(tree, 'bin/dfs'), ['completion', shell], { cwd: tree }))
}

async function addManual(tree, modules, { version, date }) {
  const page = output(process.execPath, ['dist/test/docs/commands-page.js', '--man', version, date.toISOString()])
  write(join(tree, 'share/man/man1/dfs.1.gz'), gzipSync(page, { level: 9 }))
  write(join(tree, 'share/man/man8/mount.dfs.8.gz'), gzipSync(readFileSync('.ci/package/mount.dfs.8'), { level: 9 }))
  const docs = join(tree, 'share/doc/dfs')
  for (const file of ['README.md', 'CHANGELOG.md', 'CONTRIBUTING.md']) copy(file, join(docs, file))
  for (const file of filesIn('docs')) copy(join('docs', file), join(docs, 'docs', file))
  write(join(docs, 'copyright'), await licenses(modules))
}

/** Opens a drive with the program in the tree. This fails if node_modules was built for a different version of Node. */
function tryProgram(tree, work) {
  const options = { cwd: work, env: { HOME: work, DFS_DISCOVERY: 'none' } }
  for (const command of ['create', 'fsck']) output(join(tree, 'bin/dfs'), [command], options)
}

/** sharp is optional for npm, so its binaries may be missing without any error from `npm ci`. */
function tryThumbnails(tree) {
  const home = join(tree, 'lib/dfs')
  output(join(home, 'node'), ['-e', 'require("sharp"); require("exif-reader")'], { cwd: home })
}

function buildTarball(work, name, date) {
  const file = join(OUT, `${name}.tar.gz`)
  const neutral = ['--owner=0', '--group=0', '--numeric-owner', '--sort=name', `--mtime=@${Math.floor(date / 1000)}`]
  output('tar', [...neutral, '-C', work, '-czf', file, name])
  return file
}

function report(file) {
  console.log(`Wrote ${file} (${Math.round(statSync(file).size / 1e6)} MB).`)
}

process.umask(0o022)
const work = mkdtempSync(join(tmpdir(), 'dfs-package-'))
try {
  requireStandaloneNode()
  const { version, date } = release()
  const name = `dfs-${version}-linux-${process.arch}`
  const tree = join(work, name)
  const modules = runtimeModules()
  addProgram(tree, modules)
  tryProgram(tree, work)
  tryThumbnails(tree)
  addCompletions(tree)
  await addManual(tree, modules, { version, date })
  rmSync(OUT, { recursive: true, force: true })
  mkdirSync(OUT)
  report(buildTarball(work, name, date))
  if (hasProgram('dpkg-deb')) {
    const root = join(work, 'debian/dfs')
    mkdirSync(root, { recursive: true })
    renameSync(tree, join(root, 'usr'))
    report(buildDeb({ work, root, version, date, out: OUT }))
  } else {
    console.log('Skipped the .deb, because dpkg-deb is not installed.')
  }
} catch (error) {
  if (!(error instanceof PackageError)) throw error
  console.error(`dfs: ${error.message}`)
  process.exitCode = 1
} finally {
  rmSync(work, { recursive: true, force: true })
}
