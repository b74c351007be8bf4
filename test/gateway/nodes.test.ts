/** Nodes as users set them up: a folder with a .env file, `dfs serve` running in it, and curl. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import type { DriveStatus } from '../../lib/api.js'
import { DFS, runDfs } from '../helpers/commands.js'
import { TestDevice } from '../helpers/devices.js'
import { accessOf, ask, askOwn, statusAfterSending, writerOf, type Answer, type Question } from '../helpers/http.js'
import { freePort } from '../helpers/ports.js'
import { shell, sleep, type Ran } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const GATE_NONCE_BYTES = 32

interface Folder {
  dir: string
  port: number
  dfs(...args: string[]): Promise<Ran>
  serve(): Promise<Served>
}
interface Served {
  said(): string
  end(): Promise<number | null>
}

function askNode({ dir }: Folder, method: string, path: string, question?: Question): Promise<Answer> {
  return askOwn(join(dir, '.dfs'), method, path, question)
}

/** Creates a folder whose .env has a free port and `lines`. `home` is the user's home directory. */
async function folder(t: Assert, home: string, name: string, lines: string[] = []): Promise<Folder> {
  const dir = join(home, name)
  const port = await freePort()
  mkdirSync(dir)
  writeFileSync(join(dir, '.env'), [`NODE_PORT=${port}`, `NODE_ID=${name}`, ...lines, ''].join('\n'))
  const env = {
    PATH: process.env.PATH,
    HOME: home,
    DFS_DISCOVERY: 'none',
    NODE_HOST: '127.0.0.1',
    TEST_RUN: process.env.TEST_RUN,
  }
  return {
    dir,
    port,
    dfs: (...args) => runDfs(DFS, args, { cwd: dir, env }),
    async serve() {
      const child = spawn(process.execPath, [DFS, 'serve'], { cwd: dir, env, stdio: ['ignore', 'pipe', 'pipe'] })
      const ended = new Promise<number | null>((resolve) => child.once('close', resolve))
      const end = () => {
        child.kill('SIGTERM')
        return ended
      }
      t.teardown(end, { force: true, order: 1 })
      let output = ''
      for (const stream of [child.stdout, child.stderr])
        stream.on('data', (b: Buffer) => {
          output += b.toString()
        })
      await until('it serves HTTP', () => {
        if (child.exitCode !== null) throw new Error(output)
        return output.includes('HTTP: http://')
      })
      return { said: () => output, end }
    },
  }
}

test('a folder with a .env is a node, and curl uploads to it; the next one joins with the key file', async (t) => {
  const home = scratchDir(t)
  const first = await folder(t, home, 'node1', ['REPLICATION_FACTOR=3'])
  const served = await first.serve()
  t.ok(existsSync(join(first.dir, '.dfs/keys')), 'with a store of its own')
  const photo = randomBytes(3_000_000)
  writeFileSync(join(first.dir, 'photo.jpg'), photo)
  const answer = JSON.parse(
    await shell(`curl -sS -X POST -F 'file=@photo.jpg' http://localhost:${first.port}/upload`, { cwd: first.dir }),
  ) as { size: number }
  t.is(answer.size, photo.length)
  t.is((await ask(`127.0.0.1:${first.port}`, 'GET', '/files/photo.jpg')).status, 401)
  t.ok((await askNode(first, 'GET', '/files/photo.jpg')).body.equals(photo))
  t.is((await first.dfs('config', 'get', 'replication')).stdout, '3\n')

  writeFileSync(join(home, 'drive.key'), (await first.dfs('key')).stdout)
  const second = await folder(t, home, 'node2', ['DFS_KEY_FILE=../drive.key', `DFS_PEERS=127.0.0.1:${first.port}`])
  await second.serve()
  t.ok((await askNode(second, 'GET', '/files/photo.jpg')).body.equals(photo), 'it has the drive')
  const names = (await askNode(second, 'GET', '/api/devices')).json<{ name: string }[]>().map(({ name }) => name)
  t.alike(names.sort(), ['node1', 'node2'])

  t.is(await served.end(), 143)
  const env = readFileSync(join(first.dir, '.env'), 'utf8')
  const port = await freePort()
  writeFileSync(
    join(first.dir, '.env'),
    env.replace(/NODE_PORT=\d+/, `NODE_PORT=${port}`).replace('FACTOR=3', 'FACTOR=2'),
  )
  const again = await first.serve()
  t.is(
    (
      await ask(`127.0.0.1:${port}`, 'GET', '/files/photo.jpg', {
        headers: writerOf(await accessOf(join(first.dir, '.dfs'))),
      })
    ).status,
    200,
    'another port counts from the next start',
  )
  await until('what the drive has otherwise is said', () =>
    again.said().includes('change it with dfs config set replication 2'),
  )
})

