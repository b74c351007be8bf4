import test, { type Assert } from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fail } from '../../lib/errors.js'
import { isBug, isDiskError, isForeign, shortStack } from '../../lib/faults/causes.js'
import { FaultLog, FAULTS_FILE } from '../../lib/faults/fault-log.js'
import { faultWarnings, suspensionFindings } from '../../lib/status/fault-text.js'
import { scratchDir } from '../helpers/scratch.js'
import { seeded } from '../sim/network.js'

const MINUTE_MS = 60_000

/** Each use reads the file again, as after a restart. */
function setUp(t: Assert) {
  const store = scratchDir(t)
  const clock = { ms: 1e12, nowMs: () => clock.ms }
  const log = () => new FaultLog(store, clock)
  log().adopt('one')
  const failGc = () => log().add({ cause: 'bug', detail: 'TypeError', tasks: ['gc'], isFatal: true, stack: ['f'] })
  return { store, clock, log, failGc }
}

test('a fault that repeats is announced once by each process', (t) => {
  const log = new FaultLog()
  const announced: number[] = []
  log.added.on(({ pid }) => void announced.push(pid))
  for (const pid of [1, 1, 2, 2]) log.add({ cause: 'link', detail: '', tasks: [], isFatal: false, stack: [], pid })
  t.alike([announced, log.faults.length], [[1, 2], 1])
})

test('a task is suspended at its second failure, and for longer each time', (t) => {
  const { clock, log, failGc } = setUp(t)
  failGc()
  for (const minutes of [1, 4, 16, 64, 256, 1024, 1440, 1440]) {
    t.absent(log().isSuspended('gc'))
    failGc()
    clock.ms += minutes * MINUTE_MS - 1
    t.ok(log().isSuspended('gc'))
    clock.ms++
  }
  clock.ms += 1440 * MINUTE_MS
  failGc()
  t.absent(log().isSuspended('gc'), 'a day without failures resets the count')
})

test('a restart keeps a suspension, but an upgrade or a clock that was set back ends it', (t) => {
  const { clock, log, failGc } = setUp(t)
  failGc()
  failGc()
  log().adopt('one')
  t.ok(log().isSuspended('gc'))
  clock.ms -= 1e9
  t.absent(log().isSuspended('gc'))
  clock.ms += 1e9
  log().adopt('two')
  t.absent(log().isSuspended('gc'))
  t.is(log().status().restarts, 2)
})

test('a damaged file never keeps the drive from working', (t) => {
  const { store, clock, log, failGc } = setUp(t)
  failGc()
  failGc()
  const path = join(store, FAULTS_FILE)
  const tokens = readFileSync(path, 'utf8')
    .trim()
    .split(/([{}[\]:,])/)
  const random = seeded(1)
  for (let round = 0; round < 2000; round++) {
    const junk = ['null', '[]', '{}', '"startup"', '"constructor"', '-1', '1e999', ''][round % 8]
    writeFileSync(path, tokens.with(Math.floor(random() * tokens.length), junk).join(''))
    faultWarnings(log().status(), clock.ms)
    suspensionFindings(log().status(), clock.ms)
    failGc()
    if (log().faults.at(-1)?.detail !== 'TypeError') return t.fail(`round ${round}`)
  }
  t.pass()
})

test('only I/O errors are blamed on the disk, and only unexpected errors on dfs', (t) => {
  const coded = (code: string) => Object.assign(new Error(code), { code })
  const blame = (error: unknown) => (isDiskError(error) ? 'disk' : isBug(error) ? 'bug' : 'neither')
  for (const error of [coded('EIO'), coded('SQLITE_IOERR_FSYNC'), fail('STORE_STOPPED', '', coded('ENOSPC'))])
    t.is(blame(error), 'disk')
  for (const error of [new TypeError(), coded('SQLITE_CONSTRAINT_UNIQUE'), coded('ERR_OUT_OF_RANGE'), 'text'])
    t.is(blame(error), 'bug')
  for (const error of [coded('ECONNRESET'), fail('EIO', 'invalid op'), AbortSignal.abort().reason])
    t.is(blame(error), 'neither')
})

test('an error is foreign only if its whole stack trace is', (t) => {
  const traced = (frames: number) =>
    Object.assign(new Error(), { stack: `Error${'\n    at f (node:net:1:1)'.repeat(frames)}` })
  t.alike([traced(2), traced(0), traced(Error.stackTraceLimit), new Error()].map(isForeign), [
    true,
    false,
    false,
    false,
  ])
})

test('stack traces do not show where dfs is installed', (t) => {
  const frames = [
    'f (/home/ann smith/node_modules/b4a/index.js:1:2)',
    'file:///home/ann/x.js:3:4',
    'g (node:internal/a:5:6)',
  ]
  t.alike(shortStack(frames), ['f (b4a/index.js:1:2)', 'x.js:3:4', 'g (node:internal/a:5:6)'])
})
