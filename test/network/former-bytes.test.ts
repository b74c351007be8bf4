/** A store that is larger than its files reports why, and for which device it keeps the extra data. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { renameSync, writeFileSync } from 'node:fs'
import { twoDevices } from '../helpers/devices.js'
import { until } from '../helpers/until.js'

test('content that was replaced stays for a device that is away, and status and gc name it', async (t) => {
  const [anna, bert] = await twoDevices(t)
  writeFileSync(anna.path('hello'), 'hello')
  await until('they have met', async () => (await bert.status()).files === 1)
  await bert.unmount()
  for (let i = 0; i < 10; i++) {
    writeFileSync(anna.path('new'), randomBytes(1_000_000))
    renameSync(anna.path('new'), anna.path('profile'))
  }
  await anna.ok('sync')
  const former = await until('it is told', async () => {
    const { former } = await anna.status()
    return former?.waitsFor.length === 1 && former
  })
  t.is(former.waitsFor[0].name, 'bert')
  t.ok(former.bytes > 8_000_000 && former.bytes < 11_000_000)
  for (const command of ['status', 'gc'])
    t.ok(/is kept until bert .*devices aside bert/.test(await anna.ok(command)), command)
})
