/** Kills among power cuts, full disks and merges. Any number of seeds: npm run sim -- --kills --seeds N. */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { runKills } from './devices/kills.js'
import { SimRing } from './devices/ring.js'
import { Process } from './devices/units/process.js'
import { PLAIN, worldOf } from './devices/variation.js'

const SEEDS = IS_LONG ? 60 : 2

test(`seeds 1 to ${SEEDS}: a kill loses and doubles nothing, and a power cut undoes no fsync`, async (t) => {
  const total: Record<string, number> = {}
  for (let seed = 1; seed <= SEEDS; seed++)
    for (const [what, n] of Object.entries((await runKills(seed)).counts)) total[what] = (total[what] ?? 0) + n
  for (const what of ['kill', 'crash', 'full disk', 'entries']) t.ok(total[what] > 0, `${what}: ${total[what]}`)
})

test('the scenario notices a device that answers without recording', async (t) => {
  const sabotage = (d: SimDevice): void => void (d.s.replica.journal.intents.recordChange = () => true)
  await t.exception(runKills(1, { sabotage }), /wrong|is lost/)
})

test('a device that is killed right after it has begun its log keeps its changes', async (t) => {
  const world = worldOf(1, { ...PLAIN, layers: 'all' })
  t.teardown(() => world.close())
  const wait = (ms: number) => world.run(world.net.nowMs + ms)
  const [ada, bob] = [world.add('ada'), world.add('bob')]
  bob.disk.ring = new SimRing()
  // Otherwise the start of the history causes a commit.
  world.firstSettings.retention = '0'
  ada.create()
  bob.boot()
  world.net.every(500, () => world.net.connectAll())
  await world.run(20_000, () => bob.live !== undefined)
  bob.crash(0)
  bob.boot()
  t.is(bob.s.replica.log.head(bob.s.replica.journal.incarnation).seq, 0)
  await Promise.all([new Process(bob, 1).writeFile('note', 'create', 'kept', false), wait(1)])
  bob.kill()
  bob.boot()
  await wait(10_000)
  const [content] = await Promise.all([new Process(ada, 1).readFile('note'), wait(2000)])
  t.is(String(content), 'kept')
})
