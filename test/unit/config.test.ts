import test from 'brittle'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { loadConfig } from '../../lib/config.js'
import { parseEnv } from '../helpers/env-file.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const HOME = { HOME: '/home/u' }

test('the store: option, environment, .env file, XDG, home', (t) => {
  const cwd = scratchDir(t)
  writeFileSync(join(cwd, '.env'), 'DFS_STORE=from-file\nDFS_PASSPHRASE_FILE=~/pass\nOTHER=1\n')
  const env = { ...HOME, XDG_DATA_HOME: '/xdg', DFS_STORE: '/from-env' }
  const config = (options: { store?: string }, e: NodeJS.ProcessEnv, where = cwd) => {
    const { store, storeFrom } = loadConfig({ options, env: e, cwd: where })
    return [store, storeFrom]
  }
  t.alike(config({ store: 'x' }, env), [join(cwd, 'x'), 'option'])
  t.alike(config({}, env), ['/from-env', 'environment'])
  t.alike(config({}, HOME), [join(cwd, 'from-file'), '.env'])
  t.alike(config({}, { ...HOME, DFS_STORE: '' }), [join(cwd, 'from-file'), '.env'], 'an empty variable is none')
  t.alike(config({}, { ...HOME, XDG_DATA_HOME: '/xdg' }, '/'), ['/xdg/dfs', 'default'])
  t.alike(config({}, { ...HOME, XDG_DATA_HOME: 'relative' }, '/'), ['/home/u/.local/share/dfs', 'default'])
  t.alike(config({}, HOME, '/'), ['/home/u/.local/share/dfs', 'default'])
  t.alike(config({ store: '~/drive' }, HOME, '/'), ['/home/u/drive', 'option'])
  t.is(loadConfig({ env: HOME, cwd }).passphraseFile, '/home/u/pass')
})

test('the passphrase file: a path, or - for standard input; the device name', (t) => {
  t.is(loadConfig({ options: { passphraseFile: '-' }, env: HOME, cwd: '/' }).passphraseFile, '-')
  t.is(loadConfig({ env: { ...HOME, DFS_PASSPHRASE_FILE: 'p' }, cwd: '/tmp' }).passphraseFile, '/tmp/p')
  t.is(loadConfig({ env: HOME, cwd: '/' }).passphraseFile, undefined)
  t.is(loadConfig({ env: { ...HOME, NODE_ID: 'laptop' }, cwd: '/' }).deviceName, 'laptop')
})

test('an empty option is a mistake', async (t) => {
  t.is(await codeOf(() => loadConfig({ options: { store: '' }, env: HOME, cwd: '/' })), 'USAGE')
  t.is(await codeOf(() => loadConfig({ options: { passphraseFile: '' }, env: HOME, cwd: '/' })), 'USAGE')
})

test('.env: comments, quotes, export, and names of others', (t) => {
  t.alike(parseEnv('# DFS_STORE=/no\nexport DFS_STORE = "/a b#c" # why\r\nNODE_ID=\'x\'\nPATH=/evil\nnonsense\n=\n'), { DFS_STORE: '/a b#c', NODE_ID: 'x' })
  t.alike(parseEnv('DFS_STORE=/plain # comment'), { DFS_STORE: '/plain' })
  t.alike(parseEnv('DFS_STORE=/with#hash'), { DFS_STORE: '/with#hash' })
  t.alike(parseEnv('DFS_STORE=#nothing'), { DFS_STORE: '' })
})

test('the network: addresses, port, discovery, a DHT; option before environment before file', async (t) => {
  const cwd = scratchDir(t)
  writeFileSync(join(cwd, '.env'), 'NODE_PORT=1\nDFS_DISCOVERY=lan\nDFS_BOOTSTRAP=10.0.0.1:1\n')
  const network = (options: object, env: NodeJS.ProcessEnv = {}, where = cwd) => loadConfig({ options, env: { ...HOME, ...env }, cwd: where }).network
  t.alike(network({}), { peers: [], port: 1, bootstrap: ['10.0.0.1:1'], discovery: ['lan'] })
  t.alike(network({}, { NODE_PORT: '2', DFS_DISCOVERY: 'dht, lan', DFS_BOOTSTRAP: 'a:1, b:2' }), { peers: [], port: 2, bootstrap: ['a:1', 'b:2'], discovery: ['dht', 'lan'] })
  t.alike(network({ peer: ['[::1]:5', 'host:6'], port: '0', discovery: 'none' }, { NODE_PORT: '2' }), { peers: ['[::1]:5', 'host:6'], port: 0, bootstrap: ['10.0.0.1:1'], discovery: [] })
  t.alike(network({ peer: [' http://host:6/ '], port: ':5', discovery: 'LAN DHT' }, {}, '/'), { peers: ['host:6'], port: 5, discovery: ['dht', 'lan'] }, 'as people paste them')
  t.alike(network({}, {}, '/'), { peers: [], discovery: ['dht', 'lan'] })
  for (const options of [{ peer: ['host'] }, { peer: ['host:0'] }, { port: 'x' }, { port: '70000' }, { discovery: 'wan' }, { discovery: 'none,lan' }, { bootstrap: 'x', discovery: 'dht' }, { bootstrap: 'h:1', discovery: 'lan' }]) {
    t.is(await codeOf(() => network(options, {}, '/')), 'USAGE', JSON.stringify(options))
  }
  t.is(await codeOf(() => network({}, { DFS_DISCOVERY: 'everywhere' })), 'USAGE')
})

test('a .env that names a node gives its folder a store, unless a drive is in the default one', async (t) => {
  const home = scratchDir(t)
  const [cwd, data] = [join(home, 'node'), join(home, '.local/share/dfs')]
  for (const dir of [cwd, data]) mkdirSync(dir, { recursive: true })
  const at = (lines: string[], env: NodeJS.ProcessEnv = {}) => {
    writeFileSync(join(cwd, '.env'), lines.join('\n'))
    return loadConfig({ env: { HOME: home, ...env }, cwd })
  }
  const node = ['NODE_ID=a', 'NODE_PORT=4000']
  t.is(at(node).store, join(cwd, '.dfs'))
  t.ok(at(node).isNode)
  t.is(at(['NODE_PORT=4000']).store, data, 'a port alone names none')
  t.absent(at(['NODE_PORT=4000']).isNode)
  t.is(at(node, { DFS_STORE: '/other' }).store, '/other')
  writeFileSync(join(data, 'keys'), '')
  t.is(at(node).store, data)
  t.ok(at(node).isDefaultKept)
  t.is(at([...node, 'DFS_KEY_FILE=../key']).store, join(cwd, '.dfs'), 'there were no key files before')
  mkdirSync(join(cwd, '.dfs'))
  writeFileSync(join(cwd, '.dfs/keys'), '')
  t.is(at(node).store, join(cwd, '.dfs'))
  t.absent(at(node).isDefaultKept)

  const { network, keyFile } = at([...node, 'DFS_KEY_FILE=../key', 'DFS_PEERS=b:1, c:2', 'NODE_HOST=127.0.0.1'])
  t.alike([network.peers, network.host, keyFile], [['b:1', 'c:2'], '127.0.0.1', join(home, 'key')])
  t.is(await codeOf(() => at(['NODE_HOST=here'])), 'USAGE')
  t.is(await codeOf(() => at(['DFS_PEERS=here'])), 'USAGE')
})
