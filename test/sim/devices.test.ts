/**
 * Devices with the real tree, log, order and sync code in a simulated world
 * (docs/internals/simulation.md). Any number of seeds: npm run sim -- --seeds N [--seed S].
 */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { run } from './devices/scenario.js'
import type { SimDevice } from './devices/device.js'
import type { SimKeeper } from './devices/keeper.js'
import { timelineOf } from '../helpers/timeline.js'
import { IS_LONG } from '../helpers/long.js'
import { PLAIN } from './devices/variation.js'

const SEEDS = IS_LONG ? 40 : 2
const TESTS = 2
const CROWDED = IS_LONG ? 25 : 3
/** Of the crowded seeds that have run. */
const digests = new Map<number, string>()

for (let part = 0; part < TESTS; part++) {
  const from = 1 + part * SEEDS / TESTS
  const to = from + SEEDS / TESTS
  test(`seeds ${from} to ${to - 1}: devices that write, lose each other and lose power have one tree in the end, with all that was durable`, async (t) => {
    let synced = 0
    for (let seed = from; seed < to; seed++) synced += (await run(seed, { hasAutoHistory: part === 1 })).synced
    t.ok(synced > 10 * SEEDS / TESTS, `${synced} durable writes were looked for`)
  })
}

test('the same where devices get in each other\'s way as much as they can', async (t) => {
  let synced = 0
  for (let seed = 1; seed <= CROWDED; seed++) {
    const result = await run(seed, { isCrowded: true })
    synced += result.synced
    digests.set(seed, result.digest)
  }
  t.ok(synced > 10 * CROWDED, `${synced} durable writes were looked for`)
})

/** Longer than a run, and shorter: rows go while the device is at work. */
for (const [what, retentionMs, seeds] of [['all of it is kept', 1e8, IS_LONG ? 5 : 3], ['it passes', 12_000, IS_LONG ? 4 : 3]] as const) {
  test(`with a retention, and ${what}: references are to the one what is held, and every moment that is known can be told`, async (t) => {
    let kept = 0
    for (let seed = 1; seed <= seeds; seed++) kept += (await run(seed, { retentionMs, isCrowded: seed % 3 === 0 })).counts['kept'] ?? 0
    t.ok(retentionMs < 1e8 || kept > 50 * seeds, `${kept} rows were kept`)
  })
}

test('a device that is restored from a storage device does not wait for the chunks of the automatic history', async (t) => {
  t.is((await run(6, { ...PLAIN, hasAutoHistory: true })).counts['restored from a keeper'], 1)
})

test('a seed replays exactly', async (t) => {
  t.is((await run(3, { isCrowded: true })).digest, digests.get(3))
  for (const seed of IS_LONG ? [3, 38, 107] : []) t.is((await run(seed)).digest, (await run(seed)).digest)
})

// These seeds once found faults. What a seed does changes with the scenario, so they are only further samples.
for (const seed of [38, 130, 149, 162, 292, 900099]) {
  longTest(`seed ${seed} keeps all invariants`, async (t) => {
    await run(seed, PLAIN)
    t.pass()
  })
}

const SABOTAGE: [what: string, how: (d: SimDevice) => void, notices: RegExp, retentionMs?: number][] = [
  ['a disk that acknowledges what it has not written', (d) => {
    const { disk } = d
    const { image } = disk
    d.s.db.syncWal = async () => { disk.image = image }
  }, /durable/],
  ['a device that orders entries by its own clock', (d) => {
    const timeline = timelineOf(d.s.replica.engine)
    const keyOf = timeline.keyOf.bind(timeline)
    if (d.name === 'bob') timeline.keyOf = (clockMs, context) => keyOf(clockMs, context) + 60_000
  }, /different trees|not the last/],
  ['a device that forgets to apply a removal', (d) => {
    const { applier } = d.s.replica
    const merge = applier.merge.bind(applier)
    if (d.name !== 'ada') applier.merge = (op, id, ...rest) => (op.type === 'unlink' && id !== d.s.replica.journal.newOpId() ? 'ENOENT' : merge(op, id, ...rest))
  }, /different trees/],
  ['a merge that drops a concurrent write', (d) => {
    const { applier } = d.s.replica
    const merge = applier.merge.bind(applier)
    applier.merge = (op, id, chunkNumber, view) => (op.type !== 'content' || op.base === 0 || d.s.replica.tree.get(op.ino)?.version === op.base ? merge(op, id, chunkNumber, view) : 'ENOENT')
  }, /it is gone/],
  ['a removed file that is reaped within the retention', (d) => { d.s.replica.history.holds = () => false }, /has lost its last name within the retention, is gone/, 1e8],
  ['a write that the history does not keep', (d) => {
    const { history } = d.s.replica
    const note = history.note.bind(history)
    history.note = (op, id, record, key) => (op.type === 'content' && op.size % 3 === 0 ? undefined : note(op, id, record, key))
  }, /can not be told|references|reference count/, 1e8],
]

longTest('it is noticed: a storage peer that drops entries which its snapshot does not have', async (t) => {
  const sabotageKeeper = ({ live }: SimKeeper) => {
    const { sealed, timers } = live!
    timers.every(500, () => { if (sealed.head) for (const inc of sealed.log.heads().keys()) sealed.log.truncate(inc, 0) })
  }
  for (let seed = 6; seed <= 180; seed += 6) {
    try {
      await run(seed, { ...PLAIN, sabotageKeeper })
    } catch (e) {
      t.ok(/joined from sue alone|missed what the others have dropped/.test((e as Error).message), `seed ${seed}: ${(e as Error).message.slice(0, 200)}`)
      return
    }
  }
  t.fail('30 seeds found nothing')
})

for (const [what, how, notices, retentionMs] of SABOTAGE) {
  longTest(`it is noticed: ${what}`, async (t) => {
    for (let seed = 1; seed < 30; seed++) {
      try {
        await run(seed, { ...PLAIN, sabotage: how, ...(retentionMs && { retentionMs }) })
      } catch (e) {
        t.ok(notices.test((e as Error).message), `seed ${seed}: ${(e as Error).message.slice(0, 200)}`)
        return
      }
    }
    t.fail('30 seeds found nothing')
  })
}
