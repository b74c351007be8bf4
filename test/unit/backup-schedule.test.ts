/** Scheduled backups, with a clock and a timer that the test controls. */
import test, { type Assert } from 'brittle'
import { renameSync } from 'node:fs'
import { Backups } from '../../lib/backup/backups.js'
import { expiredSets } from '../../lib/backup/expiry.js'
import { systemTimers } from '../../lib/clock.js'
import type { Drive } from '../../lib/drive.js'
import { backupWarnings } from '../../lib/status/backup-warnings.js'
import { backedUpDrive, DAY_MS, describe, flipByte, makeFinal, restoredTree, writeRandom } from '../helpers/backups.js'
import { IS_LONG } from '../helpers/long.js'

const HOUR_MS = 3_600_000
const dateOf = (ms: number): string => new Date(ms).toLocaleDateString('sv-SE')

/** The backups of the drive as a daemon runs them. `tick` fires their timer, and waits for what that has started. */
function scheduled(t: Assert, drive: Drive): { backups: Backups; tick: () => Promise<void> } {
  let fire = (): void => {}
  const every = (_ms: number, run: () => void): (() => void) => {
    fire = run
    return () => {}
  }
  const backups = new Backups({ ...drive, timers: { ...systemTimers, every } })
  t.teardown(() => backups.close(), { force: true, order: -1 })
  backups.schedule()
  const tick = async (): Promise<void> => {
    fire()
    await backups.idle()
  }
  return { backups, tick }
}

test('a year of daily backups keeps the right sets, each of which restores, and the target stops growing', async (t) => {
  const { drive, key, clock, target } = await backedUpDrive(t, { keepMonthly: 6 })
  const { backups, tick } = scheduled(t, drive)
  const trees = new Map<string, string>()
  const sizes: number[] = []
  for (let day = 1; day <= 365; day++) {
    // A little later each day, since a run is due one day after the previous one.
    clock.advance(new Date(2041, 0, day, 12, day).getTime() - clock.nowMs())
    // Without these days, the same sets are left at the end.
    const isLastOfMonth = new Date(2041, 0, day + 1).getDate() === 1
    if (day < 349 && day % 10 > 0 && !isLastOfMonth && !IS_LONG) continue
    await writeRandom(drive, '/daily', 20_000)
    // These outlive the rest of their packs.
    await writeRandom(drive, `/rare-${trees.size % 8}`, 500)
    await makeFinal(drive)
    await tick()
    trees.set(dateOf(clock.nowMs()), await describe(drive))
    if (day === 240 || day === 330) sizes.push(target.objects('packs').length)
  }
  const { sets } = await backups.sets('usb')
  const months = ['07-31', '08-31', '09-30', '10-31', '11-30']
  const days = [25, 26, 27, 28, 29, 30, 31].map((day) => `12-${day}`)
  t.alike(
    sets.map(({ timeMs }) => dateOf(timeMs).slice(5)),
    [...months, '12-15', '12-22', ...days],
  )
  for (const { timeMs } of sets) {
    t.is(await restoredTree(t, key, { address: target.address, atMs: timeMs }), trees.get(dateOf(timeMs)))
  }
  t.ok(sizes[1] <= sizes[0] * 1.25, `${sizes.join(' and later ')} packs`)
  t.ok(target.objects('metadata').length <= sets.length + 2)
})

test('a backup whose disk is unplugged is retried, becomes overdue, and recovers', async (t) => {
  const { drive, clock, target } = await backedUpDrive(t)
  const { backups, tick } = scheduled(t, drive)
  const after = async (ms: number): Promise<ReturnType<Backups['list']>[0]> => {
    clock.advance(ms)
    await tick()
    return backups.list()[0]
  }
  const { lastSuccessMs } = await after(0)
  t.ok(lastSuccessMs, 'the first run is due at once')
  renameSync(target.dir, `${target.dir}-away`)
  t.is((await after(23 * HOUR_MS)).failure, null, 'not due yet')
  const failed = await after(2 * HOUR_MS)
  t.ok(failed.failure && !failed.isOverdue)
  t.alike((await after(1000)).failure, failed.failure, 'not retried at once')
  t.ok((await after(DAY_MS)).isOverdue)
  t.ok(/usb is overdue.*is not mounted/.test(backupWarnings(backups.list())[0]))
  renameSync(`${target.dir}-away`, target.dir)
  const recovered = await after(HOUR_MS)
  t.alike([recovered.failure, recovered.isOverdue], [null, false])
  t.is((await backups.sets('usb')).sets.length, 1, 'the drive has not changed')
})

test('the daemon finds damage by itself, unless it is told not to check, and the next run repairs it', async (t) => {
  for (const checkEveryMs of [undefined, null]) {
    const { drive, key, clock, target } = await backedUpDrive(t, { checkEveryMs })
    const { backups, tick } = scheduled(t, drive)
    await writeRandom(drive, '/file', 20_000)
    await tick()
    flipByte(target.objects('packs')[0], 1000)
    const damage = []
    for (const days of [2, 6, 2]) {
      clock.advance(days * DAY_MS)
      await tick()
      damage.push(backups.list()[0].isDamaged ?? false)
    }
    t.alike(damage, [false, checkEveryMs !== null, false])
    if (checkEveryMs !== null) t.is(await restoredTree(t, key, { address: target.address }), await describe(drive))
  }
})

test('a backup that is always run by hand is checked too', async (t) => {
  const { drive, clock, target } = await backedUpDrive(t, {})
  await writeRandom(drive, '/file', 20_000)
  await drive.runBackup('usb')
  flipByte(target.objects('packs')[0], 1000)
  clock.advance(8 * DAY_MS)
  await drive.runBackup('usb')
  t.ok((await drive.backups())[0].isDamaged)
})

test('recent sets, the first set of a young backup, and sets from a wrong clock do not expire', (t) => {
  const nowMs = new Date(2041, 5, 12, 12).getTime()
  const kept = (hoursAgo: number[], daily: number): number[] => {
    const sets = hoursAgo.map((hours) => ({ hours, timeMs: nowMs - hours * HOUR_MS }))
    const expired = expiredSets(sets, { daily, weekly: 0, monthly: 0 }, nowMs)
    return sets.filter((set) => !expired.includes(set)).map(({ hours }) => hours)
  }
  t.alike(kept([30, 25, 23, 2, 1], 1), [23, 2, 1])
  t.alike(kept([50, 49, 48, 1], 7), [50, 48, 1])
  t.alike(kept([72, 48, -9000, -8000, 1], 2), [48, -9000, -8000, 1])
  t.alike(kept([9000, 8000], 0), [8000], 'the newest always stays')
})
