/** Devices with the same name can be told apart, and draining a device reports the effect on replication. */
import test from 'brittle'
import { tooFew } from '../../bin/commands/devices.js'
import { distinctNames } from '../../bin/device-names.js'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import type { DeviceStatus } from '../../lib/api.js'

test('a name that two devices have comes with the beginning of the id', (t) => {
  const devices = [
    { device: 'aaaabbbbcccc', name: 'vm' },
    { device: 'ddddeeeeffff', name: 'vm' },
    { device: 'gggghhhhiiii', name: 'desk' },
  ]
  const nameOf = distinctNames(devices)
  t.alike(
    [
      ...devices,
      { device: 'gggghhhhiiii', name: 'former' },
      { device: null, name: 'vm' },
      { device: 'x', name: '' },
    ].map(nameOf),
    ['vm (aaaabbbb)', 'vm (ddddeeee)', 'desk', 'desk', 'vm', ''],
  )
})

test('draining below the replication factor is told', (t) => {
  const device = (placement: object): DeviceStatus =>
    ({ placement: { capacityBytes: 1, isLeaving: false, isLost: false, ...placement } }) as DeviceStatus
  const devices = [
    device({}),
    device({ capacityBytes: null }),
    device({ isLeaving: true }),
    device({ isLost: true }),
    device({ capacityBytes: 0 }),
    {} as DeviceStatus,
  ]
  t.is(tooFew(devices, 2), undefined)
  t.ok(/replication is 3.*only 2 remaining devices.*dfs config set replication 2/.test(tooFew(devices, 3)!))
  t.ok(/no remaining device/.test(tooFew([], 1)!))
})

test('a device gets another name, which it keeps', async (t) => {
  const dir = join(scratchDir(t), 'store')
  let drive = await Drive.create(dir)
  t.teardown(() => drive.close(), { force: true })
  const [{ device }] = await drive.devices()
  await drive.setDevice(device, { name: 'kitchen' })
  t.is(await codeOf(() => drive.setDevice(device, { name: ' ' })), 'USAGE')
  t.is(await codeOf(() => drive.setDevice(device, { name: 'x'.repeat(65) })), 'USAGE')
  for (let i = 0; i < 2; i++) {
    t.alike([(await drive.devices())[0].name, (await drive.status()).deviceName], ['kitchen', 'kitchen'])
    await drive.close()
    drive = await Drive.open(dir)
  }
})
