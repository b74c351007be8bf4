/** How the proposer handles changes while no quorum answers. The test controls the clock. */
import test from 'brittle'
import { PAUSE_MS, Proposer, REFUSED_AFTER_MS } from '../../lib/order/quorum/proposer.js'

test('the first program waits for a quorum, however long the device took to start', (t) => {
  let nowMs = 0
  const never = () => () => {}
  const proposer = new Proposer({
    timers: { nowMs: () => nowMs, after: never, every: never, soon: () => {} },
    begin: () => {
      throw new Error('nothing is sent')
    },
  })
  nowMs += 10 * REFUSED_AFTER_MS
  t.absent(proposer.isRefusing)
  void proposer.submit([{ type: 'end', session: 1 }])
  nowMs += REFUSED_AFTER_MS - 1
  t.absent(proposer.isRefusing)
  nowMs++
  t.ok(proposer.isRefusing, 'then changes fail at once')
})

test('changes wait longer for a quorum that is expected to pause', async (t) => {
  let [nowMs, due] = [0, [] as (() => void)[]]
  const after = (_ms: number, run: () => void) => {
    due.push(run)
    return () => {}
  }
  const proposer = new Proposer({
    timers: { nowMs: () => nowMs, after, every: after, soon: () => {} },
    begin: () => {
      throw new Error('nothing is sent')
    },
  })
  const pass = (ms: number) => {
    const runs = due
    ;[nowMs, due] = [nowMs + ms, []]
    for (const run of runs) run()
  }
  const outcomes = proposer.submit([{ type: 'end', session: 1 }])
  proposer.expectPause()
  pass(PAUSE_MS - 1)
  t.alike([proposer.isRefusing, proposer.waiting], [false, 1])
  pass(1)
  t.alike(await outcomes, ['EROFS'])
  proposer.expectPause()
  t.ok(proposer.isRefusing, 'a quorum that is lost already stays lost')
})
