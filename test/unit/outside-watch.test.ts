/** The moments that network/internet meets only by chance. */
import test, { type Assert } from 'brittle'
import type DHT from 'hyperdht'
import { EventEmitter } from 'node:events'
import { OutsideWatch } from '../../lib/swarm/net/outside-watch.js'

function watched(t: Assert) {
  const state = { moves: 0, isLost: false }
  const dht = Object.assign(new EventEmitter(), {
    host: '',
    bootstrapNodes: [],
    stats: { requests: { responses: 0 } },
    toArray: () => [{ host: '198.51.100.1', port: 1 }],
    ping: () => {
      dht.stats.requests.responses++
      return state.isLost ? Promise.reject(new Error('timeout')) : Promise.resolve({ to: { host: dht.host, port: 2 } })
    },
  })
  const watch = new OutsideWatch(dht as unknown as DHT, () => state.moves++)
  t.teardown(() => watch.close())
  const moveTo = (host: string) => Object.assign(dht, { host }).emit('nat-update')
  moveTo('203.0.113.1')
  return { watch, state, moveTo }
}

test('a move before the first question is noticed, once', async (t) => {
  const { watch, state, moveTo } = watched(t)
  moveTo('203.0.113.2')
  await watch.ask()
  await watch.ask()
  t.is(state.moves, 1)
})

test('a move is noticed although a question was lost in it', async (t) => {
  const { watch, state, moveTo } = watched(t)
  await watch.ask()
  state.isLost = true
  await watch.ask()
  t.is(state.moves, 0)
  state.isLost = false
  moveTo('203.0.113.2')
  await watch.ask()
  t.is(state.moves, 1)
})
