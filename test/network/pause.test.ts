/** dfs pause and dfs resume between devices. `npm run bench -- limit` measures the limits. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import type { TrafficStatus } from '../../lib/api.js'
import { FolderTarget } from '../helpers/backups.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { IS_LONG } from '../helpers/long.js'
import { sleep } from '../helpers/run.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const MIB = 1 << 20
const LOOPBACK = { NODE_HOST: '127.0.0.1' }
const ONLY_LONG = { skip: !IS_LONG }

/** Writes a file on one device, and waits until the other one knows its size. */
async function share(from: TestDevice, to: TestDevice, name: string, bytes: number): Promise<Buffer> {
  const content = randomBytes(bytes)
  const { logicalBytes } = await to.status()
  await writeFile(from.path(name), content, { flush: true })
  await until(`${to.name} knows ${name}`, async () => (await to.status()).logicalBytes === logicalBytes + bytes)
  return content
}

const owed = async (device: TestDevice): Promise<number> => (await device.status()).chunks.owedBytes

test('a pause holds back content in both directions, but not names or reads, and survives a crash', async (t) => {
  const [laptop, desk] = ['laptop', 'desk'].map((name) => new TestDevice(t, name, LOOPBACK))
  await laptop.mount()
  await joinDrive(laptop, desk)
  await desk.ok('limit', '--down', '50M')
  await desk.mount()
  await until('the devices are connected', async () => (await desk.status()).peers.length === 1)
  t.is((await desk.status()).traffic!.downBytesPerS, 50 * MIB, 'a limit can be set before the first sync')
  t.ok(/^Background transfers are paused until \d{4}-/.test(await laptop.ok('pause', '--for', '2h')))
  await laptop.ok('config', 'set', 'pause-allowance', '0')
  const note = await share(laptop, desk, 'note', 1000)
  await share(laptop, desk, 'film', 2 * MIB)
  const photo = await share(desk, laptop, 'photo', MIB)

  await laptop.crash()
  await laptop.mount()
  await until('desk knows of the pause', async () => (await desk.status()).peers[0]?.isPaused)
  await share(laptop, desk, 'later', 500)
  const waiting = laptop.dfs(['sync', '--wait'])
  const acked = laptop.dfs(['sync', '--acks', '1'])
  // The status may repeat a recent count (lib/placement/sole-copies.ts).
  const here = await until('the laptop has counted its files', async () => {
    const text = await laptop.ok('status')
    if (/^3 files .* only on this device; transfers are paused\./.test(text)) return text
    throw new Error(text)
  })
  const there = await desk.ok('status')
  t.ok(here.includes('Background transfers are paused until'))
  t.ok(there.includes('transfers are paused on laptop') && there.includes('laptop (connected, paused)'))
  t.is((await waiting).code, 4)
  t.ok((await waiting).stderr.includes('transfers are paused on this device'))
  t.ok((await acked).stderr.includes('transfers are paused on this device'))
  t.alike([await owed(laptop), await owed(desk)], [MIB, 2 * MIB + 1500], 'no content has moved')

  t.ok((await readFile(desk.path('note'))).equals(note), 'a program reads from the paused device')
  t.ok((await readFile(laptop.path('photo'))).equals(photo), 'a program reads on the paused device')
  t.ok((await laptop.ok('unmount', laptop.dir)).includes('because transfers are paused'))

  await laptop.mount()
  t.is((await laptop.json<TrafficStatus>('resume')).pausedBy, null)
  await until('the rest has arrived', async () => (await owed(desk)) === 0)
})

