/** Periodic tasks run together, and wake the processor rarely. */
import test from 'brittle'
import { systemTimers } from '../../lib/clock.js'
import { Ticker } from '../../lib/util/ticker.js'
import { SimNetwork } from '../sim/network.js'

const PACE = { busyMs: 200, idleMs: 2000, restMs: 2000 }

function ticker(run: () => boolean) {
  const time = new SimNetwork({ seed: 1 })
  const ranMs: number[] = []
  const one = new Ticker({ ...systemTimers, every: (ms, tick) => time.every(ms, tick) }, PACE, () => {
    ranMs.push(time.nowMs)
    return run()
  })
  return {
    one,
    time,
    ranIn: (ms: number) => {
      const before = ranMs.length
      time.run(time.nowMs + ms)
      return ranMs.length - before
    },
  }
}

test('it runs seldom while nothing happens, and often as soon as something does', (t) => {
  const { one, ranIn } = ticker(() => false)
  t.is(ranIn(2000), 10)
  t.is(ranIn(20_000), 10)
  one.touch()
  t.is(ranIn(1000), 5)
  one.touch()
  t.is(ranIn(2000), 10)
  t.is(ranIn(20_000), 10)
  one.stop()
  one.touch()
  t.is(ranIn(20_000), 0)
})

test('it runs often while there is more to be done', (t) => {
  let hasMore = true
  const { ranIn } = ticker(() => hasMore)
  t.is(ranIn(20_000), 100)
  hasMore = false
  ranIn(2000)
  t.is(ranIn(20_000), 10)
})

test('what the system does every few seconds it does at the same time, until it is ended', async (t) => {
  const turns: number[][] = [[], [], []]
  // Counts the Node timers that have run callbacks. This works because a microtask runs only between two timers.
  let turn = 0
  const ends = turns.map((ran) =>
    systemTimers.every(1000, () => {
      ran.push(turn)
      queueMicrotask(() => turn++)
    }),
  )
  const isOver = new Promise<void>((go) => {
    systemTimers.after(2600, go)
  })
  await isOver
  for (const end of ends) end()
  const [first, ...others] = turns
  t.ok(first.length >= 1 && first.length <= 3, `${first.length} times`)
  for (const ran of others) t.alike(ran, first, 'together')
  const before = first.length
  await new Promise<void>((go) => {
    systemTimers.after(1100, go)
  })
  t.is(first.length, before, 'ended')
})
