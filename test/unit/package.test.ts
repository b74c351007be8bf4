/**
 * Checks which files the package contains, and that the programs in docs/reference/library.md type-check, run, and print the
 * documented output.
 */
import test from 'brittle'
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { must, run, type Ran } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const ROOT = resolve(import.meta.dirname, '../../..')
const PACKAGE_IMPORT = /(?:^(?:import|export) .*from |^import |\bimport\()'(?!node:)((?:@[^/']+\/)?[^./'][^/']*)/gm

/** Each program, and what it prints. */
function programs(): { code: string; output: string }[] {
  const page = readFileSync(join(ROOT, 'docs/reference/library.md'), 'utf8')
  return [...page.matchAll(/```ts\n([^]*?)```\s+```text\n([^]*?)```/g)].map(([, code, output]) => ({
    code: code,
    output: output,
  }))
}

test('the programs of docs/reference/library.md have types, and do what it says', async (t) => {
  const dir = scratchDir(t)
  mkdirSync(join(dir, 'node_modules'))
  symlinkSync(ROOT, join(dir, 'node_modules/dfs'))
  writeFileSync(join(dir, 'package.json'), '{ "type": "module" }')
  const all = programs()
  t.ok(all.length >= 5, `${all.length} programs`)
  all.forEach(({ code }, i) => writeFileSync(join(dir, `${i}.ts`), code))
  const options = [
    '--ignoreConfig',
    '--strict',
    '--skipDefaultLibCheck',
    '--module',
    'nodenext',
    '--target',
    'esnext',
    '--types',
    'node',
    '--typeRoots',
    join(ROOT, 'node_modules/@types'),
    '--preserveSymlinks',
  ]
  await must(process.execPath, [
    join(ROOT, 'node_modules/@typescript/native/bin/tsc'),
    ...options,
    ...all.map((_, i) => join(dir, `${i}.ts`)),
  ])
  const store = join(dir, 'store')
  await (await Drive.create(store)).close()
  for (const [i, { output }] of all.entries()) {
    const printed = await must(process.execPath, [join(dir, `${i}.js`)], { env: { ...process.env, DFS_STORE: store } })
    t.is(printed, output, `program ${i + 1}`)
  }
})

/**
 * Expands `files` in package.json, which has folders and patterns with one asterisk. npm adds package.json, README and
 * LICENSE.
 */
function packed(): string[] {
  const { files } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { files: string[] }
  return files.flatMap((named) => {
    if (named.includes('*'))
      return readdirSync(join(ROOT, dirname(named)))
        .map((name) => join(dirname(named), name))
        .filter((path) => path.endsWith(named.slice(named.indexOf('*') + 1)))
    if (statSync(join(ROOT, named)).isFile()) return [named]
    return readdirSync(join(ROOT, named), { recursive: true, encoding: 'utf8' })
      .map((name) => join(named, name))
      .filter((path) => statSync(join(ROOT, path)).isFile())
  })
}

test('the package has what runs, and nothing else', (t) => {
  const names = packed()
  for (const needed of [
    'bin/launch.cjs',
    'dist/bin/dfs.js',
    'dist/bin/daemon.js',
    'dist/packed/command-line.js',
    'dist/packed/daemon-process.js',
    'dist/lib/client/index.js',
    'dist/lib/client/index.d.ts',
    'dist/lib/gateway/page/index.html',
    'mount/native/install.mjs',
    'mount/native/session.c',
    'prebuilds/linux-x64/dfs.node',
    'prebuilds/linux-arm64/dfs.node',
  ])
    t.ok(names.includes(needed), needed)
  t.alike(
    names.filter((name) => /^dist\/test\/|(?<!\.d)\.tsx?$|\.tsbuildinfo$/.test(name)),
    [],
    'no sources and no tests',
  )
  const compiled = names.filter(
    (name) => /^dist\/.*\.js$/.test(name) && !/^dist\/(packed|lib\/gateway\/page)\//.test(name),
  )
  t.alike(
    compiled.filter((name) => !existsSync(join(ROOT, name.replace(/^dist\/(.*)\.js$/, '$1.ts')))),
    [],
    'nothing without a source',
  )
})

test('every package that the program imports is a dependency', (t) => {
  const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as Record<string, object>
  const declared = Object.keys({ ...manifest.dependencies, ...manifest.optionalDependencies })
  const imported = packed()
    .filter((name) => /^dist\/(?!packed|lib\/gateway\/page\/).*\.js$/.test(name))
    .flatMap((name) => [...readFileSync(join(ROOT, name), 'utf8').matchAll(PACKAGE_IMPORT)])
    .map(([, name]) => name)
  t.ok(imported.includes('commander'))
  t.alike([...new Set(imported.filter((name) => !declared.includes(name)))], [])
})

test('only lib/util/sqlite.ts loads better-sqlite3, which reads its settings once', (t) => {
  const dist = join(ROOT, 'dist')
  const loadsSqlite = (name: string): boolean =>
    /\b(from |import\(|require\()'better-sqlite3/.test(readFileSync(join(dist, name), 'utf8'))
  const modules = readdirSync(dist, { recursive: true, encoding: 'utf8' }).filter((name) =>
    /^(bin|lib|mount|test)\/.*\.js$/.test(name),
  )
  t.ok(modules.includes('lib/util/sqlite.js'))
  t.alike(modules.filter(loadsSqlite), [])
})

test('npx does not build a clone that is already built', async (t) => {
  const env = { npm_command: 'exec' }
  const dir = scratchDir(t)
  const prepare = (): Promise<Ran> => run(process.execPath, [join(ROOT, '.ci/prepare.mjs')], { cwd: dir, env })
  t.ok((await prepare()).stderr.includes('run npm ci'), 'without a build, it tries to build')
  mkdirSync(join(dir, 'dist/bin'), { recursive: true })
  writeFileSync(join(dir, 'dist/bin/dfs.js'), '')
  t.alike(await prepare(), { code: 0, signal: null, stdout: '', stderr: '' })
})

test('a build removes what was compiled from a source that is gone', async (t) => {
  const dir = scratchDir(t)
  const kept = ['dist/lib/here.js', 'dist/lib/here.d.ts', 'dist/lib/gateway/page/main-1.js', 'dist/test/program']
  const old = ['dist/lib/gone.js', 'dist/lib/gone.d.ts', 'dist/lib/room/gone.js']
  for (const file of ['lib/here.ts', ...kept, ...old]) {
    mkdirSync(dirname(join(dir, file)), { recursive: true })
    writeFileSync(join(dir, file), '')
  }
  await must(process.execPath, [join(ROOT, '.ci/remove-stale.mjs')], { cwd: dir })
  t.alike(
    [...kept, ...old, 'dist/lib/room'].filter((file) => existsSync(join(dir, file))),
    kept,
  )
})
