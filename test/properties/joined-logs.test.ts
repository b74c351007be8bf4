/** Lines are in a log once, however often it is joined, and they are moved or repeated. The witness checks that. */
import test from 'brittle'
import { describe, outcomeOf } from '../helpers/convergence/outcomes.js'
import { failureOf, parse, playing, type Script } from '../helpers/convergence/play.js'
import { checkSeed, checkSeedMarkers } from '../helpers/convergence/random.js'
import { Programs } from '../helpers/device.js'
import { IS_LONG } from '../helpers/long.js'
import { limitMarks } from '../helpers/older-marks.js'

/** The second device has its log open while that is joined with the first one's. */
const JOINED = '2 create f, 2 open f, 2 append f 1, 1 create f, 1 append f 2, 2 hear 1, 2 relink'
const THIRD = '3 create f, 3 append f 9'

test('a late join takes either a line or its moved copy', (t) => {
  t.is(outcomeOf(`${JOINED}, 2 append @ 3, 2 append @ 4, 2 gather, ${THIRD}, 2 retire`), 'f=1+2+3+4+9')
})

test('a move leaves out the lines that a late join has taken', (t) => {
  const script = `${JOINED}, 2 append @ 3, ${THIRD}, 2 append @ 4`
  t.is(outcomeOf(`${script}, 2 gather, 2 retire`), 'f=1+2+3+9+4')
  playing([{}, {}, {}], (play) => {
    for (const { applier } of play.devices) limitMarks(applier.notes, (mark) => mark !== 'merge-4')
    for (const step of parse(`${script}, 2 gather-1.2, 2 retire`)) play.step(step)
    play.finish()
    t.is(describe(play.devices[0]), 'f=1+2+3+9+4', 'with the ops of release 1.2')
  })
})

test('a line reaches the log through a late file that has taken over the open one', (t) => {
  const logs = `1 create f, 1 open f, 1 append f 1, 2 create f, 2 append f 2, ${THIRD}`
  t.is(outcomeOf(`${logs}, 1 fetch 3, 1 append @ 4, 1 fetch 3, 1 fetch 2, 1 relink, 1 retire`), 'f=1+2+9+4')
})

test('a joined log stays if a late entry has kept its lines from the other file', (t) => {
  const logs = '2 create f, 2 open f, 2 append f 1, 1 create f, 3 hear 1, 3 write f 9, 1 append f 2'
  t.is(outcomeOf(`${logs}, 2 hear 1, 2 relink, 2 retire`), 'f*=1 f=9+2')
})

test('an append and its repetition count once, in one log or in two that are joined', (t) => {
  t.is(outcomeOf('1 create f, 1 sync, 1 append f 1, 2 repeat 1'), 'f=1')
  t.is(outcomeOf(`1 create f, 2 create f, 1 append f 1, 2 repeat 1, ${THIRD}`), 'f=1+9')
})

test('an append has no effect after its repetition, if the clocks put that first', (t) => {
  t.is(outcomeOf('1 create f, 1 sync, 1 ahead, 1 append f 1, 2 repeat 1, 2 append f 2'), 'f=1+2')
})

test('a repetition has no effect after a move of its line', (t) => {
  t.is(outcomeOf(`${JOINED}, 3 pull 1, 2 append @ 3, 3 ahead, 3 repeat 2, 2 gather, 2 retire`), 'f=1+2+3')
})

test('a move leaves behind the lines of a log that was open when it was joined', (t) => {
  t.is(outcomeOf(`${JOINED}, 2 append @ 3, 2 gather, 2 retire, 1 mv f g`), 'f=1+3 g=2')
  t.is(outcomeOf(`${JOINED}, 1 mv f g, 2 retire`), 'f=1 g=2')
})

const PROGRAMS = [
  ['open f', 'append @'],
  ['append @'],
  ['append @'],
  ['append f'],
  ['gather'],
  ['gather', 'retire', 'open f'],
  ['hear N', 'relink'],
  ['hear N', 'relink'],
  ['fetch N', 'relink'],
  ['repeat N'],
]

function scriptOf(seed: number): Script {
  const p = new Programs(seed)
  const started = new Set<number>()
  return Array.from({ length: 30 }, (_, i) => {
    // The third device starts late.
    const device = 1 + p.below(i < seed % 25 ? 2 : 3)
    const calls = started.has(device) ? p.pick(PROGRAMS) : ['create f', ...PROGRAMS[0]]
    started.add(device)
    return calls.map((call) => `${device} ${call.replace('N', String(1 + ((device + p.below(2)) % 3)))}`)
  }).flat()
}

test('three devices that start one log and keep it open neither lose nor double a line', (t) => {
  for (let seed = 1; seed <= (IS_LONG ? 500 : 15); seed++) {
    for (const check of [checkSeedMarkers, checkSeed])
      t.is(
        failureOf(() => check(seed, scriptOf(seed))),
        undefined,
        `seed ${seed}`,
      )
  }
})
