/** When the watch of a quorum is read, by a clock that the test moves. */
import test from 'brittle'
import { BATCH_BYTES, EAGER_READS, QUIET_MS, REST_MS, WatchPace } from '../../lib/order/quorum/watch-pace.js'

class Watch {
  isReading = true
  isAwaited = false
  #nowMs = 0
  readonly #timers = new Set<{ atMs: number; run: () => void }>()
  readonly pace = new WatchPace({
    timers: {
      nowMs: () => this.#nowMs, after: (ms, run) => this.#after(ms, run), soon: (run) => this.#after(0, run),
      every: () => { throw new Error('nothing is repeated') },
    },
    setReading: (is) => { this.isReading = is },
    isAwaited: () => this.isAwaited,
  })

  /** So many reads, a millisecond apart. */
  read(times: number, bytes = 200): void {
    for (let i = 0; i < times; i++) {
      this.pass(1)
      this.pace.received(bytes)
      this.pass(0)
    }
  }

  pass(ms: number): void {
    this.#nowMs += ms
    for (const timer of [...this.#timers]) if (timer.atMs <= this.#nowMs && this.#timers.delete(timer)) timer.run()
  }

  #after(ms: number, run: () => void): () => void {
    const timer = { atMs: this.#nowMs + ms, run }
    this.#timers.add(timer)
    return () => { this.#timers.delete(timer) }
  }
}

test('the first calls are read at once, a stream of them in batches', (t) => {
  const watch = new Watch()
  watch.read(EAGER_READS - 1)
  t.ok(watch.isReading)
  watch.read(1)
  t.absent(watch.isReading)
  watch.pass(REST_MS)
  t.ok(watch.isReading, 'a rest ends by itself')
  watch.read(1)
  t.absent(watch.isReading, 'the stream goes on')
  watch.pass(QUIET_MS)
  watch.read(EAGER_READS - 1)
  t.ok(watch.isReading, 'after a quiet time')
})

test('the watch does not rest while a program waits for it', (t) => {
  const watch = new Watch()
  watch.read(EAGER_READS)
  watch.isAwaited = true
  watch.pace.wake()
  t.ok(watch.isReading)
  watch.read(EAGER_READS)
  t.ok(watch.isReading)
})

test('the watch does not rest after a large read', (t) => {
  const watch = new Watch()
  watch.read(2 * EAGER_READS, BATCH_BYTES)
  t.ok(watch.isReading)
})
