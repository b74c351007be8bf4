/** The conflict copies of databases, after merges that happen in several steps. */
import test from 'brittle'
import type { SimDevice } from './devices/device.js'
import { Process } from './devices/units/process.js'
import { PLAIN, worldOf } from './devices/variation.js'

const FOLDER = 'units/wal'
const WAL_MAGIC = Buffer.from('377f0682002de218', 'hex')

/** Adds to the write-ahead log, or to the database as a checkpoint does. The program ends without removing the log. */
async function write(device: SimDevice, suffix: '' | '-wal'): Promise<void> {
  const process = new Process(device, 1)
  await process.lock(await process.open(`${FOLDER}/app.db`, 'update'), [2 ** 30 + 2, 510], 'read')
  const file = await process.open(`${FOLDER}/app.db${suffix}`, 'create')
  if (suffix) await process.write(file, 0, WAL_MAGIC)
  await process.write(file, 100, device.name)
  await process.fsync(file)
  await process.exit()
}

test('a database that has moved with its log leaves no copy without the log', async (t) => {
  const world = worldOf(1, { ...PLAIN, layers: 'all', units: ['wal'] }, { mayHaveUnits: true })
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, bob, cyd, dan, eve] = ['ada', 'bob', 'cyd', 'dan', 'eve'].map((name) => world.add(name))
  const meet = async (...group: SimDevice[]) => {
    const alone = world.devices.filter((device) => !group.includes(device)).map((device) => [device])
    net.partition([group, ...alone].map((devices) => devices.map(({ name }) => name)))
    await wait(10_000)
  }
  const writeAlone = async (device: SimDevice, suffix: '' | '-wal') => {
    await meet(device)
    await Promise.all([write(device, suffix), wait(1000)])
  }
  ada.create()
  for (const device of [bob, cyd, dan, eve]) device.boot()
  net.every(500, () => net.connectAll())
  await wait(20_000)

  await writeAlone(ada, '-wal')
  await writeAlone(ada, '')
  await writeAlone(cyd, '-wal')
  // Dan and Eve carry the news, so that Cyd and then Ada give their version a new inode, unknown to the other.
  await meet(cyd, dan)
  await meet(ada, eve)
  await meet(cyd, eve)
  // This write to the former inode turns Ada's former version into a conflict copy.
  await writeAlone(bob, '')
  await meet(ada, dan)
  await meet(...world.devices)
  await wait(10_000)

  const process = new Process(cyd, 1)
  const writerOf = async (path: string) =>
    (await process.readFile(path))?.toString('latin1', 100, 103).replaceAll('\0', '') || 'nobody'
  const versions: string[] = []
  for (const path of await process.filesBelow(FOLDER))
    if (path.endsWith('.db')) versions.push(`${await writerOf(path)} with ${await writerOf(`${path}-wal`)}`)
  t.alike(versions.sort(), ['ada with ada', 'bob with nobody', 'nobody with cyd'])
})
