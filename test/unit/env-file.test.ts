/** .env files as people write them, and as editors, Docker and shells pass them on. */
import test from 'brittle'
import { spawn } from 'node:child_process'
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { loadConfig } from '../../lib/config.js'
import { parseEnv } from '../helpers/env-file.js'
import { must } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const ENV = { HOME: '/home/u', DATA: '/data' }

test('values: quotes of any kind, variables, and what is left behind them', (t) => {
  const stores = {
    'DFS_STORE=$HOME/drive': '/home/u/drive',
    'DFS_STORE="${HOME}/drive"': '/home/u/drive',
    'DFS_STORE="$HOME"/drive': '/home/u/drive',
    "DFS_STORE='/a$b'": '/a$b',
    'DFS_STORE=${NONE:-/srv}/drive': '/srv/drive',
    'BASE=$DATA/dfs\nDFS_STORE=$BASE/one': '/data/dfs/one',
    'DFS_STORE=\u201c/srv/drive\u201d': '/srv/drive',
    'DFS_STORE=\u201e/srv/drive\u201c': '/srv/drive',
    'DFS_STORE="/srv/drive";': '/srv/drive',
    'DFS_STORE=/srv/drive;': '/srv/drive',
    'DFS_STORE=/srv/my drive': '/srv/my drive',
    'DFS_STORE=/srv/my\\ drive # here': '/srv/my drive',
    'DFS_STORE: /srv/drive': '/srv/drive',
    'dfs_store=/srv/drive': '/srv/drive',
    '"DFS_STORE": "/srv/drive",': '/srv/drive',
    'set DFS_STORE=/srv/drive': '/srv/drive',
    '\ufeffDFS_STORE=/srv/drive\r\nNODE_PORT=1': '/srv/drive',
    "DFS_STORE=/home/o'brien/x": "/home/o'brien/x",
  }
  for (const [text, store] of Object.entries(stores)) t.is(parseEnv(text, ENV).DFS_STORE, store, text)
  t.is(parseEnv('NODE_ID=$HOSTNAME', {}).NODE_ID, hostname())
  t.alike(
    parseEnv('node_id=x\n#DFS_STORE=/no\n;DFS_STORE=/no\nDFS_STORE_DIR=/no', ENV),
    {},
    'names of others, and comments',
  )
})

test('what cannot be obeyed is named, and only where it matters', async (t) => {
  const cwd = scratchDir(t)
  const at = (text: string | Buffer, env: NodeJS.ProcessEnv = {}): ReturnType<typeof loadConfig> => {
    writeFileSync(join(cwd, '.env'), text)
    return loadConfig({ env: { ...ENV, ...env }, cwd })
  }
  for (const line of ['DFS_STORE="/srv/drive', 'DFS_STORE=$NONE/drive', 'DFS_STORE=$(pwd)/drive']) {
    t.is(await codeOf(() => at(line)), 'USAGE', line)
    await t.exception(() => at(`\n${line}`), /DFS_STORE in .*\.env, line 2: /)
    t.is(at(line, { DFS_STORE: '/other' }).store, '/other')
  }
  for (const line of [
    'DFS_STROE=/x',
    'DFS_STORE /x',
    'DFS_KEYFILE=x',
    'DFS_NODE=http://nas:4000',
    'DFS_TOKEN=x',
    'DFS_PASSPHRASE=x',
    `#${'x'.repeat(2 ** 20)}`,
  ]) {
    const { notices } = at(line)
    t.ok(notices.length === 1 && notices[0].includes(join(cwd, '.env')), line.slice(0, 30))
  }
  t.alike(
    at('DFSROOT=/x\nMY_STORE=1\nDFS_ROOT_SERVER=x', {
      DFS_DEBUG: '1',
      DFS_ASIDE_AFTER_MS: '1',
      DFS_EVICT_AFTER_MS: '1',
    }).notices,
    [],
    'names of others',
  )
  t.is(at('', { DFS_STROE: '/x' }).notices.length, 1)
})

