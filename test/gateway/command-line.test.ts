/** dfs --node: running commands on the drive of another machine. */
import test from 'brittle'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { COMMANDS } from '../../bin/commands/index.js'
import { readFile } from '../../lib/client/whole-file.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { makeCli } from '../helpers/cli.js'
import { httpNode } from '../helpers/http.js'

test('the commands on files work on the drive of a node, with a token', async (t) => {
  const node = await httpNode(t)
  const cli = makeCli(t)
  const url = `http://${node.server.address}`
  const { secret } = createToken(node.access, { mayWrite: true })
  const far = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cli.dfs(args, { env: { DFS_NODE: url, DFS_TOKEN: secret, DFS_STORE: '' } })
    if (code !== 0 || stderr !== '') throw new Error(`dfs ${args.join(' ')}: ${code} ${stderr}`)
    return stdout
  }
  mkdirSync(join(cli.dir, 'photos/2024'), { recursive: true })
  writeFileSync(join(cli.dir, 'photos/2024/a.txt'), 'first\n')
  await far('mkdir', '/backup')
  await far('put', '-r', 'photos', '/backup')
  t.is((await readFile(node.drive, '/backup/photos/2024/a.txt')).toString(), 'first\n')
  t.is(await far('cat', '/backup/photos/2024/a.txt'), 'first\n')
  await far('mv', '/backup/photos/2024/a.txt', '/backup/b.txt')
  t.alike((await far('ls', '/backup')).trim().split('\n').sort(), ['b.txt', 'photos'])
  await far('get', '/backup/b.txt', 'back.txt')
  t.is(readFileSync(join(cli.dir, 'back.txt'), 'utf8'), 'first\n')
  await far('rm', '-r', '/backup/photos')
  t.is((JSON.parse(await far('status', '--json')) as { drive: string }).drive, (await node.drive.status()).drive)
  t.ok((await far('fsck')).includes('no problems found'))
  t.is(
    (await cli.dfs(['--node', url, 'ls'], { env: { DFS_TOKEN: secret } })).stdout,
    'backup\n',
    'the option does the same',
  )
  t.ok((await cli.fails('--node', url, 'ls'))[1].includes('DFS_TOKEN'), 'the same user needs a token too')
  t.alike(node.faults, [])
})

test('commands about this machine refuse a node, and all others take one', async (t) => {
  const cli = makeCli(t)
  const args: Record<string, string[]> = {
    adopt: ['x'],
    join: ['dfs1-x'],
    mount: ['x'],
    unmount: ['x'],
    umount: ['x'],
    http: ['on'],
    s3: ['on'],
    webdav: ['on'],
    verify: ['x', 'y'],
    token: ['list'],
    service: ['status'],
    completion: ['bash'],
  }
  const refusing = [
    'alerts',
    'create',
    'join',
    'mount',
    'unmount',
    'umount',
    'key',
    'serve',
    'http',
    's3',
    'webdav',
    'verify',
    'token',
    'web',
    'share',
    'service',
    'restart',
    'stop',
    'bootstrap',
    'completion',
    'cluster',
    'doctor',
    'invite',
    'discard',
    'passphrase',
    'adopt',
  ]
  for (const name of refusing) {
    const [code, message] = await cli.fails('--node', 'http://127.0.0.1:1', name, ...(args[name] ?? []))
    t.alike([code, message], [2, `dfs ${name} works only on this machine, not on a remote device; remove --node`])
  }
  const reading: Record<string, string[]> = {
    cat: ['/a'],
    put: ['x', '/'],
    get: ['/a', 'x'],
    rm: ['/a'],
    mv: ['/a', '/b'],
    mkdir: ['/a'],
    log: ['/a'],
    restore: ['/a', '--at', '1d'],
    undo: ['--since', '1h'],
    pin: ['/a'],
    unpin: ['/a'],
    evict: ['/a'],
    upload: ['x', '/'],
    download: ['/a', 'x'],
    delete: ['/a'],
    records: ['list'],
  }
  for (const { name } of COMMANDS) {
    if (refusing.includes(name)) continue
    const [code, message] = await cli.fails('--node', 'http://127.0.0.1:1', name, ...(reading[name] ?? []))
    t.is(code, 1, name)
    t.ok(message.startsWith('cannot connect to http://127.0.0.1:1 (ECONNREFUSED); '), `${name}: ${message}`)
  }
})

test('a token that may not, an address that is none', async (t) => {
  const node = await httpNode(t)
  const cli = makeCli(t)
  const env = {
    DFS_NODE: `http://${node.server.address}`,
    DFS_TOKEN: createToken(node.access, { folder: '/in' }).secret,
    DFS_STORE: '',
  }
  const refused = await cli.dfs(['ls', '/'], { env })
  t.is(refused.code, 1)
  t.is(refused.stderr, 'dfs: the token does not grant access to this path\n')
  t.alike(await cli.fails('--node', 'nas:4000', 'ls'), [
    2,
    "expected the URL of a remote device, such as https://nas.local:4000, not 'nas:4000'",
  ])
  t.is((await cli.fails('--node', 'http://127.0.0.1:1', '--store', 'x', 'ls'))[0], 2)
  const { stderr } = await cli.dfs(['stop'], { env })
  t.ok(stderr.includes('unset DFS_NODE'))
})
