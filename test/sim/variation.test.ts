/** Seeds draw knobs, layers and settings (docs/internals/simulation.md). */
import test from 'brittle'
import { allKnobs } from '../../lib/knobs.js'
import { FootprintIndex } from '../../lib/order/causal/footprint-index.js'
import { longTest } from '../helpers/long-test.js'
import { run } from './devices/scenario.js'

test('a seed with all layers replays exactly, runs commands, and leaves the knobs as they were', async (t) => {
  const before = allKnobs().map(({ value }) => value)
  const [one, other] = [await run(2, { layers: 'all' }), await run(2, { layers: 'all' })]
  t.is(one.digest, other.digest)
  t.ok(Object.keys(one.counts).some((what) => what.startsWith('ran ')))
  t.alike(
    allKnobs()
      .map(({ value }) => value)
      .slice(0, before.length),
    before,
  )
})

longTest('it is noticed: notes that have overflowed are taken for complete', async (t) => {
  const { cover } = FootprintIndex.prototype
  FootprintIndex.prototype.cover = function (entries) {
    cover.call(this, entries)
    return 'complete'
  }
  t.teardown(() => (FootprintIndex.prototype.cover = cover), { force: true })
  const options = { knobs: { 'footprints.MAX_NOTED': 4 }, layers: 'lower', isCrowded: true } as const
  const runSeeds = async () => {
    for (let seed = 1; seed <= 20; seed++) await run(seed, options)
  }
  await t.exception(runSeeds, /different trees|not sound|invariant/)
})
