/** On links of any speed, Pace keeps the link busy and its queue short. */
import test from 'brittle'
import { Pace } from '../../lib/swarm/net/pace.js'

const MIB = 1 << 20

/** Sends bulk data for `seconds` of simulated time, over a link with an unbounded queue. */
function run({ bytesPerMs, roundTripMs, seconds }: { bytesPerMs: number; roundTripMs: number; seconds: number }): {
  share: number
  worstMs: number
} {
  const pace = new Pace()
  // As in the handshake.
  pace.marked()
  pace.ponged(roundTripMs)
  let nowMs = 0
  let freeMs = 0
  let sent = 0
  let pong: { atMs: number; sentMs: number } | undefined
  let worstMs = 0
  while (nowMs < seconds * 1000) {
    for (;;) {
      if (!pong && pace.wantsMark) {
        pace.marked()
        pong = { atMs: Math.max(freeMs, nowMs) + roundTripMs, sentMs: nowMs }
      }
      const part = Math.min(64 * 1024, Math.floor(pace.room()))
      if (part === 0 || freeMs - nowMs > 60_000) break
      pace.sent(part)
      sent += part
      freeMs = Math.max(freeMs, nowMs) + part / bytesPerMs
      // A message sent now would wait behind everything that is queued.
      if (nowMs > 3000) worstMs = Math.max(worstMs, freeMs - nowMs)
    }
    if (!pong) throw new Error('nothing would ever come')
    nowMs = pong.atMs
    pace.ponged(nowMs - pong.sentMs)
    pong = undefined
  }
  return { share: sent / (bytesPerMs * nowMs), worstMs }
}

test('a slow link is kept busy, and holds little', (t) => {
  for (const [bytesPerMs, roundTripMs, mostMs] of [
    [20, 5, 1500],
    [20, 60, 1500],
    [250, 5, 500],
    [250, 100, 900],
    [2000, 30, 600],
  ]) {
    const { share, worstMs } = run({ bytesPerMs, roundTripMs, seconds: 60 })
    t.ok(share > 0.9, `${bytesPerMs} kB/s, ${roundTripMs} ms: ${share.toFixed(2)} of it is used`)
    t.ok(worstMs < mostMs, `what is urgent waits ${worstMs.toFixed(0)} ms`)
  }
})

test('a fast link is not held back for long', (t) => {
  for (const roundTripMs of [0.2, 20, 100]) {
    const { share } = run({ bytesPerMs: 100_000, roundTripMs, seconds: 20 })
    t.ok(share > 0.85, `${roundTripMs} ms: ${share.toFixed(2)}`)
  }
  const pace = new Pace()
  let rounds = 0
  while (pace.limitBytes < 8 * MIB) {
    while (pace.room() > 0) pace.sent(64 * 1024)
    pace.marked()
    pace.ponged(0.3)
    rounds++
  }
  t.ok(rounds <= 8, 'a few round trips')
})
