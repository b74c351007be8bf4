/** Devices that have diverged through a real fault of a release are healed after the upgrade. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'brittle'
import type { FsckReport } from '../../lib/api.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { IS_LONG } from '../helpers/long.js'
import { releasedDfs } from '../helpers/released.js'
import { must } from '../helpers/run.js'
import { until } from '../helpers/until.js'

test('a repair heals devices that release 9a4394ee has merged differently', { skip: !IS_LONG }, async (t) => {
  const release = await releasedDfs(t, '9a4394ee')
  // The fault shows when these notes overflow, which otherwise takes 160,000 folders.
  const footprints = join(release, '../../lib/order/causal/footprints.js')
  writeFileSync(footprints, readFileSync(footprints, 'utf8').replace('MAX_NOTED = 600_000', 'MAX_NOTED = 2000'))
  const devices = ['desk', 'lap'].map((name) => new TestDevice(t, name))
  const [desk, lap] = devices.map((device) => device.with(release))
  const sh = (device: TestDevice, script: string) => must('sh', ['-ec', script], { cwd: device.dir })
  const stop = (device: TestDevice) => device.ok('stop', '--wait', '0')
  const meet = async ([first, second]: TestDevice[]) => {
    await first.mount()
    await second.mount('--peer', await first.address())
    for (const device of [first, second]) await device.ok('sync', '--wait')
  }
  await desk.mount()
  await sh(desk, 'mkdir mail import notes; touch mail/busy; echo text >notes/draft; sync .')
  await joinDrive(desk, lap)
  await lap.mount()
  await lap.ok('sync', '--wait')
  await stop(desk)
  await sh(lap, 'yes mail/busy | head -n 4000 | xargs chmod 600; mv notes/draft notes/lap')
  await stop(lap)
  await desk.mount()
  await sh(desk, 'mv notes/draft notes/desk; cd import; seq 1000 | xargs mkdir')
  await stop(desk)
  await meet([desk, lap])
  for (const device of [desk, lap]) await stop(device)

  await meet(devices)
  const notes = () => devices.map((device) => readdirSync(device.path('notes')).join())
  const [kept, other] = notes()
  t.not(kept, other, 'they have diverged')
  const { comparisons } = JSON.parse(
    (await devices[0].dfs(['fsck', '--compare', '--repair', '--json'])).stdout,
  ) as FsckReport
  t.is(comparisons![0].result, 'different')
  await devices[1].ok('fsck', '--accept-repair', 'desk')
  await until('both show the same name', () => notes().every((name) => name === kept))
  const saved = await until('the other version arrives', () =>
    readdirSync(desk.dir).find((name) => name.startsWith('recovered')),
  )
  t.is(await until('it is readable', () => readFileSync(desk.path(saved, 'notes', other), 'utf8')), 'text\n')
  t.is((await devices[1].dfs(['fsck', '--compare'])).code, 0)
})
