/**
 * Merging: whatever several devices do, in whatever order they hear of each
 * other, all that hold the same entries have the same tree, it is sound, and
 * what was written is there. More seeds: npm run soak -- merge --seeds N.
 */
import test from 'brittle'
import { courseOf, runCourse } from '../helpers/merging.js'
import fc from '../helpers/properties.js'

const course = (steps: number, settles: boolean, distinct: boolean) => fc.record({
  devices: fc.integer({ min: 2, max: 4 }), steps: fc.integer({ min: 1, max: steps }), settles: fc.constant(settles), distinct: fc.constant(distinct),
})

test('devices that hold the same entries have the same tree', async (t) => {
  await fc.assert(fc.property(fc.integer(), course(80, false, false), runCourse), { numRuns: 25 })
  t.pass()
})

test('the same with entries that become final on the way', async (t) => {
  await fc.assert(fc.property(fc.integer(), course(150, true, false), runCourse), { numRuns: 15 })
  t.pass()
})

test('no write is lost that nothing has seen', async (t) => {
  await fc.assert(fc.property(fc.integer(), course(100, false, true), runCourse), { numRuns: 20 })
  t.pass()
})

test('the same where devices get in each other\'s way as much as they can', async (t) => {
  const crowded = fc.record({ devices: fc.integer({ min: 2, max: 4 }), steps: fc.integer({ min: 1, max: 120 }), settles: fc.boolean(), distinct: fc.boolean(), crowded: fc.constant(true) })
  await fc.assert(fc.property(fc.integer(), crowded, runCourse), { numRuns: 25 })
  t.pass()
})

test('an op has the same effect on its own device as where it is merged', (t) => {
  const crowded = { devices: 3, steps: 60, settles: true, distinct: true, crowded: true, witnessed: true }
  for (let seed = 1; seed <= 10; seed++) runCourse(seed, crowded)
  t.pass()
})

/** Each found something once. */
const SEEDS = [30, 59, 1763, 1869]
/** 83: a link that took another name in place; 274: what was written to a copy that is not made. */
const CROWDED = [83, 274]

test('seeds that once failed', (t) => {
  for (const seed of SEEDS) runCourse(seed, courseOf(seed))
  for (const seed of CROWDED) runCourse(seed, { ...courseOf(seed), crowded: true })
  // Two names of one file are exchanged, and one of them is removed.
  runCourse(2147483633, { devices: 2, steps: 45, settles: true, distinct: true, crowded: true })
  t.pass()
})
