/** SQLite tests a lock to decide whether a journal is hot (https://sqlite.org/lockingv3.html#hot_journals). */
import test from 'brittle'
import { Process, type Range } from './devices/units/process.js'
import { PLAIN, worldOf } from './devices/variation.js'

const RESERVED: Range = [2 ** 30 + 1, 1]
const SHARED: Range = [2 ** 30 + 2, 510]

test('a reader on another device does not pass for a writer', async (t) => {
  const world = worldOf(1, { ...PLAIN, layers: 'all', units: ['journal'] }, { mayHaveUnits: true })
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, bob] = [world.add('ada'), world.add('bob')]
  ada.create()
  ada.s.replica.settings.set('locks', 'connected')
  bob.boot()
  net.every(500, () => net.connectAll())
  await wait(20_000)
  const readers = [ada, bob].map((device) => new Process(device, 1))
  const read = async () => {
    const files = []
    for (const reader of readers) {
      files.push(await reader.open('units/journal/app.db', 'update'))
      await reader.lock(files.at(-1)!, SHARED, 'read')
    }
    t.absent(await readers[0].isLocked(files[0], RESERVED))
    await t.exception(readers[0].lock(files[0], RESERVED, 'write'), /EAGAIN/, 'the devices exclude each other')
    for (const reader of readers) await reader.exit()
  }
  await Promise.all([read(), wait(10_000)])
})
