import test from 'brittle'
import { Backoff } from '../../lib/util/backoff.js'

const delays = (backoff: Backoff, count: number): number[] => Array.from({ length: count }, () => backoff.next())

test('a backoff doubles up to its limit, and starts again after a reset', (t) => {
  const backoff = new Backoff(100, 500)
  t.alike(delays(backoff, 5), [100, 200, 400, 500, 500])
  backoff.reset()
  t.alike(delays(backoff, 2), [100, 200])
})

test('a backoff can grow by another factor', (t) => {
  t.alike(delays(new Backoff(1, 20, 3), 4), [1, 3, 9, 20])
})

test('the delay for a given number of retries stays at the limit when the power overflows', (t) => {
  t.alike(
    [0, 1, 3, 5000].map((retries) => Backoff.delayMs(100, 500, retries)),
    [100, 200, 500, 500],
  )
})