test('small files and git follow their names across a pause, up to the allowance', async (t) => {
  const laptop = await LinkedDrive.create(t)
  const [desk, phone] = [await laptop.join(t), await laptop.join(t, { cacheBytes: 64 * MIB })]
  for (const dir of ['objects', 'refs']) await laptop.drive.mkdir(`/app/.git/${dir}`, { recursive: true })
  await laptop.write('/app/.git/HEAD', Buffer.from('ref: refs/heads/main\n'))
  await phone.hears(laptop)
  await phone.drive.pin('/app')
  // A pause holds back the contents of earlier files.
  await settled([laptop.drive, desk.drive, phone.drive])
  await laptop.drive.setConfig('pause-allowance', '2M')
  await laptop.drive.pause()
  await until('all know of the pause', () => [desk, phone].every(({ drive }) => drive.network!.peers()[0].isPaused))
  await laptop.write('/app/film', randomBytes(MIB))
  await laptop.write('/app/.git/index', randomBytes(MIB))
  await laptop.write('/app/note', randomBytes(1000))
  await desk.write('/reply', randomBytes(1000))
  for (const device of [desk, phone]) for (const path of ['/app/.git', '/app/note']) await device.has(path)
  await laptop.has('/reply')
  for (const { drive } of [desk, phone]) t.is((await drive.locality('/app/film')).bytesHere, 0)

  await laptop.drive.mkdir('/many')
  for (let n = 0; n < 30; n++) await laptop.write(`/many/${n}`, randomBytes(100_000))
  await desk.hears(laptop)
  await desk.has('/many/9')
  t.ok((await desk.drive.locality('/many')).bytesHere < 1.2 * MIB, 'the allowance is used up')
  await laptop.drive.resume()
  await desk.has('/')
})

test('a storage device gets small files despite a pause or a low limit, and knows what it lacks', async (t) => {
  const [laptop, box] = ['laptop', 'box'].map((name) => new TestDevice(t, name, LOOPBACK))
  await laptop.mount()
  await joinDrive(laptop, box, 'storage')
  box.start('serve')
  const { device } = await until('box is connected', async () => (await laptop.status()).peers[0])
  await laptop.ok('devices', 'add', device, '--role', 'storage')
  await laptop.ok('sync', '--wait')
  const hasArrived = async (name: string) => {
    await writeFile(laptop.path(name), randomBytes(1000), { flush: true })
    await until(`${name} arrives`, async () => !(await laptop.json<{ isOnlyHere: boolean }>('status', name)).isOnlyHere)
  }
  await laptop.ok('pause')
  await writeFile(laptop.path('film'), randomBytes(8 * MIB), { flush: true })
  await hasArrived('note')
  const { chunks, verdict } = await box.status()
  t.is(chunks.hereBytes, 1000)
  t.ok(verdict!.text.includes('transfers are paused on laptop'), verdict!.text)
  await laptop.ok('limit', '--up', '50K')
  await laptop.ok('resume')
  await hasArrived('later')
  t.ok((await box.status()).chunks.hereBytes < 6 * MIB, 'it has overtaken the film')
  t.not((await box.status()).verdict!.level, 'safe')
})

test('a download ends with its reason', async (t) => {
  const desk = await LinkedDrive.create(t)
  const reasons: [string, (device: LinkedDrive) => Promise<unknown>, number?][] = [
    ['unpin', ({ drive }) => drive.unpin('/unpin'), 64 * MIB],
    ['cache', ({ drive }) => drive.setCache(64 * MIB)],
    ['delete', () => desk.drive.rm('/delete')],
  ]
  desk.serves = 'none'
  for (const [name, end, cacheBytes] of reasons) {
    await desk.write(`/${name}`, randomBytes(6 * MIB))
    const laptop = await desk.join(t, { cacheBytes })
    const asked = () => desk.drive.network!.peers().length > 0 && laptop.drive.network!.peers()[0].chunksAsked
    if (cacheBytes) await laptop.drive.pin(`/${name}`)
    await until('the download has begun', asked)
    await end(laptop)
    if (name === 'delete') for (const other of ['/unpin', '/cache']) await desk.drive.rm(other)
    await t.execution(
      until('no request is left', () => asked() === 0),
      name,
    )
  }
})

