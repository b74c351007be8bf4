/** Several devices save, append to and resolve the same files in any order (test/helpers/editing.ts). */
import test from 'brittle'
import { runEdits } from '../helpers/editing.js'
import { IS_LONG } from '../helpers/long.js'

const SEEDS = IS_LONG ? 10 : 5

test('the trees are equal, and no text is lost that no program removed', (t) => {
  for (let seed = 1; seed <= 3 * SEEDS; seed++)
    runEdits(seed, { devices: 2 + (seed % 3), steps: 60, settles: seed % 2 === 1 })
  t.pass()
})

test('a save has the same effect on its own device as where it is merged', (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) runEdits(seed, { devices: 3, steps: 60, settles: true, witnessed: true })
  t.pass()
})

test('the trees are equal when the feature begins on the way, and ops with and without a basis meet', (t) => {
  for (let seed = 1; seed <= 2 * SEEDS; seed++) {
    runEdits(seed, { devices: 2 + (seed % 3), steps: 60, settles: seed % 2 === 1, beginsAt: 2 * seed })
  }
  t.pass()
})
