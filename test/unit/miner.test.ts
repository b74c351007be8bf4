import test from 'brittle'
import { Miner, type MinerHost } from '../../lib/chain/miner.js'
import { systemTimers } from '../../lib/clock.js'
import type { ChainEngine } from '../../lib/order/chain/engine.js'

/** A miner whose timer the test fires, with an engine that counts how many blocks were requested. */
function make(t: { teardown(f: () => Promise<void>): void }, made: () => void) {
  let look = () => {}
  const clock = { nowMs: 1000 }
  const journal = {
    stopped: null as Error | null,
    stop(e: Error) {
      journal.stopped = e
    },
  }
  const host = {
    timers: {
      ...systemTimers,
      nowMs: () => clock.nowMs,
      every: (_ms: number, run: () => void) => {
        look = run
        return () => {}
      },
    },
    journal,
    device: {},
    inbox: { made },
    replica: { isEnded: false, isGivenUp: false, localLog: { isHeld: false } },
  } as unknown as MinerHost
  const chain = {
    settings: { GenOpBlockTimeout: 100 },
    tip: { hash: Buffer.alloc(32) },
    best: () => chain.tip,
    taken: 0,
  }
  const engine = {
    isShared: true,
    asked: 0,
    tookMs: 0,
    chain,
    template: () => {
      engine.asked++
      clock.nowMs += engine.tookMs
      return { header: Buffer.alloc(0), heads: [], work: 2 ** 40, previous: chain.tip.hash }
    },
  }
  const miner = new Miner(host, engine as unknown as ChainEngine, () => 0.01)
  t.teardown(() => miner.close())
  return { look: () => look(), engine, journal, clock }
}

test('no block is looked for while the drive is being made', (t) => {
  const { look, engine } = make(t, () => {})
  engine.isShared = false
  look()
  t.is(engine.asked, 0)
  engine.isShared = true
  look()
  t.is(engine.asked, 1)
})

test('a change of order that fails stops the store', (t) => {
  const { look, engine, journal } = make(t, () => {
    throw new Error('half of it')
  })
  engine.chain.best = () => ({ hash: Buffer.alloc(32, 1) })
  look()
  t.is(journal.stopped?.message, 'half of it')
  t.is(engine.asked, 0)
})

test('where it takes long to prepare a block, new entries wait for a while, and a new block does not', (t) => {
  const { look, engine, clock } = make(t, () => {})
  const { chain } = engine
  engine.tookMs = 30
  look()
  const askedAfter = (ms: number) => {
    chain.taken++
    clock.nowMs += ms
    look()
    return engine.asked
  }
  t.is(askedAfter(3000), 1)
  t.is(askedAfter(3000), 2)
  chain.tip = { hash: Buffer.alloc(32, 1) }
  t.is(askedAfter(10), 3)
})
