/**
 * Two devices differ in two logs, and each has to yield for one of them (docs/internals/membership.md, "Two histories
 * of one log").
 */
import test, { type Assert } from 'brittle'
import { ROOT_INO } from '../../lib/tree/inode.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { FINAL_MS, numbered, put, threeDevices } from './devices/scripted.js'

const ORIGINAL_ENTRIES = 5

const ownLogOf = ({ s: { replica } }: SimDevice): Buffer => replica.log.incarnationId(replica.journal.incarnation)

/** Whether both devices have an entry of the log with the same number, and different hashes. */
function isForked(id: Buffer, ...devices: [SimDevice, SimDevice]): boolean {
  const logs = devices.map((d) => d.s.replica.log)
  const seq = Math.min(...logs.map((log) => log.head(log.find(id)).seq))
  const [one, other] = logs.map((log) => log.hashAt(log.find(id), seq)!)
  return !one.equals(other)
}

const isResyncing = (d: SimDevice): boolean => d.live?.peers.resync !== undefined

/**
 * Ada and bob are restored, and each writes `count` entries. Each also has the entries that the other has lost, so the
 * two differ in both logs. They are connected at the end, without cyd.
 */
async function crossForks(t: Assert, count: number) {
  const { world, wait, ada, bob, cyd } = await threeDevices(t)
  const separate = (...sides: string[]) => {
    world.net.partition(sides.map((side) => side.split(' ')))
    return wait(3000)
  }
  const writeAndRestore = async (d: SimDevice, ...sides: string[]) => {
    const backup = d.disk.copy()
    await separate(...sides)
    for (const name of numbered(`original of ${d.name}`, ORIGINAL_ENTRIES)) put(d, name)
    await wait(3000)
    await separate('ada', 'bob', 'cyd')
    d.crash(0)
    d.putBack(backup)
    d.boot()
    await wait(3000)
  }
  const logs = [ada, bob].map(ownLogOf)
  await writeAndRestore(ada, 'ada cyd', 'bob')
  await writeAndRestore(bob, 'ada bob', 'cyd')
  await separate('ada', 'bob cyd')
  for (const d of [ada, bob]) for (const name of numbered(`restored by ${d.name}`, count)) put(d, name)
  await wait(3000)
  for (const id of logs) t.ok(isForked(id, ada, bob), 'the log has forked')
  t.absent(world.counts['begins anew'], 'no device has noticed that yet')
  await separate('ada bob', 'cyd')

  const checkRecovery = async () => {
    await wait(FINAL_MS)
    t.absent([ada, bob].some(isResyncing), 'neither device is still waiting')
    const written = ['ada', 'bob'].flatMap((name) => [
      ...numbered(`original of ${name}`, ORIGINAL_ENTRIES),
      ...numbered(`restored by ${name}`, count),
    ])
    for (const d of [ada, bob]) t.alike(d.names(ROOT_INO), ['edited', 'kept', 'removed', ...written].sort())
    world.net.heal()
    await wait(2 * FINAL_MS)
    for (const d of [bob, cyd]) t.alike(dump(d), dump(ada))
  }
  return { world, ada, bob, checkRecovery }
}

// A device finds a fork at once only in a log of which it has more than its peer, and the author of that log yields.

test('two devices recover if each begins to resync from the other', async (t) => {
  const { ada, bob, checkRecovery } = await crossForks(t, ORIGINAL_ENTRIES + 4)
  t.ok([ada, bob].every(isResyncing), 'both have yielded')
  await checkRecovery()
})

test('two devices recover if each expects the other to yield', async (t) => {
  const { world, ada, bob, checkRecovery } = await crossForks(t, ORIGINAL_ENTRIES - 3)
  t.ok(ada.links.has(bob.name), 'they are connected')
  t.absent(world.counts['begins anew'], 'neither has yielded')
  await checkRecovery()
})
