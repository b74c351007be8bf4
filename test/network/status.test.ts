/** `dfs status` and `dfs doctor` with real daemons. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Verdict } from '../../lib/api.js'
import { fromMs } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { Household } from '../helpers/household.js'
import { scratchDir } from '../helpers/scratch.js'
import { Device, LOCAL, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const ENV = { NODE_HOST: '127.0.0.1' }

const reaches = (device: TestDevice, code: Verdict['code'], text = ''): Promise<Verdict> =>
  until(`${device.name} says ${code} ${text}`, async () => {
    const { verdict } = await device.status()
    return verdict?.code === code && verdict.text.includes(text) && verdict
  })

test('from a lone device to three, and back to an only copy', async (t) => {
  const [laptop, desk, box] = ['laptop', 'desk', 'box'].map((name) => new TestDevice(t, name, ENV))
  await laptop.mount()
  writeFileSync(laptop.path('tax-return'), randomBytes(100_000))
  await reaches(laptop, 'lone', '1 file (98 KiB) exists only on this device')

  await Promise.all([joinDrive(laptop, desk), joinDrive(laptop, box, 'storage')])
  box.start('serve')
  await desk.mount()
  await reaches(laptop, 'not-enrolled')
  const [, command] = /`dfs --store \S+ (devices add .*)`/.exec(await laptop.ok('status'))!
  await reaches(box, 'not-enrolled')
  await laptop.ok(...command.split(' '))
  await reaches(laptop, 'up-to-date', 'All files are on 3 devices.')
  await reaches(box, 'up-to-date', 'encrypted data')

  const [text, verbose, file, doctor, key] = await Promise.all([
    laptop.ok('status'),
    laptop.ok('status', '--verbose'),
    laptop.ok('status', '/tax-return'),
    laptop.ok('doctor'),
    laptop.ok('key'),
  ])
  t.ok(text.startsWith('Up to date. All files are on 3 devices.\n'), JSON.stringify(text))
  t.alike([/chunk/.test(text), /chunk/.test(verbose)], [false, true], 'internals are in --verbose')
  t.ok(/^Copies: +3, on laptop, /m.test(file), JSON.stringify(file))
  t.ok(/^ok +Devices +2 of 2 connected/m.test(doctor) && /^ok +Versions/m.test(doctor), JSON.stringify(doctor))
  for (const secret of [key.trim().slice(5, 25), (await laptop.status()).drive, 'tax-return', laptop.scratch])
    t.absent(doctor.includes(secret), 'doctor prints no key, id, file name or path')

  await Promise.all([desk.crash(), box.crash()])
  await reaches(laptop, 'offline', 'All files are on 3 devices; ')
  t.ok(
    (await laptop.devices()).every(({ lastSeenMs }) => lastSeenMs !== null),
    'a device that never writes was seen, too',
  )
  writeFileSync(laptop.path('new'), randomBytes(2048))
  const { copies, isOnlyHere } = await laptop.json<{ copies: number; isOnlyHere: boolean }>('status', '/new')
  t.alike([copies, isOnlyHere], [1, true], 'also right after the write')
  t.is((await reaches(laptop, 'only-here', '1 file (2.0 KiB) exists only on this device; ')).level, 'danger')
  const dead = await desk.ok('status')
  t.ok(dead.startsWith('The daemon has died, so programs get errors from the mount.\n'), JSON.stringify(dead))
})

test('a cached copy counts only while it is the only one, and a write counts at once', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const laptop = await home.add('laptop', 64 << 20)
  await write(laptop.drive, '/photo', randomBytes(50_000))
  await until('desk has it', async () => !(await laptop.drive.copiesOf('/photo')).isOnlyHere)
  const { copies, devices } = await laptop.drive.copiesOf('/photo')
  t.alike([copies, devices.map(({ name }) => name)], [1, [desk.drive.deviceName]])
  await home.leave(desk)
  const file = await laptop.drive.open('/photo', 'r+')
  await file.write(50_000, randomBytes(10))
  t.ok((await laptop.drive.copiesOf('/photo')).isOnlyHere, 'while the file is still open')
  await file.close()
})

test('a device whose clock is wrong is noticed from both sides', async (t) => {
  const [first, second] = [join(scratchDir(t), 'store'), join(scratchDir(t), 'store')]
  await (await Drive.create(first)).close()
  const desk = await new Device(t, first, []).start()
  await prepareJoin(second, await desk.drive.key('full'))
  await finishJoin(second, { network: { ...LOCAL, peers: [desk.address] } })
  const nowMs = (): number => Date.now() + 3_600_000
  const laptop = await new Device(t, second, [desk.address], { clock: { nowMs, now: () => fromMs(nowMs()) } }).start()
  await write(laptop.drive, '/a', randomBytes(10))
  const minutes = (drive: Drive): Promise<number> =>
    until(
      'the skew is known',
      async () => Math.round(((await drive.devices())[1]?.clockSkewMs ?? 0) / 600_000) * 10 || undefined,
    )
  t.alike([await minutes(desk.drive), await minutes(laptop.drive)], [60, -60])
  await Promise.all([desk.stop(), laptop.stop()])
})