test('a paused device is not lost, and the others keep the copies that it lacks', async (t) => {
  const laptop = await LinkedDrive.create(t)
  const phone = await laptop.join(t, { cacheBytes: 64 * MIB })
  await phone.write('/before', randomBytes(MIB))
  await laptop.hears(phone)
  await laptop.has('/before')
  await laptop.drive.pause()
  await phone.write('/during', randomBytes(MIB))
  await laptop.hears(phone)
  for (const path of ['/before', '/during']) await phone.drive.evict(path)
  t.is((await phone.drive.locality('/before')).bytesHere, 0, 'the paused device proves what it has')
  t.is((await phone.drive.locality('/during')).bytesHere, MIB, 'the last copy stays')
  t.is((await phone.drive.copiesOf('/during')).isOnlyHere, true)
  for (const { drive } of [laptop, phone]) {
    const { lost, verdict } = await drive.status()
    t.absent(lost)
    t.not(verdict!.level, 'safe')
  }

  await phone.drive.pin('/before')
  await until('the status says that the pin is not met', async () =>
    (await phone.drive.status()).verdict!.others.some(({ text }) => /^Some pinned data .* paused on /.test(text)),
  )
  await laptop.drive.setLimits({ upBytesPerS: 4 * MIB, downBytesPerS: 4 * MIB })
  await laptop.drive.pause({ forMs: 100 })
  await Promise.all([laptop.has('/during'), phone.has('/before')])
  t.is((await laptop.drive.traffic()).pausedBy, null, 'a timed pause ends by itself')
})

test('a paused storage device keeps its share, and receives it after the pause', ONLY_LONG, async (t) => {
  const [desk, box] = ['desk', 'box'].map((name) => new TestDevice(t, name, LOOPBACK))
  await desk.mount()
  await joinDrive(desk, box, 'storage')
  box.start('serve')
  const { device } = await until('box is connected', async () => (await desk.status()).peers[0])
  await desk.ok('devices', 'add', device, '--role', 'storage')
  await desk.ok('devices', 'set', device, '--capacity', '1G')
  await desk.ok('config', 'set', 'replication', '2')
  await desk.ok('config', 'set', 'lost-after', '2s')
  await writeFile(desk.path('before'), randomBytes(MIB))
  await desk.ok('sync', '--wait')
  await box.ok('pause')
  await writeFile(desk.path('during'), randomBytes(MIB), { flush: true })
  t.ok((await desk.dfs(['sync', '--wait'])).stderr.includes('transfers are paused on box'))
  t.ok((await box.dfs(['repair'])).stderr.includes('transfers are paused on this device'))
  // Longer than a device waits for a chunk, and than the interval of audits.
  await sleep(70_000)
  const { placement } = (await desk.devices()).find(({ name }) => name === 'box')!
  t.alike([placement!.isLost, placement!.isDoubted, placement!.share], [false, false, 1])
  t.is((await box.status()).chunks.hereBytes, MIB)
  t.is((await desk.status()).verdict!.level, 'danger')
  await box.ok('resume')
  await desk.ok('sync', '--wait')
  t.is((await box.status()).chunks.hereBytes, 2 * MIB)
})

test('a backup on another device does not download from a paused one', ONLY_LONG, async (t) => {
  const laptop = await LinkedDrive.create(t)
  const desk = await laptop.join(t, { cacheBytes: 64 * MIB })
  await laptop.drive.pause()
  await laptop.write('/film', randomBytes(2 * MIB))
  await desk.hears(laptop)
  await desk.drive.addBackup('usb', { address: new FolderTarget(t).address })
  await t.exception(desk.drive.runBackup('usb'), /transfers are paused on /)
  t.is((await desk.drive.locality('/film')).bytesHere, 0)
  await laptop.drive.resume()
  t.is((await desk.drive.runBackup('usb')).isUnchanged, false)
})

test('at the lowest limit, reads succeed and the largest chunks arrive', ONLY_LONG, async (t) => {
  const laptop = await LinkedDrive.create(t)
  const desk = await laptop.join(t)
  await laptop.drive.setLimits({ upBytesPerS: 10_240 })
  await desk.drive.setLimits({ downBytesPerS: 10_240 })
  // A repeating pattern has no boundaries, so it is cut at the largest size.
  await laptop.write('/pattern', Buffer.alloc(MIB, 'ab'))
  await desk.hears(laptop)
  await desk.has('/pattern')
  const film = randomBytes(2 * MIB)
  await laptop.write('/film', film)
  await desk.hears(laptop)
  t.ok((await desk.read('/film')).equals(film))
})
