/**
 * npm run soak -- years: light daily use of a drive for years, with a moved clock. At the end of each year, it checks the
 * files, and compares the costs of the drive with those of a fresh copy.
 *
 *   --days N    in all (1825)
 *   --every N   days between comparisons (365)
 *   --idle N    seconds for which the traffic after one appended line is counted (70)
 */
import test, { type Assert } from 'brittle'
import { parseArgs } from 'node:util'
import { must } from '../helpers/run.js'
import { costsOf, type Costs } from './years/costs.js'
import { live, setUp, verify } from './years/day.js'
import { Family } from './years/family.js'

const { values } = parseArgs({
  options: {
    days: { type: 'string', default: '1825' },
    every: { type: 'string', default: '365' },
    idle: { type: 'string', default: '70' },
  },
})
const [days, every, idleSeconds] = [values.days, values.every, values.idle].map(Number)
/** The attic comes back after each of these in turn. The second is long enough for it to be set aside. */
const ABSENCES = [53, 130]
const RESTART_DAYS = 90
const LIMIT = { timeout: 6 * 3_600_000 }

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
    sums.push(await verify(device, day))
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

test('a drive that is used for years keeps its files', LIMIT, async (t) => {
  const family = await Family.start(t)
  await setUp(family.desk)
  await family.settle()
  let [visits, visitDay] = [0, ABSENCES[0]]
  for (let day = 1; day <= days; day++) {
    await live(day % 7 < 5 ? family.desk : family.laptop, day)
    await family.settle()
    await family.desk.drive.runBackup('usb')
    await family.passNight()
    if (day % RESTART_DAYS === 0) await family.restart((day / RESTART_DAYS) % 2 ? family.laptop : family.desk)
    if (day === visitDay) {
      await family.visitAttic()
      visitDay += ABSENCES[++visits % ABSENCES.length]
    }
    if (day % 30 === 0) t.comment(`day ${day}, after ${Math.round(process.uptime())} s`)
    if (day % every === 0 || day === days) await compare(t, family, day)
  }
})
