/** The history lists versions in order, and each can be restored by its time, whatever the devices' clocks say. */
import test, { type Assert } from 'brittle'
import { TestDevice } from '../helpers/device.js'

const START_MS = Date.UTC(2026, 4, 1)
const SECOND = 1000
const HOUR = 3_600_000
const DAY = 24 * HOUR
const OFFSETS_MS = [-400 * DAY, -DAY, -HOUR, -30 * SECOND, 30 * SECOND, HOUR, DAY, 70 * 365 * DAY]

function device(t: Assert, inc: number, clockMs: number, isShared = true): TestDevice {
  const d = new TestDevice(inc, clockMs, false)
  if (isShared) d.engine.share(START_MS, 1)
  d.history.retentionMs = () => 30 * DAY
  d.history.isOn()
  t.teardown(() => d.close())
  return d
}

/** Delivers entries as the inbox does. */
function deliver(from: TestDevice, to: TestDevice): void {
  from.commit()
  to.history.arriving(from.logs.get(from.inc)!.slice(to.engine.applied(from.inc)))
  to.pull(from)
}

function makeFinal(a: TestDevice, b: TestDevice): void {
  for (let round = 0; round < 2; round++) {
    for (const d of [a, b]) d.commit(true)
    deliver(a, b)
    deliver(b, a)
  }
  for (const d of [a, b]) d.engine.settle([[1], [2]])
}

/** Returns the version, identified by its fill byte, that the file had at each of these times. */
function versionsAt(d: TestDevice, ino: number, times: number[]): number[] {
  const past = d.past()
  return times.map((atMs) => d.t.chunks.get(past.content(ino, atMs)!.extents[0].chunk)!.h[0])
}

function timesOf(d: TestDevice, ino: number): number[] {
  return d
    .past()
    .contentsOf(ino)
    .map((step) => step.tMs)
}

for (const offsetMs of OFFSETS_MS) {
  test(`two devices write by turns, and one clock is off by ${offsetMs / SECOND} s`, (t) => {
    const devices = [device(t, 1, START_MS), device(t, 2, START_MS + offsetMs)]
    const [a, b] = devices
    const wait = (ms: number) => {
      for (const d of devices) d.clockMs += ms
    }
    const ino = a.make('plan')
    deliver(a, b)
    const moments: number[][] = [[], []]
    const versions = [1, 2, 3, 4, 5, 6]
    for (const version of versions) {
      wait(2 * SECOND)
      const [writer, reader] = version % 2 === 1 ? [a, b] : [b, a]
      writer.write(ino, version)
      deliver(writer, reader)
      wait(2 * SECOND)
      devices.forEach((d, i) => moments[i].push(d.clockMs))
    }
    const check = (when: string) =>
      devices.forEach((d, i) => {
        t.alike(versionsAt(d, ino, moments[i]), versions, `device ${d.inc}, by its own clock, ${when}`)
        t.alike(versionsAt(d, ino, timesOf(d, ino)), versions, `device ${d.inc}, by the listed times, ${when}`)
      })
    check('before the changes are final')
    wait(60 * SECOND)
    makeFinal(a, b)
    t.ok(a.history.stepsOf(ino).length > versions.length, 'they are final')
    check('afterwards')
    t.is(a.t.db.sql.prepare('SELECT count(*) FROM arrival').pluck().get(), 0, 'no arrival is remembered')
  })
}

for (const offsetMs of [0, ...OFFSETS_MS]) {
  test(`a device whose clock is off by ${offsetMs / SECOND} s returns after days`, (t) => {
    const [a, b] = [device(t, 1, START_MS), device(t, 2, START_MS + offsetMs)]
    const [mine, theirs] = [a.make('mine'), a.make('theirs')]
    deliver(a, b)
    const written: number[] = []
    for (const version of [1, 2, 3]) {
      for (const d of [a, b]) d.clockMs += 5 * HOUR
      a.write(mine, version)
      b.write(theirs, 10 + version)
      for (const d of [a, b]) d.commit()
      written.push(a.clockMs)
    }
    for (const d of [a, b]) d.clockMs += 2 * DAY
    deliver(b, a)
    for (const isFinal of [false, true]) {
      if (isFinal) makeFinal(a, b)
      if (offsetMs <= 0 || offsetMs > 3 * DAY) t.alike(timesOf(a, mine), written, 'its own changes keep their times')
      if (offsetMs === 0) t.alike(timesOf(a, theirs), written, 'a right clock is believed, however late')
      t.alike(versionsAt(a, mine, timesOf(a, mine)), [1, 2, 3])
      t.alike(versionsAt(a, theirs, timesOf(a, theirs)), [11, 12, 13])
      t.ok(timesOf(a, theirs).every((tMs) => tMs <= a.past().untilMs && tMs <= a.clockMs + SECOND))
    }
  })
}

for (const [what, stepMs] of [
  ['ten seconds', -10 * SECOND],
  ['an hour', -HOUR],
  ['to 1970', -START_MS],
] as const) {
  test(`the only device's clock is set back ${what}`, (t) => {
    const d = device(t, 1, START_MS, false)
    const ino = d.make('plan')
    for (const version of [1, 2, 3, 4]) {
      d.clockMs += 2 * SECOND + (version === 3 ? stepMs : 0)
      d.write(ino, version)
    }
    const times = timesOf(d, ino)
    t.alike(times.slice(0, 2), [START_MS + 2 * SECOND, START_MS + 4 * SECOND], 'earlier versions keep their times')
    t.alike(versionsAt(d, ino, times), [1, 2, 3, 4])
    t.ok(times[3] <= d.past().untilMs, 'restore accepts the time of the last one')
    d.clockMs = START_MS + 2 * HOUR
    d.history.sweep(() => false)
    t.alike(versionsAt(d, ino, timesOf(d, ino)), [3, 4], 'thinning does not merge versions that were moved together')
  })
}

test('versions that were written with a clock years ahead move back when it is corrected', (t) => {
  const d = device(t, 1, START_MS, false)
  const ino = d.make('plan')
  const write = (version: number, atMs: number) => {
    d.clockMs = atMs
    d.write(ino, version)
  }
  write(1, START_MS + HOUR)
  write(2, START_MS + 3650 * DAY)
  write(3, START_MS + 3650 * DAY + HOUR)
  write(4, START_MS + 5 * HOUR)
  write(5, START_MS + 6 * HOUR)
  t.alike(versionsAt(d, ino, timesOf(d, ino)), [1, 2, 3, 4, 5])
  t.alike(versionsAt(d, ino, [START_MS + 2 * HOUR, START_MS + 5.5 * HOUR, START_MS + 6 * HOUR]), [1, 4, 5])
})

test('where a quorum decides, a change with an impossible time is listed when it was applied', (t) => {
  for (const offsetMs of OFFSETS_MS) {
    const d = device(t, 1, START_MS, false)
    d.history.isRealOrder = true
    const ino = d.make('plan')
    const note = d.history.note.bind(d.history)
    const applied: number[] = []
    for (const version of [1, 2, 3, 4]) {
      const nowMs = (d.clockMs += 2 * SECOND)
      // The op and its call have the writer's clock; the history has this device's.
      d.clockMs += version % 2 === 0 ? offsetMs : 0
      d.history.note = (op, id, record, callMs) => {
        d.clockMs = nowMs
        note(op, id, record, callMs)
      }
      d.write(ino, version)
      applied.push(nowMs)
    }
    t.alike(timesOf(d, ino), applied, `off by ${offsetMs / SECOND} s`)
  }
})
