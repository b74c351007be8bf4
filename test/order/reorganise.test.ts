/** Seeded chain reorganisations of every depth. LONG=1 runs more seeds. */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import { reorganise } from '../helpers/reorganising.js'

const SEEDS = IS_LONG ? 4000 : 80
const DEPTHS = 20

test(`${SEEDS} seeds: both sides of a network mine, and when they meet there is one chain, one tree and one balance`, (t) => {
  const depths = new Set<number>()
  let redone = 0
  for (let seed = 1; seed <= SEEDS; seed++) {
    const done = reorganise(seed, 1 + (seed % DEPTHS))
    depths.add(done.depth)
    redone += done.redone
  }
  for (let depth = 1; depth <= DEPTHS; depth++) t.ok(depths.has(depth), `a reorganisation of ${depth} blocks`)
  t.ok(redone > SEEDS, `${redone} ops were taken back and applied anew`)
})

test('a file that is written to comes back after changes of names in its directory, which then change places', (t) => {
  t.ok(reorganise(3860, 1))
})

test(`${SEEDS / 4} seeds where programs append to files, too`, (t) => {
  let redone = 0
  for (let seed = 1; seed <= SEEDS / 4; seed++) redone += reorganise(seed, 1 + (seed % DEPTHS), true).redone
  t.ok(redone > SEEDS / 4, `${redone} ops were taken back and applied anew`)
})
