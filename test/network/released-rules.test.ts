/** The merge rules of releases 1.0 and 1.1, run from their own builds beside those of this one. */
import test from 'brittle'
import { buildOf, type Build } from '../helpers/convergence/build.js'
import { CHANGES, on, restingAfter, SAVES } from '../helpers/convergence/everyday.js'
import { checkSchedules, FAMILIES } from '../helpers/convergence/exhaustive.js'
import { RELEASED_FAULTS } from '../helpers/convergence/faults.js'
import { failureOf, parse } from '../helpers/convergence/play.js'
import { playSeed, scriptOf } from '../helpers/convergence/random.js'
import { IS_LONG } from '../helpers/long.js'
import { releasedDfs } from '../helpers/released.js'

const FEATURES_1_0 = [[], ['saves'], ['saves', 'merge-2'], ['saves', 'merge-2']]
const FEATURES_1_1 = ['saves', 'merge-2', 'merge-3']
const SEEDS = IS_LONG ? 1000 : 8

/** The entries and the trees of all devices, which need not agree with each other under the rules of 1.0. */
function outcomeOf(seed: number, features: string[], build?: Build): string {
  let outcome = ''
  const failure = failureOf(() =>
    playSeed(seed, scriptOf(seed, 80), { build, features }, (play) => {
      play.meet()
      outcome = play.devices.flatMap((d) => [...d.dump(), ...d.entries.map((e) => e.ops.toString('hex'))]).join('\n')
    }),
  )
  return failure?.includes('differs') === false
    ? `${build ? 'the release' : 'this build'}: ${failure}`
    : (failure ?? outcome)
}

test('ops without a horizon merge as in release 1.0, in which the check of convergence finds faults', async (t) => {
  const released = await buildOf(await releasedDfs(t, 'dfdd1394'))
  for (const [name, script] of Object.entries(RELEASED_FAULTS))
    await t.exception(() => checkSchedules(parse(FAMILIES[name].start), parse(script), released), /differs/)
  for (let seed = 1; seed <= SEEDS; seed++) {
    const features = FEATURES_1_0[seed % FEATURES_1_0.length]
    t.ok(outcomeOf(seed, features) === outcomeOf(seed, features, released), `seed ${seed}`)
  }
})

test('ops under merge-3 merge as in release 1.1', async (t) => {
  const released = await buildOf(await releasedDfs(t, '02e6595a'))
  for (let seed = 1; seed <= SEEDS; seed++)
    t.ok(outcomeOf(seed, FEATURES_1_1) === outcomeOf(seed, FEATURES_1_1, released), `seed ${seed}`)
})

test('offline work is kept in its place beside a device of release 1.1', async (t) => {
  const released = await buildOf(await releasedDfs(t, '02e6595a'))
  for (const change of Object.values(CHANGES))
    for (const save of IS_LONG ? Object.values(SAVES) : [SAVES['in place'], SAVES['by rename']]) {
      const steps = [...on(1, save), ...on(2, change)]
      const expected = restingAfter(steps)
      t.is(restingAfter(steps, [released, undefined]), expected)
      t.is(restingAfter(steps, [undefined, released]), expected)
    }
})