test('a first node that has lost its store does not become a new drive', async (t) => {
  const home = scratchDir(t)
  const first = await folder(t, home, 'node1')
  const served = await first.serve()
  await askNode(first, 'PUT', '/files/kept', { body: 'text' })
  writeFileSync(join(home, 'drive.key'), (await first.dfs('key')).stdout)
  const second = await folder(t, home, 'node2', ['DFS_KEY_FILE=../drive.key', `DFS_PEERS=127.0.0.1:${first.port}`])
  const other = await second.serve()
  const hasFile = async (node: Folder) => (await askNode(node, 'GET', '/files/kept')).body.toString() === 'text'
  await until('the second node has the file', () => hasFile(second))
  await served.end()

  const [store, note, state, env] = ['.dfs', '.dfs-node', '../.local', '.env'].map((name) => join(first.dir, name))
  const lose = (...paths: string[]) => paths.forEach((path) => rmSync(path, { recursive: true, force: true }))
  const refusal = async () => (await first.dfs('serve')).stderr
  lose(store)
  renameSync(note, `${note}.away`)
  t.ok((await refusal()).includes('is missing'), 'the home folder remembers it')
  renameSync(`${note}.away`, note)
  lose(state)
  t.ok((await refusal()).includes('is missing'), 'the folder of the node remembers it')
  t.is((await first.dfs('--store', join(state, 'share/dfs'), 'create')).code, 0)
  t.ok((await refusal()).includes('is missing'), 'it does not serve the default drive instead')
  lose(state, note)
  const plain = readFileSync(env, 'utf8')
  const withPeer = `${plain}DFS_PEERS=127.0.0.1:${second.port}\n`
  writeFileSync(env, withPeer)
  t.ok((await refusal()).includes('is running'), 'a peer shows that the drive exists')
  t.absent(existsSync(join(store, 'keys')))

  writeFileSync(env, plain)
  const fresh = await first.serve()
  // By now, it would wait for seconds between its calls.
  await other.end()
  await second.serve()
  await until('without any sign, the calls of the other node are noticed', async () => {
    const { verdict } = (await askNode(first, 'GET', '/api/status')).json<DriveStatus>()
    return verdict?.code === 'other-drive'
  })
  await fresh.end()
  const known = () => readdirSync(join(state, 'state/dfs/stores')).length
  const before = known()
  t.is((await first.dfs('discard', '--yes', '--force')).code, 0)
  t.alike([existsSync(note), known()], [false, before - 1], 'a discard is no loss')

  writeFileSync(env, `${withPeer}DFS_KEY_FILE=../drive.key\n`)
  await first.serve()
  t.ok(await until('with the key file it joins again', () => hasFile(first)))
})

