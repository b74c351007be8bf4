/** How the proposer handles changes while no quorum answers. The test controls the clock. */
import test from 'brittle'
import { Proposer, REFUSED_AFTER_MS } from '../../lib/order/quorum/proposer.js'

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
