/**
 * Collecting garbage while everything names chunks again (docs/internals/simulation.md).
 * Any number of seeds: npm run sim -- --race --seeds N.
 */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import type { SimKeeper } from './devices/keeper.js'
import { runLastCopy, runRace } from './devices/race.js'
import { PLAIN } from './devices/variation.js'

const SEEDS = IS_LONG ? 24 : 8
/** Of the seeds that have run. */
const digests = new Map<number, string>()

test(`seeds 1 to ${SEEDS}: whoever drops, lets go of or releases a chunk, nothing is lost that anybody can need`, async (t) => {
  const total: Record<string, number> = {}
  // Few seeds make a storage device release a chunk, and which ones do changes with the code.
  for (let seed = 1; seed <= SEEDS || (seed <= 60 && !total['chunk released']); seed++) {
    const { counts, digest } = await runRace(seed, { hasAutoHistory: seed > 8 && seed <= SEEDS })
    if (seed <= 8) digests.set(seed, digest)
    for (const [what, n] of Object.entries(counts)) total[what] = (total[what] ?? 0) + n
  }
  for (const what of ['chunk dropped', 'chunk let go', 'chunk released', 'repacked', 'restored', 'copy', 'crash', 'open', 'setting']) t.ok((total[what] ?? 0) > 0, `${what}: ${total[what]}`)
})

test('a seed replays exactly', async (t) => {
  for (const seed of IS_LONG ? [4, 9] : [4]) t.is((await runRace(seed)).digest, digests.get(seed) ?? (await runRace(seed)).digest)
})

// These seeds once found faults. What a seed does changes with the scenario, so they are only further samples.
for (const seed of [37, 2069, 100388]) {
  longTest(`seed ${seed} keeps all invariants`, async (t) => {
    await runRace(seed, PLAIN)
    t.pass()
  })
}

const LOST = /last copy|is on no disk|where it is not|in which its index|not what it should be|reads|lacks|not sound/

/** `from`: the first seed of those that are run. */
const SABOTAGE: [what: string, how: { sabotage: (d: SimDevice) => void }, from: number][] = [
  ['a collector that does not look at the history', {
    sabotage: (d) => {
      const { drive, db, chunks, replica } = d.s
      const collect = drive!.collect.bind(drive)
      drive!.collect = async (isFull) => {
        await collect(isFull)
        if (d.live?.replica !== replica) return
        for (const num of db.sql.prepare('SELECT DISTINCT chunk FROM history_extent WHERE len > 0 AND chunk NOT IN (SELECT chunk FROM extent UNION SELECT chunk FROM repack UNION SELECT chunk FROM repack_source)').pluck().all() as number[]) chunks.remove(num)
      }
    },
  }, 18],
  ['a device for which others always have a chunk', { sabotage: (d) => { d.s.drive!.cache.holders!.confirm = (chunks) => Promise.resolve(chunks.map(() => true)) } }, 17],
]

for (const [what, how, from] of SABOTAGE) {
  longTest(`it is noticed: ${what}`, async (t) => {
    for (let seed = from; seed < from + 30; seed++) {
      try {
        await runRace(seed, { ...PLAIN, ...how })
      } catch (e) {
        t.ok(LOST.test((e as Error).message), `seed ${seed}: ${(e as Error).message.slice(0, 200)}`)
        return
      }
    }
    t.fail('30 seeds found nothing')
  })
}

test('it is noticed: a storage peer that releases without asking', async (t) => {
  const sabotageKeeper = ({ live }: SimKeeper) => {
    const { log } = live!.sealed
    live!.garbageCollector!.ask = (ids) => Promise.resolve({ logs: [...log.heads()].map(([inc, seq]) => ({ incarnation: log.incarnationId(inc), device: log.deviceOf(inc), seq })), ids })
  }
  await t.execution(runLastCopy(1, PLAIN), 'one that asks keeps the last copy')
  await t.exception(runLastCopy(1, { ...PLAIN, sabotageKeeper }), /sue lets go of the last copy/)
})
