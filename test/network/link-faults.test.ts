/** A link that ends because of an exception appears in the fault log and in the status. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { connect, createServer, type AddressInfo } from 'node:net'
import { faultWarnings } from '../../lib/status/fault-text.js'
import { first, HOST, joined, read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

test('a damaged frame is recorded, and the devices sync after they have reconnected', async (t) => {
  const desk = await first(t)
  const laptop = await joined(t, desk)
  await laptop.stop()
  let isDamaging = false
  const proxy = createServer((inner) => {
    const outer = connect(desk.swarm.net.port, HOST)
    for (const socket of [inner, outer]) socket.on('error', () => {})
    inner.on('data', (bytes: Buffer) => {
      if (isDamaging) bytes[bytes.length - 1] ^= 1
      isDamaging = false
    })
    inner.pipe(outer).pipe(inner)
  })
  await new Promise<void>((resolve) => proxy.listen(0, HOST, resolve))
  t.teardown(() => proxy.close())
  laptop.peers = [`${HOST}:${(proxy.address() as AddressInfo).port}`]
  await laptop.start()
  await until('the devices are connected', () => [desk, laptop].every(({ swarm }) => swarm.peers().length === 1))
  t.alike(desk.drive.swarmHost.tasks.log.faults, [], 'a link that is closed normally is no fault')

  isDamaging = true
  const content = randomBytes(1000)
  await write(laptop.drive, '/file', content)
  const { cause, detail, isFatal } = await until(
    'the fault is recorded',
    () => desk.drive.swarmHost.tasks.log.faults[0],
  )
  t.alike({ cause, detail, isFatal }, { cause: 'link', detail: 'DamagedFrame', isFatal: false })
  const [warning] = faultWarnings(desk.drive.swarmHost.tasks.log.status(), Date.now())
  t.ok(warning.includes('a connection to another device ended'), warning)
  await until('the file arrives', async () => (await read(desk.drive, '/file')).equals(content))
})
