/** `dfs cluster`: three nodes on this machine, as a new user would run them. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { DeviceStatus } from '../../lib/api.js'
import { DFS } from '../helpers/cli.js'
import { askOwn } from '../helpers/http.js'
import { longTest } from '../helpers/long-test.js'
import { isMounted, processesOf } from '../helpers/mount.js'
import { run, type Ran } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const ARGS = ['--port', '4600']

interface Row {
  node: string
  isRunning: boolean
  url: string
  mountpoint: string | null
  peers: number
}
interface TestCluster {
  dir: string
  env: NodeJS.ProcessEnv
  dfs(args: string[], input?: string): Promise<Ran>
  ok(...args: string[]): Promise<string>
  rows(): Promise<Row[]>
}

function makeCluster(t: Assert): TestCluster {
  const home = scratchDir(t)
  const dir = join(home, 'dfs-cluster')
  // The user's NODE_ID and DFS_STORE must not leak into the nodes.
  const env = {
    PATH: process.env.PATH,
    HOME: home,
    TEST_RUN: process.env.TEST_RUN,
    NODE_ID: 'other',
    DFS_STORE: join(home, 'other'),
  }
  const dfs = (args: string[], input = '') =>
    run(process.execPath, [DFS, 'cluster', ...args], { cwd: home, env, input })
  t.teardown(
    async () => {
      if (existsSync(dir)) await dfs(['down', '--lazy', '--delete'])
    },
    { force: true, order: 1 },
  )
  const ok = async (...args: string[]) => {
    const { code, stdout, stderr } = await dfs(args)
    if (code !== 0) throw new Error(`dfs cluster ${args.join(' ')}: exit code ${code}\n${stderr}`)
    return stdout
  }
  return { dir, env, dfs, ok, rows: async () => (JSON.parse(await ok('status', '--json')) as { nodes: Row[] }).nodes }
}

/** Runs a cluster command, and sends Ctrl-C as soon as `isTime` returns true for the output so far. */
async function interrupted(
  { dir, env }: TestCluster,
  args: string[],
  isTime: (output: string) => boolean | Promise<boolean>,
): Promise<{ code: unknown; output: string }> {
  const child = spawn(process.execPath, [DFS, 'cluster', ...args], {
    cwd: join(dir, '..'),
    env,
    stdio: 'pipe',
    detached: true,
  })
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (part: Buffer) => {
      output += part.toString()
    })
  const ended = new Promise((resolve) => child.once('close', resolve))
  await until('the moment to interrupt', async () => child.exitCode !== null || (await isTime(output)))
  // A terminal sends SIGINT to the whole process group.
  if (child.exitCode === null) process.kill(-child.pid!, 'SIGINT')
  return { code: await ended, output }
}

const storeOf = (dir: string, { node }: Row) => join(dir, node, '.dfs')

