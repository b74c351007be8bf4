/** Databases, git directories and whole folders in the simulator (docs/internals/simulation.md, "Units"). */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { runCopies } from './devices/copies.js'
import { runAway, settle } from './devices/scenario.js'
import { PAGE_BYTES } from './devices/units/database-format.js'
import { Process } from './devices/units/process.js'
import { UNIT_KINDS } from './devices/units/units.js'
import { PLAIN, worldOf } from './devices/variation.js'

const ALL = { layers: 'all', units: UNIT_KINDS } as const

test('units that both sides have changed survive a resync, and the checks notice damage', async (t) => {
  const world = worldOf(1, { ...PLAIN, ...ALL }, { mayHaveUnits: true })
  t.teardown(() => world.close())
  const { net, counts } = world
  const units = world.units!
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, bob] = [world.add('ada'), world.add('bob')]
  ada.create()
  bob.boot()
  net.every(500, () => net.connectAll())
  await wait(20_000)
  net.partition([['ada'], ['bob']])
  await wait(30_000)
  ada.s.replica.roster.setAside(bob.publicKey)
  for (const device of [ada, bob]) {
    for (const kind of UNIT_KINDS) {
      // Some runs of a program only read, or are killed.
      for (const before = counts[`${kind} fsynced`]; counts[`${kind} fsynced`] === before;)
        await Promise.all([units.run(device, kind), units.finish()])
    }
  }
  net.heal()
  await wait(30_000)
  await settle(world)
  for (const kind of UNIT_KINDS) t.is(counts[`${kind} changed on both sides of a resync`], 1, kind)
  t.ok(counts['conflict branch'] && counts['saved versions of a whole folder'])

  const process = new Process(ada, 0)
  const files = await process.filesBelow('units')
  const remove = async (pattern: RegExp) => {
    for (const path of files.filter((one) => pattern.test(one))) await process.unlink(path)
  }
  const expect = async (fault: RegExp) => t.ok(fault.test(String(await units.faults(ada))), fault.source)
  await remove(/conflict.*\.db$|refs\/heads\/.*-conflict-|conflict.*\/index\/bob/)
  await expect(/journal: no database has the fsynced transaction bob/)
  await expect(/wal: no database has the fsynced transaction bob/)
  await expect(/no ref leads to the fsynced commit/)
  await expect(/no version of the folder has both files of the fsynced pair bob/)
  await remove(/objects/)
  await expect(/the commit ada-\d+ lacks objects/)
  await process.truncate(await process.open('units/journal/app.db', 'update'), 2 * PAGE_BYTES)
  await expect(/app.db is corrupt/)
})

longTest('a seed with units replays exactly', async (t) => {
  t.is((await runCopies(2, ALL)).digest, (await runCopies(2, ALL)).digest)
})

longTest('seeds 1 to 6: units survive months of absence, killed programs and changes on both sides', async (t) => {
  const seen = new Set<string>()
  for (let seed = 1; seed <= 6; seed++) for (const what in (await runAway(seed, ALL)).counts) seen.add(what)
  t.ok(UNIT_KINDS.some((kind) => seen.has(`${kind} changed on both sides of a resync`)))
  t.ok(seen.has('rolled back a journal') && seen.has('recovered a write-ahead log') && seen.has('packed refs'))
})
