/** Programs on two mounts that rely on strong order (cooperating.ts). */
import test from 'brittle'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { fileURLToPath } from 'node:url'
import { TestDevice } from '../helpers/devices.js'
import { HAS_ETCD, orderedPair } from '../helpers/etcd.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD }
const PROGRAM = fileURLToPath(new URL('cooperating.js', import.meta.url))
const JOBS = Array.from({ length: 100 }, (_, i) => `job${100 + i}`)

/** Runs the program on each device at once. Returns all lines that they print. */
async function together(devices: TestDevice[], what: string, folder: string, argument = ''): Promise<string[]> {
  await devices[0].ok('sync')
  const listing = (device: TestDevice) => readdirSync(device.path(folder), { recursive: true }).sort().join()
  await until('all have the folder', () => devices.every((device) => listing(device) === listing(devices[0])))
  const children = devices.map((device) =>
    spawn(process.execPath, [PROGRAM, what, device.path(folder), argument], { stdio: ['pipe', 'pipe', 'inherit'] }),
  )
  const ended = Promise.all(children.map((child) => once(child, 'close')))
  const outputs = children.map(() => '')
  await Promise.all(
    children.map((child, i) =>
      once(
        child.stdout.on('data', (part: Buffer) => {
          outputs[i] += part.toString()
        }),
        'data',
      ),
    ),
  )
  for (const child of children) child.stdin.on('error', () => {}).end('go')
  if ((await ended).some(([code]) => code !== 0)) throw new Error(`${what} has failed`)
  return outputs.flatMap((text) => text.split('\n')).filter((line) => line !== '' && line !== 'ready')
}

test('changes arrive in the order in which they were made, and of two renames one succeeds', WITH_ETCD, async (t) => {
  const { a, b } = await orderedPair(t)
  for (const [what, bytes] of [
    ['count', '0'],
    ['count', '50000'],
    ['replace', ''],
  ]) {
    const folder = what + bytes
    mkdirSync(a.path(folder, 'locks'), { recursive: true })
    writeFileSync(a.path(folder, 'counter'), '0')
    const values = (await together([a, b], what, folder, bytes)).map(Number).sort((x, y) => x - y)
    t.alike(
      values,
      values.map((_, i) => i + 1),
      `no step is lost: ${what} ${bytes}`,
    )
  }

  writeFileSync(a.path('marker'), '0')
  const open = openSync(a.path('still open'), 'w')
  for (let i = 1; i <= 5; i++) {
    writeSync(open, Buffer.alloc(100_000, i))
    writeFileSync(a.path('marker'), String(i))
    await until('the marker has come', () => readFileSync(b.path('marker'), 'utf8') === String(i))
    // A change on this mount waits until the kernel has been notified of all earlier changes.
    mkdirSync(b.path(`seen ${i}`))
    t.is(readFileSync(b.path('still open')).length, i * 100_000, 'a small write does not overtake a large one')
  }
  closeSync(open)

  for (const part of ['new', 'cur']) mkdirSync(a.path('queue', part), { recursive: true })
  for (const job of JOBS) writeFileSync(a.path('queue/new', job), '')
  t.alike((await together([a, b], 'consume', 'queue')).sort(), JOBS, 'each job is taken once')

  const removed = openSync(a.path('marker'), 'r')
  rmSync(a.path('marker'))
  t.is(readFileSync(`/proc/self/fd/${removed}`, 'utf8'), '5', 'a file without a name can be opened again')
  closeSync(removed)
})

test(
  'with cto a file that was closed on one device is up to date when it is opened on another',
  WITH_ETCD,
  async (t) => {
    const { cluster, a, b } = await orderedPair(t, '-o', 'cto')
    await until('both reach the cluster', () =>
      [a, b].every((device) => {
        mkdirSync(device.path(device.name), { recursive: true })
        return true
      }),
    )
    const stale: string[] = []
    const check = (path: string, text: string) => {
      if (!existsSync(b.path(path)) || readFileSync(b.path(path), 'utf8') !== text)
        stale.push(`${path}: ${text.trim()}`)
    }
    for (let i = 0; i < 30; i++) {
      const text = String(i).padEnd([3, 5000, 40, 30_000][i % 4])
      writeFileSync(a.path('rewritten'), text)
      check('rewritten', text)
      writeFileSync(a.path('temporary'), text)
      renameSync(a.path('temporary'), a.path('replaced'))
      check('replaced', text)
      rmSync(a.path('folder'), { recursive: true, force: true })
      if (existsSync(b.path('folder/new'))) stale.push('a removed file')
      mkdirSync(a.path('folder'))
      writeFileSync(a.path('folder/new'), text)
      check('folder/new', text)
    }
    t.alike(stale, [])
    await cluster.kill(0)
    await t.exception(() => statSync(b.path('rewritten')), /EIO/, 'without the cluster it gives no old content')
    cluster.run(0)
    t.ok(await until('it is back', () => statSync(b.path('rewritten'))))
  },
)

test('cto is refused where it cannot hold', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.ok('create')
  const { code, stderr } = await a.dfs(['mount', '-o', 'cto', a.dir])
  t.is(code, 2)
  t.ok(stderr.includes('strong order'), stderr)
})