test("the compose file keeps the cluster's key when the first node has lost its volume", async (t) => {
  const dir = scratchDir(t)
  const compose = readFileSync(new URL('../../../docs/examples/compose.yaml', import.meta.url), 'utf8')
  const script = /- \|\n((?: {8}.*\n)+)/.exec(compose)![1].replaceAll(' /data', ' data').replaceAll(' /keys', ' keys')
  mkdirSync(join(dir, 'keys'))
  const dfs = `dfs() { XDG_STATE_HOME='${dir}/state' '${process.execPath}' '${DFS}' --store data "$@"; }`
  const start = () => shell(`set -e; ${dfs}\n${script}`, { cwd: dir })
  await start()
  const key = readFileSync(join(dir, 'keys/drive.key'), 'utf8')
  t.ok(key.startsWith('dfs1-'))
  rmSync(join(dir, 'data'), { recursive: true })
  await start()
  t.alike([readFileSync(join(dir, 'keys/drive.key'), 'utf8'), existsSync(join(dir, 'data'))], [key, false])
})

test('who has a drive in the default store keeps it, and is told how to get another', async (t) => {
  const home = scratchDir(t)
  const one = await folder(t, home, 'desk')
  t.is((await one.dfs('--store', join(home, '.local/share/dfs'), 'create')).code, 0)
  const served = await one.serve()
  t.ok(served.said().includes('add DFS_STORE=.dfs to .env'))
  t.absent(existsSync(join(one.dir, '.dfs')))
})

test('HTTP and the devices share one port', async (t) => {
  const node = await folder(t, scratchDir(t), 'node1')
  await node.serve()
  await t.test('who says nothing gets to the gate; what is no request gets no answer', (t) => checkGate(t, node))
  await t.test('a refused upload gets its response through the port for devices', (t) => checkRefusal(t, node))
  await t.test('other devices reach the node', (t) => checkDevice(t, node))
})

async function checkDevice(t: Assert, node: Folder): Promise<void> {
  const before = new TestDevice(t, 'before')
  await before.ok('join', (await node.dfs('key')).stdout.trim(), '--peer', `127.0.0.1:${node.port}`)
  await before.mount()
  writeFileSync(before.path('a'), 'of before')
  const hasFile = async () => (await askNode(node, 'GET', '/files/a')).body.toString() === 'of before'
  t.ok(await until('the node has its file', hasFile))
}

async function checkGate(t: Assert, node: Folder): Promise<void> {
  const talk = async (text: string, afterMs = 0) => {
    const socket = connect(node.port, '127.0.0.1')
    const parts: Buffer[] = []
    socket.on('data', (part: Buffer) => parts.push(part)).on('error', () => {})
    await sleep(afterMs)
    if (text !== '') socket.write(text)
    await until('an answer', () => parts.length > 0 || socket.destroyed)
    await sleep(50)
    socket.destroy()
    return Buffer.concat(parts)
  }
  t.is((await talk('')).length, GATE_NONCE_BYTES)
  t.is((await talk('\x00\x01')).length, GATE_NONCE_BYTES)
  t.ok(
    (await talk('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n', 1000)).toString().startsWith('HTTP/1.1 200'),
    'who types slowly',
  )
  t.ok((await talk('HELLO\r\n\r\n')).toString().startsWith('HTTP/1.1 400'))
  const long = `GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nX-Long: ${'x'.repeat(12_000)}\r\n\r\n`
  t.ok((await talk(long)).toString().startsWith('HTTP/1.1 200'), 'longer than what is read at the gate')
  // Connect and close without sending, as port scanners and health checks do.
  await Promise.all(
    Array.from(
      { length: 100 },
      () =>
        new Promise((resolve) => {
          const socket = connect(node.port, '127.0.0.1', () => socket.end())
          socket
            .on('error', () => {})
            .on('close', resolve)
            .resume()
        }),
    ),
  )
  await sleep(2500)
  t.is((await talk('\x00\x01')).length, GATE_NONCE_BYTES, 'who leaves at once counts no more')
  const foreign = await ask(`127.0.0.1:${node.port}`, 'GET', '/', { headers: { host: 'example.org' } })
  t.is(foreign.status, 421)
}

async function checkRefusal(t: Assert, node: Folder): Promise<void> {
  const url = `http://127.0.0.1:${node.port}/files/a`
  t.is(await statusAfterSending('PUT', url, { authorization: 'Bearer unknown' }, Buffer.alloc(48 << 20)), 401)
}