test('invalid bytes matter only in a value that dfs uses', async (t) => {
  const cwd = scratchDir(t)
  const at = (text: string, encoding: BufferEncoding, env: NodeJS.ProcessEnv = {}): ReturnType<typeof loadConfig> => {
    writeFileSync(join(cwd, '.env'), text, encoding)
    return loadConfig({ env: { ...ENV, ...env }, cwd })
  }
  // The value is UTF-8, and the rest Latin-1.
  const { store, notices } = at('# B\xfcro\nGREETING=Gr\xfc\xdfe\nDFS_STORE=/srv/B\xc3\xbcro # \xe4', 'latin1')
  t.alike([store, notices], ['/srv/Büro', []])
  t.alike(at('OTHER=1\r\n', 'utf16le').notices, [])
  for (const [text, encoding] of [
    ['\nDFS_STORE=/srv/Büro', 'latin1'],
    ['BASE=/srv/Büro\nDFS_STORE=$BASE/drive', 'latin1'],
    ['OTHER=1\r\nDFS_STORE=/srv/drive\r\n', 'utf16le'],
  ] as const) {
    await t.exception(() => at(text, encoding), /DFS_STORE in .*\.env, line 2: the value is not valid UTF-8/)
    t.is(at(text, encoding, { DFS_STORE: '/other' }).store, '/other')
  }
})

test('a file in UTF-16, a long one, a named pipe, a folder', async (t) => {
  const cwd = scratchDir(t)
  const path = join(cwd, '.env')
  const store = (): string => loadConfig({ env: ENV, cwd }).store
  writeFileSync(path, Buffer.from('\ufeffDFS_STORE=/srv/drive\r\n', 'utf16le'))
  t.is(store(), '/srv/drive')
  writeFileSync(path, `${'# a long comment\n'.repeat(10_000)}DFS_STORE=/srv/drive\n`)
  t.is(store(), '/srv/drive')
  rmSync(path)
  await must('mkfifo', [path])
  t.ok(/named pipe/.test(loadConfig({ env: ENV, cwd }).notices[0]), 'nobody writes to it')
  // A password manager provides the file in this way.
  const writer = spawn('sh', ['-c', 'sleep 0.1; echo DFS_STORE=/srv/drive >"$1"', 'sh', path], { stdio: 'ignore' })
  t.teardown(() => writer.kill(), { force: true })
  t.is(store(), '/srv/drive')
  rmSync(path)
  symlinkSync('/dev/null', path)
  t.is(store(), '/home/u/.local/share/dfs')
  rmSync(path)
  mkdirSync(path)
  t.is(store(), '/home/u/.local/share/dfs')
})

test('variables as shells and Docker hand them on', (t) => {
  const store = (value: string): string => loadConfig({ env: { ...ENV, DFS_STORE: value }, cwd: '/' }).store
  for (const value of ['/srv/drive\r', '"/srv/drive"', "'/srv/drive'", ' /srv/drive\n'])
    t.is(store(value), '/srv/drive', JSON.stringify(value))
  t.is(store('$HOME/drive'), '/home/u/drive')
  t.is(store('/srv/a$b'), '/srv/a$b')
})

test('a drive that lies in a folder named like the value stays in use', (t) => {
  const cwd = scratchDir(t)
  writeFileSync(join(cwd, '.env'), 'DFS_STORE=$HOME/drive\n')
  const env = { HOME: join(cwd, 'home') }
  t.is(loadConfig({ env, cwd }).store, join(cwd, 'home/drive'))
  mkdirSync(join(cwd, '$HOME/drive'), { recursive: true })
  writeFileSync(join(cwd, '$HOME/drive/keys'), '')
  t.is(loadConfig({ env, cwd }).store, join(cwd, '$HOME/drive'))
})
