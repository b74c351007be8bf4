/** No merge loses or exposes a write. Longer runs: `npm run soak -- exhaustive` and `npm run soak -- agreement`. */
import test from 'brittle'
import { checkMarkers, enumerate, FAMILIES } from '../helpers/convergence/exhaustive.js'
import { failureOf, parse } from '../helpers/convergence/play.js'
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

test('a displaced file keeps its move, and a copy of a copy its privacy', (t) => {
  const scripts = [
    '1 mkprivate d, 1 sync, 1 create d/f &, 1 append d/f, 2 create d/f, 2 mv d/f f &, 1 sync 3, 3 write f &, 2 mv d/f f, 3 rm d/f',
    '1 create f &, 1 sync, 1 write f, 2 write f, 1 sync, 2 open 0, 2 write @ &, 1 open 0, 2 ln @ f.1, 1 write @, 2 chmod f 0o600 &, 2 append 0 &',
  ]
  for (const script of scripts)
    t.is(
      failureOf(() => checkSeedMarkers(1, withUniqueTexts(parse(script)))),
      undefined,
      script,
    )
})
