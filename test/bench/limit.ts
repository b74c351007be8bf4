/**
 * Whether a device with three peers keeps to its bandwidth limits: npm run bench -- limit [SECONDS]. The bytes are the
 * kernel's counts for all TCP connections of its daemon. Exits with 1 if a rate is more than 5 % off.
 */
import { randomBytes } from 'node:crypto'
import { mkdir, writeFile } from 'node:fs/promises'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { must, run, sleep } from '../helpers/run.js'
import { AWS, NO_S3, S3Server } from '../helpers/s3.js'
import { until } from '../helpers/until.js'

const KIB = 1024
const MIB = KIB * KIB
const SECONDS = Number(process.argv[2] ?? 20)
const ENV = { NODE_HOST: '127.0.0.1', ...AWS }
const SETTLE_MS = 2000
const TOLERANCE = 0.05

const teardowns: (() => unknown)[] = []
const owner = { teardown: (step: () => unknown) => void teardowns.unshift(step) }

interface Counts {
  up: number
  down: number
  atMs: number
}

async function countsOf(pid: number): Promise<Counts> {
  const sockets = (await must('ss', ['-tinpHO'])).split('\n').filter((line) => line.includes(`pid=${pid},`))
  const sum = (field: RegExp): number => sockets.reduce((n, line) => n + Number(field.exec(line)?.[1] ?? 0), 0)
  return { up: sum(/bytes_sent:(\d+)/), down: sum(/bytes_received:(\d+)/), atMs: performance.now() }
}

/** Sets a limit and resumes the device, measures while `meanwhile` runs, and pauses it again. */
async function measure(
  device: TestDevice,
  what: string,
  direction: 'up' | 'down',
  bytesPerS: number,
  meanwhile: () => Promise<unknown> = async () => {},
): Promise<void> {
  const { pid } = await device.status()
  await device.ok('limit', `--${direction}`, String(bytesPerS))
  await device.ok('resume')
  const working = meanwhile()
  await sleep(SETTLE_MS)
  const before = await countsOf(pid)
  await sleep(SECONDS * 1000)
  const after = await countsOf(pid)
  await device.ok('pause')
  await device.ok('limit', `--${direction}`, 'off')
  await working
  const rate = ((after[direction] - before[direction]) * 1000) / (after.atMs - before.atMs)
  const off = rate / bytesPerS - 1
  if (Math.abs(off) > TOLERANCE) process.exitCode = 1
  const kib = (bytes: number): string => `${Math.round(bytes / KIB)} KiB/s`
  console.log(`| ${what} | ${kib(bytesPerS)} | ${kib(rate)} | ${(100 * off).toFixed(1)} % |`)
}

/** More than a measurement at this rate transfers. */
const plenty = (bytesPerS: number): number => bytesPerS * (SECONDS + 10) + 8 * MIB

async function write(device: TestDevice, name: string, bytes: number): Promise<void> {
  await writeFile(device.path(name), randomBytes(bytes), { flush: true })
}

async function catchUp(device: TestDevice): Promise<void> {
  await device.ok('resume')
  await device.ok('sync', '--wait')
  await device.ok('pause')
}

try {
  const [laptop, ...peers] = ['laptop', 'one', 'two', 'three'].map((name) => new TestDevice(owner, name, ENV))
  await laptop.mount()
  for (const peer of peers) {
    await joinDrive(laptop, peer)
    await peer.mount()
  }
  await until('three peers are connected', async () => (await laptop.status()).peers.length === 3)
  await laptop.ok('pause')
  console.log('| transfer | limit | measured | difference |\n|---|---|---|---|')

  await write(laptop, 'sent', plenty(5 * MIB) + plenty(500 * KIB))
  for (const rate of [50 * KIB, 500 * KIB, 5 * MIB]) await measure(laptop, 'upload of a large file', 'up', rate)
  await catchUp(laptop)

  await mkdir(laptop.path('small'))
  for (let i = 0; i < plenty(500 * KIB) / 10_000; i++) await writeFile(laptop.path(`small/${i}`), randomBytes(10_000))
  await measure(laptop, 'upload of files of 10 kB', 'up', 500 * KIB)
  await catchUp(laptop)

  await write(peers[0], 'received', plenty(5 * MIB) + plenty(500 * KIB))
  for (const peer of peers)
    await until('the peers have the file', async () => (await peer.status()).chunks.owed === 0, { limitMs: 120_000 })
  for (const rate of [500 * KIB, 5 * MIB]) await measure(laptop, 'download of a large file', 'down', rate)
  await catchUp(laptop)

  await write(peers[0], 'read', 2 * plenty(MIB))
  await until('the file is there', async () => (await run('test', ['-s', laptop.path('read')])).code === 0)
  await measure(laptop, 'download while a program reads the file', 'down', MIB, () =>
    must('sh', ['-c', `cat read >/dev/null`], { cwd: laptop.dir, timeoutMs: 600_000 }),
  )
  await catchUp(laptop)

  if (NO_S3) console.log(`Skipped the backup: ${NO_S3}`)
  else {
    const s3 = await S3Server.start(owner)
    await laptop.ok('backup', 'add', 'cloud', `s3://drive/limit?endpoint=${s3.url}`, '--every', 'never')
    await write(laptop, 'both', plenty(2 * MIB))
    await measure(laptop, 'upload to the peers and a backup in S3', 'up', 2 * MIB, () =>
      laptop.dfs(['backup', 'run', 'cloud'], { timeoutMs: 600_000 }),
    )
  }
} finally {
  for (const step of teardowns) await step()
}
