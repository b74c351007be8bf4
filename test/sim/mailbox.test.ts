/** Devices that sync through a faulty mailbox. More: npm run sim -- --shifts --mailbox. */
import test from 'brittle'
import type { SenderState } from '../../lib/mailbox/sender.js'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import { MailboxShifts, runMailboxShifts } from './devices/mailbox-shifts.js'
import { VARIANTS } from './devices/shifts.js'
import { PLAIN, worldOf } from './devices/variation.js'

const SEEDS = VARIANTS.length * (IS_LONG ? 20 : 1)
const IDLE_HOURS = IS_LONG ? 24 : 2

test(`seeds 1 to ${SEEDS}: the devices end with one tree and an empty mailbox`, async (t) => {
  let writes = 0
  for (let seed = 1; seed <= SEEDS; seed++) writes += (await runMailboxShifts(seed)).synced
  t.ok(writes > 5 * SEEDS, `${writes} durable writes have survived`)
})

longTest('a restored device may delete a pack whose chunks it has itself', async (t) => {
  const { counts } = await runMailboxShifts(910018, { counters: 'drawn', isStatusWatched: true })
  t.ok(counts['watched pack cleared'] > 0)
  t.ok(counts['only the sender has the chunk'] > 0)
})

test('a device that was heard of in a short session does not count as silent in the next one', async (t) => {
  const world = worldOf(1, PLAIN, { isWhole: true })
  t.teardown(() => world.close())
  const ada = world.add('ada')
  ada.create()
  const [other, heardMs] = [Buffer.alloc(32, 7), ada.clock.nowMs()]
  ada.s.replica.heard(other)
  ada.s.replica.journal.commit()
  await Promise.all([ada.s.replica.journal.settle(), world.run(world.net.nowMs + 500)])
  ada.crash(1)
  ada.boot()
  t.is(ada.s.replica.liveness.heardMs(other), Math.floor(heardMs))
})

test('an idle device makes at most 300 requests a day', async (t) => {
  const world = worldOf(1, PLAIN, { isWhole: true })
  t.teardown(() => world.close())
  world.maxEvents = Infinity
  const shifts = new MailboxShifts(world)
  await shifts.populate(2)
  await shifts.drain()
  world.provider!.requests = 0
  world.devices[0].boot()
  await world.run(world.net.nowMs + IDLE_HOURS * 3_600_000)
  const perDay = (world.provider!.requests * 24) / IDLE_HOURS
  t.ok(perDay > 200 && perDay <= 300, `${perDay} requests`)
})

test('a device that crashes right after posting a letter still knows of it', async (t) => {
  const world = worldOf(1, PLAIN, { isWhole: true })
  t.teardown(() => world.close())
  const shifts = new MailboxShifts(world)
  await shifts.populate(2)
  await shifts.drain()
  const [[ada], { objects }] = [world.devices, world.provider!]
  const letters = () => [...objects.keys()].filter((name) => name.includes('letter')).join()
  const knownMs = () => (JSON.parse(ada.s.db.getMeta('mailboxes')!) as SenderState[])[0].poster!.letterMs
  world.warp(2)
  ada.boot()
  const [before, beforeMs] = [letters(), knownMs()]
  t.ok(await world.run(world.net.nowMs + 600_000, () => letters() !== before))
  ada.crash(0)
  ada.boot()
  t.ok(knownMs() > beforeMs)
})
