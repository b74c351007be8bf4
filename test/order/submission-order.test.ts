/** Changes that wait on their way to the proposer keep their order, or fail. */
import test from 'brittle'
import { systemTimers } from '../../lib/clock.js'
import type { Op } from '../../lib/log/ops.js'
import type { Proposer } from '../../lib/order/quorum/proposer.js'
import { SubmissionOrder } from '../../lib/order/quorum/submission-order.js'

function setUp() {
  const proposer = { refusals: 0, isRefusing: false, settled: () => undefined }
  const host = { timers: systemTimers, submitWritten: (): Promise<void> | undefined => undefined }
  const order = new SubmissionOrder(proposer as unknown as Proposer, host)
  const submitted: number[] = []
  let becomeDurable = () => {}
  const durable = new Promise<void>((go) => {
    becomeDurable = go
  })
  const change = (type: Op['type'], ino: number, ready?: Promise<void>) =>
    order.inTurn([{ type, ino } as Op], ready, async () => {
      submitted.push(ino)
      return ['']
    })
  return { host, proposer, order, submitted, durable, becomeDurable, change }
}

test('a change waits behind content of another file that is not durable yet', async (t) => {
  const { order, submitted, durable, becomeDurable, change } = setUp()
  void change('content', 1, durable)
  void change('unlink', 2)
  const settled = order.settled()
  t.alike(submitted, [])
  becomeDurable()
  await settled
  t.alike(submitted, [1, 2])
})

test('content that waits is refused with the content before it', async (t) => {
  const { proposer, durable, becomeDurable, change } = setUp()
  const outcomes = Promise.all([change('content', 1, durable), change('setattr', 2)])
  proposer.refusals++
  becomeDurable()
  t.alike(await outcomes, ['EROFS', ''])
})

test('locks, and content of locked files, end with their session', async (t) => {
  const { order, durable, becomeDurable, change } = setUp()
  const outcomes = Promise.all([change('content', 1, durable), change('content', 2), change('lock', 3)])
  order.sessionEnded([1])
  becomeDurable()
  t.alike(await outcomes, ['EIO', '', 'EIO'])
})

test('a program does not wait for earlier content while there is no majority', async (t) => {
  const { host, proposer, order, submitted, durable, becomeDurable, change } = setUp()
  host.submitWritten = () => durable
  proposer.isRefusing = true
  const keepAlive = setInterval(() => {}, 1000)
  t.is(await order.afterWritten(false, () => change('unlink', 1)).finally(() => clearInterval(keepAlive)), 'EROFS')
  becomeDurable()
  await order.settled()
  t.alike(submitted, [], 'and it is not done later')
})