longTest('three nodes: one dies and comes back, one leaves, all end', async (t) => {
  const cluster = makeCluster(t)
  t.is((await cluster.dfs(['status'])).code, 3, 'there is none yet')
  await cluster.ok('up', ...ARGS)
  const rows = await cluster.rows()
  t.alike(
    rows.map(({ node, isRunning, mountpoint }) => [node, isRunning, mountpoint]),
    [1, 2, 3].map((n) => [`node${n}`, true, join(cluster.dir, `node${n}`, 'drive')]),
  )
  await until('all are connected', async () => (await cluster.rows()).every(({ peers }) => peers === 2))
  writeFileSync(join(cluster.dir, 'node1/drive/a'), 'of node1')
  await until(
    'it is on the others',
    async () => (await askOwn(storeOf(cluster.dir, rows[2]), 'GET', '/files/a')).body.toString() === 'of node1',
  )

  await cluster.ok('kill', '2')
  t.alike(
    (await cluster.rows()).map(({ isRunning }) => isRunning),
    [true, false, true],
  )
  t.absent(isMounted(join(cluster.dir, 'node2/drive')), 'nothing dead is left mounted')
  t.is((await cluster.dfs(['kill', '2'])).code, 3)
  t.ok((await cluster.dfs(['remove', '1'])).stderr.includes('dfs cluster start 2'))
  await cluster.ok('start', '2')
  t.is(readFileSync(join(cluster.dir, 'node2/drive/a'), 'utf8'), 'of node1')

  // So far this file is only on node 1.
  const large = randomBytes(24 << 20)
  writeFileSync(join(cluster.dir, 'node1/drive/large'), large)
  const isLeaving = async () =>
    (await askOwn(storeOf(cluster.dir, rows[1]), 'GET', '/api/devices'))
      .json<DeviceStatus[]>()
      .some(({ placement }) => placement?.isLeaving)
  const { code, output } = await interrupted(cluster, ['remove', '1'], isLeaving)
  t.alike([code, output.includes('node1 was not removed')], [130, true], output)
  t.absent(await isLeaving(), 'it is as before')
  t.is((await cluster.rows()).length, 3)

  await cluster.ok('remove', '1')
  t.ok(
    (await askOwn(storeOf(cluster.dir, rows[1]), 'GET', '/files/large')).body.equals(large),
    'others have what it alone had',
  )
  t.alike(
    (await cluster.rows()).map(({ node }) => node),
    ['node2', 'node3'],
  )
  t.absent(existsSync(join(cluster.dir, 'node1')))
  t.is((await askOwn(storeOf(cluster.dir, rows[1]), 'GET', '/files/a')).body.toString(), 'of node1')

  await cluster.ok('down')
  t.alike(
    (await cluster.rows()).map(({ isRunning }) => isRunning),
    [false, false],
  )
  await cluster.ok('down', '--delete')
  t.absent(existsSync(cluster.dir))
})

longTest(
  'the tour kills the node that got the file, and gets it from another; ctrl-C leaves all nodes running',
  async (t) => {
    const cluster = makeCluster(t)
    // The first run creates the nodes.
    for (const [moment, ...args] of [['2. Uploaded', ...ARGS], ['(yes/y)']]) {
      const { code, output } = await interrupted(cluster, ['tour', '--no-mount', ...args], (said) =>
        said.includes(moment),
      )
      t.is(code, 130, output)
      t.ok(output.includes('dfs cluster down --delete'), 'it says how to go on')
      t.ok((await cluster.rows()).every(({ isRunning }) => isRunning))
    }
    const { code, stdout, stderr } = await cluster.dfs(['tour', '--no-mount'], 'y\n')
    t.is(code, 0, stderr)
    t.ok(stdout.includes('Do you want to download the file? (yes/y)'))
    t.ok([...stdout.matchAll(/^ {3}\w{12} +\d+ KiB +node\d/gm)].length > 2, 'which node holds which chunk')
    const [, before, after] = /uploaded +sha256 (\w{64})\n +downloaded +sha256 (\w{64})/.exec(stdout) ?? []
    t.ok(before !== undefined && before === after, 'the same content')
    t.ok(
      (await cluster.rows()).every(({ isRunning, mountpoint }) => isRunning && mountpoint === null),
      'the dead one runs again',
    )
  },
)

test('ctrl-C leaves nothing; what is wrong is refused', async (t) => {
  const cluster = makeCluster(t)
  const child = spawn(process.execPath, [DFS, 'cluster', 'up', ...ARGS], {
    cwd: join(cluster.dir, '..'),
    env: cluster.env,
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const ended = new Promise((resolve) => child.once('close', resolve))
  child.stdout.once('data', () => child.kill('SIGINT'))
  t.is(await ended, 130)
  t.absent(existsSync(cluster.dir))
  for (const n of [1, 2, 3]) t.alike(processesOf(join(cluster.dir, `node${n}`, '.dfs')), [])
  for (const args of [
    ['up', '0'],
    ['up', 'many'],
    ['sideways'],
    ['status', '--lazy'],
    ['up', '--port', '0'],
    ['up', '--replication', 'none'],
  ])
    t.is((await cluster.dfs(args)).code, 2, args.join(' '))
  t.absent(existsSync(cluster.dir), 'nor does a failed start')
  t.is((await cluster.dfs(['up', '--dir', '..'])).code, 2, 'a folder with other files')
})
