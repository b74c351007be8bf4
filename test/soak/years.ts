/**
 * npm run soak -- years: light use of a drive for years, with a moved clock. At the end of each year, it checks the
 * files, and compares the costs of the drive with those of a fresh copy.
 *
 *   --days N    in all (1825)
 *   --pace N    the files are used on every Nth day (2); the backup runs daily
 *   --every N   days between comparisons (365)
 *   --set-aside auto|60d   the setting (auto)
 *   --absence N  the longer of the attic's absences, in days (130)
 *   --idle N    seconds for which the traffic after one appended line is counted (70)
 */
import test, { type Assert } from 'brittle'
import { parseArgs } from 'node:util'
import { must } from '../helpers/run.js'
import { costsOf, type Costs } from './years/costs.js'
import { live, setUp, verify } from './years/day.js'
import { Family } from './years/family.js'
import { folderAccess } from '../../lib/store/backends/folder-process.js'

const { values } = parseArgs({
  options: {
    days: { type: 'string', default: '1825' },
    pace: { type: 'string', default: '2' },
    every: { type: 'string', default: '365' },
    'set-aside': { type: 'string', default: 'auto' },
    absence: { type: 'string', default: '130' },
    idle: { type: 'string', default: '70' },
  },
})
const [days, pace, every, idleSeconds] = [values.days, values.pace, values.every, values.idle].map(Number)
/** The attic comes back after each of these in turn. In the second, it may be set aside. */
const ABSENCES = [53, Number(values.absence)]
const RESTART_DAYS = 90
const LIMIT = { timeout: 6 * 3_600_000 }

// The round trips to the helper process would take a large part of each day.
folderAccess.usesHelper = false

async function freshCosts(t: Assert, aged: Family): Promise<Costs> {
  let costs!: Costs
  await t.test('a fresh copy', LIMIT, async (t) => {
    const fresh = await Family.start(t)
    await must('sh', ['-ec', 'cp -a "$0"/* "$1"', aged.desk.dir, fresh.desk.dir])
    await fresh.settle()
    costs = await costsOf(t, fresh, idleSeconds)
    t.is(await fresh.desk.sh('sha256sum messages.db'), await aged.desk.sh('sha256sum messages.db'))
  })
  return costs
}

async function compare(t: Assert, family: Family, day: number): Promise<void> {
  const sums: string[] = []
  for (const device of [family.desk, family.laptop]) {
    sums.push(await verify(device, Math.floor(day / pace)))
    await family.settle()
    t.alike((await device.drive.fsck({ data: true })).problems, [])
  }
  t.is(sums[0], sums[1], 'both devices have the same files')
  t.alike(await family.desk.drive.conflicts(), [])
  t.alike((await family.desk.drive.checkBackup('usb')).problems, [])
  const aged = await costsOf(t, family, idleSeconds)
  const fresh = await freshCosts(t, family)
  const shown = (value: number): string => value.toFixed(value < 100 && !Number.isInteger(value) ? 1 : 0)
  console.log(`\n| day ${day} | aged | fresh copy | ratio |\n|---|---|---|---|`)
  for (const [name, value] of Object.entries(aged)) {
    const ratio = fresh[name] > 0 ? shown(value / fresh[name]) : ''
    console.log(`| ${name} | ${shown(value)} | ${shown(fresh[name])} | ${ratio} |`)
  }
}

async function liveThrough(t: Assert, family: Family): Promise<void> {
  const seconds: Record<string, number> = {}
  const timed = async (step: string, work: () => Promise<unknown>): Promise<void> => {
    const startMs = performance.now()
    await work()
    seconds[step] = (seconds[step] ?? 0) + (performance.now() - startMs) / 1000
  }
  let [visits, visitDay] = [0, ABSENCES[0]]
  for (let day = 1; day <= days; day++) {
    if (day % pace === 0) {
      await timed('work', () => live(day % 7 < 5 ? family.desk : family.laptop, day / pace))
      await timed('sync', () => family.settle())
    }
    await timed('backup', () => family.desk.drive.runBackup('usb'))
    await timed('night', () => family.passNight())
    if (day % RESTART_DAYS === 0) await family.restart((day / RESTART_DAYS) % 2 ? family.laptop : family.desk)
    if (day === visitDay) {
      t.comment(`day ${day}, before the attic returns: ${await family.waitingCosts()}`)
      await timed('attic', () => family.visitAttic())
      visitDay += ABSENCES[++visits % ABSENCES.length]
    }
    const steps = Object.entries(seconds).map(([step, total]) => `${step} ${Math.round(total)}`)
    if (day % 30 === 0) t.comment(`day ${day}, after ${Math.round(process.uptime())} s: ${steps.join(', ')}`)
    if (day % every === 0 || day === days) await compare(t, family, day)
  }
}

test('a drive that is used for years keeps its files', LIMIT, async (t) => {
  const family = await Family.start(t)
  await family.desk.drive.setConfig('set-aside', values['set-aside'])
  await setUp(family.desk)
  await family.settle()
  await liveThrough(t, family).catch((error: unknown) => {
    // Brittle reports an error only after the teardown, which may fail too.
    console.error(error)
    throw error
  })
})
