/**
 * Several devices append to files and exchange their changes in any order. Each line must appear exactly once.
 * For more seeds, run npm run soak -- appends.
 */
import test from 'brittle'
import { runAppends, type AppendCourse } from '../helpers/appending.js'
import { IS_LONG } from '../helpers/long.js'

const SEEDS = IS_LONG ? 25 : 12

const course = (seed: number, what: AppendCourse['what']): AppendCourse => ({
  devices: 2 + (seed % 3),
  steps: 10 + (seed % 60),
  settles: seed % 4 === 1,
  what,
})

test('what several devices append to one file is in that file, each line once, and there is no copy', (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) runAppends(seed, course(seed, 'appends'))
  t.pass()
})

test('the same where it is written to, cut and emptied: no line is lost that nobody has seen', (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) runAppends(seed, course(seed, 'writes'))
  t.pass()
})

test('the same with all else that programs do', (t) => {
  for (let seed = 1; seed <= SEEDS; seed++) runAppends(seed, course(seed, 'all'))
  t.pass()
})

test('long courses in which a write once destroyed lines that its device had not seen in the file', (t) => {
  const courses = [
    [347, 3, true, 'writes'],
    [344, 4, true, 'writes'],
    [351, 3, false, 'all'],
    [368, 3, true, 'all'],
  ] as const
  for (const [seed, devices, settles, what] of courses) runAppends(seed, { devices, steps: 150, settles, what })
  t.pass()
})
