/** With `set-aside auto`, an absent device is set aside only when waiting for it costs something. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { absentDevices, purgedText } from '../../bin/purge-text.js'
import { Drive } from '../../lib/drive.js'
import { turnKnobs } from '../../lib/knobs.js'
import { DAY_MS, MovableClock } from '../helpers/backups.js'
import { exactly } from '../helpers/knobs.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { smallDisk } from '../helpers/small-disk.js'
import { Device, joined, read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const KIB = 1024

/** The desk has a file of `liveBytes`, and the laptop has left. */
async function parted(t: Assert, liveBytes: number, dir = scratchDir(t)) {
  t.teardown(turnKnobs(exactly({ 'waiting-cost.MUCH_BYTES': 160 * KIB, 'waiting-cost.MANY_CHANGES': 300 })))
  const clock = new MovableClock()
  await (await Drive.create(dir, { setAside: 'auto', retention: 'auto' })).close()
  const desk = await new Device(t, dir, [], { clock, aside: { afterMs: 60 * DAY_MS, upMs: 0 } }).start()
  const laptop = await joined(t, desk)
  const { drive } = desk
  await write(drive, '/live', randomBytes(liveBytes))
  await until('both know each other', () => drive.members.writers().length === 2)
  await settled([drive, laptop.drive])
  await laptop.stop()
  await until('it is disconnected', () => desk.swarm.peers().length === 0)
  const commit = () => drive.sync().then(() => drive.journal.commit())
  const remove = async (bytes: number) => {
    await write(drive, '/deleted', randomBytes(bytes))
    await commit()
    await drive.rm('/deleted')
  }
  const isAsideAfter = async (days: number) => {
    await commit()
    clock.advance(days * DAY_MS)
    drive.replica.roster.review()
    await drive.waitingCost.idle()
    drive.replica.roster.review()
    return (await drive.devices()).some(({ isAway }) => isAway)
  }
  return { drive, laptop, remove, isAsideAfter }
}

test('a device that holds back little is awaited for a year', async (t) => {
  const { remove, isAsideAfter } = await parted(t, KIB)
  await remove(100 * KIB)
  t.alike([await isAsideAfter(61), await isAsideAfter(300), await isAsideAfter(5)], [false, false, true])
})

test('it merges without a resync after ten months, and a purge says that it has to wait', async (t) => {
  const { drive, laptop, remove, isAsideAfter } = await parted(t, KIB)
  await remove(KIB)
  await write(drive, '/later', Buffer.from('later'))
  t.absent(await isAsideAfter(300))
  t.ok(purgedText(await absentDevices(drive)).includes('except for the files'))
  await laptop.start()
  await settled([drive, laptop.drive])
  t.is(String(await read(laptop.drive, '/later')), 'later')
  t.absent(laptop.drive.replica.isEnded)
})

test('deleted data counts from a tenth of the live data on, and not before 60 days', async (t) => {
  const { remove, isAsideAfter } = await parted(t, 4000 * KIB)
  await remove(300 * KIB)
  t.absent(await isAsideAfter(61))
  await remove(200 * KIB)
  t.ok(await isAsideAfter(1))
  const early = await parted(t, KIB)
  await early.remove(500 * KIB)
  t.alike([await early.isAsideAfter(59), await early.isAsideAfter(2)], [false, true])
})

test('many changes count too', async (t) => {
  const { drive, isAsideAfter } = await parted(t, KIB)
  for (let n = 0; n < 300; n++) await drive.mkdir(`/${n}`)
  t.ok(await isAsideAfter(61))
})

test('on a disk that is short, little is enough', { skip: process.getuid!() !== 0 }, async (t) => {
  const disk: string = await smallDisk(t, 'tmpfs', 200, () => drive.close())
  const { drive, remove, isAsideAfter } = await parted(t, KIB, `${disk}/store`)
  await remove(100 * KIB)
  t.absent(await isAsideAfter(61))
  writeFileSync(`${disk}/other`, Buffer.alloc(drive.space.diskFreeBytes() - (19 << 20)))
  t.ok(await isAsideAfter(1))
})
