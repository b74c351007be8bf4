/** The merge rules of release 1.0, run from its own build beside those of this one. */
import test from 'brittle'
import { buildOf, type Build } from '../helpers/convergence/build.js'
import { checkSchedules, FAMILIES } from '../helpers/convergence/exhaustive.js'
import { RELEASED_FAULTS } from '../helpers/convergence/faults.js'
import { failureOf, parse } from '../helpers/convergence/play.js'
import { playSeed, scriptOf } from '../helpers/convergence/random.js'
import { IS_LONG } from '../helpers/long.js'
import { releasedDfs } from '../helpers/released.js'

const FEATURES = [[], ['saves'], ['saves', 'merge-2'], ['saves', 'merge-2']]

/** The entries and the trees of all devices, which need not agree with each other under these rules. */
function outcomeOf(seed: number, build?: Build): string {
  let outcome = ''
  const failure = failureOf(() =>
    playSeed(seed, scriptOf(seed, 80), { build, features: FEATURES[seed % FEATURES.length] }, (play) => {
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
  for (let seed = 1; seed <= (IS_LONG ? 1000 : 24); seed++)
    t.ok(outcomeOf(seed) === outcomeOf(seed, released), `seed ${seed}`)
})
