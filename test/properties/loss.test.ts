/** No merge loses or exposes a write. Longer runs: `npm run soak -- exhaustive` and `npm run soak -- agreement`. */
import test from 'brittle'
import { checkMarkers, enumerate, FAMILIES } from '../helpers/convergence/exhaustive.js'
import { failureOf } from '../helpers/convergence/play.js'
import { checkSeedMarkers, scriptOf, withUniqueTexts } from '../helpers/convergence/random.js'
import { IS_LONG } from '../helpers/long.js'

for (const [name, family] of Object.entries(FAMILIES)) {
  test(`no short script loses or exposes a write: ${name}`, (t) => {
    const { scripts, failures } = enumerate(family, IS_LONG ? 3 : 2, checkMarkers)
    t.alike(failures, [])
    t.ok(scripts > 0)
  })
}

test('no random script loses or exposes a write', (t) => {
  for (let seed = 1; seed <= (IS_LONG ? 1000 : 60); seed++) {
    const failure = failureOf(() => checkSeedMarkers(seed, withUniqueTexts(scriptOf(seed, 80))))
    t.is(failure, undefined, `seed ${seed}`)
  }
})
