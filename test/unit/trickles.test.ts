/** Files that are changed in small steps while other devices are connected. */
import test, { type Assert } from 'brittle'
import { turnKnobs } from '../../lib/knobs.js'
import { CLOSED } from '../../lib/log/facts.js'
import type { ContentOp, Op } from '../../lib/log/ops.js'
import { Trickles } from '../../lib/log/trickles.js'
import { drive, make } from '../helpers/cut-store.js'
import { until } from '../helpers/until.js'

const write = (len: number, cut = Infinity) => ({ type: 'content', ino: 7, cut, pieces: [{ len }] }) as ContentOp

test('only small changes that have gone on for a while may wait', (t) => {
  const trickles = new Trickles()
  const waits = [0, 1000, 2000, 3000, 4000].map((nowMs) => trickles.note(write(80), nowMs))
  t.alike(waits, [false, false, false, true, true])
  t.absent(trickles.note(write(80, 0), 4100), 'a save')
  t.absent(trickles.note(write(1 << 20), 4200), 'a large write')
  t.absent(trickles.note(write(80), 7000), 'a change after a pause')
})

test('a file that is rewritten and closed again and again never waits', (t) => {
  const trickles = new Trickles()
  const [emptied, filled] = [write(0, 0), { ...write(80), facts: CLOSED }]
  const waits = [0, 1000, 2000, 3000, 4000].flatMap((nowMs) => [emptied, filled].map((op) => trickles.note(op, nowMs)))
  t.absent(waits.includes(true))
})

async function tricklingLog(t: Assert) {
  t.teardown(turnKnobs(({ name, real }) => (name === 'trickles.TRICKLE_AFTER_MS' ? 0 : real)))
  const d = await (await drive(t)).open()
  d.replica.share()
  const log = make(d, 'log')
  d.files.isLive = d.journal.isLive = true
  const append = () => void d.files.append(log, Buffer.from('line\n'))
  append()
  d.files.flusher.inline(d.files.find(log.ino)!, Infinity)
  d.journal.end()
  const seq = () => d.replica.log.head(d.journal.incarnation).seq
  const before = seq()
  for (let n = 0; n < 3; n++) {
    append()
    t.ok(d.files.flushLater(d.files.find(log.ino)!))
  }
  // The drive notes its features in an attribute, at a time of its own.
  const types = () => d.replica.log.ops(d.journal.incarnation, before + 1).map(({ type }) => type)
  const sent = () => (seq() > before ? types().filter((type) => type !== 'xattr') : [])
  return { d, sent, log }
}

test('the lines of a trickle become one op, even if other commits come between', async (t) => {
  const { d, sent } = await tricklingLog(t)
  d.journal.touched()
  d.journal.commit()
  void d.journal.settleUrgent()
  t.alike(sent(), [])
  await until('the lines are committed', () => sent().length > 0)
  t.alike([sent(), d.files.dirtyBytes], [['content'], 0])
})

test('another change takes a trickle along', async (t) => {
  const { d, sent } = await tricklingLog(t)
  make(d, 'done')
  await until('the file is committed', () => sent().length > 0)
  t.alike(sent().sort(), ['content', 'create'])
})

test('another change takes along a line that was written just before it', async (t) => {
  const { d, log } = await tricklingLog(t)
  d.journal.end()
  const seq = d.replica.log.head(d.journal.incarnation).seq
  void d.files.append(log, Buffer.from('result\n'))
  make(d, 'done')
  d.journal.end()
  t.alike(
    d.replica.log
      .ops(d.journal.incarnation, seq + 1)
      .map(({ type }) => type)
      .sort(),
    ['content', 'create'],
  )
})

test('a write that another change has overtaken does not wait', (t) => {
  const trickles = new Trickles()
  for (const nowMs of [0, 1000, 2000, 3000]) trickles.note(write(80), nowMs)
  trickles.written(7)
  t.absent(trickles.note({ type: 'unlink' } as Op, 3100))
  t.absent(trickles.note(write(80), 3200))
  trickles.written(7)
  t.ok(trickles.note(write(80), 3300), 'the next one does')
})

test('nothing waits if batch-writes is off', async (t) => {
  const { d, log } = await tricklingLog(t)
  d.settings.set('batch-writes', 'off')
  t.absent(d.files.flushLater(d.files.find(log.ino)!))
})

test('a trickle is sent at once if another device waits for it', async (t) => {
  const { d, sent } = await tricklingLog(t)
  const entering = d.journal.entered()
  t.alike(sent(), ['content'])
  await entering
})
