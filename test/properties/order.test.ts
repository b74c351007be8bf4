/**
 * Conformance of ordering engines, and the tree under them. Every engine runs the
 * same suite; ShuffleEngine stands for those that delay, refuse and reorder.
 */
import test from 'brittle'
import type { Op } from '../../lib/log/ops.js'
import type { OrderEngine } from '../../lib/order/engine.js'
import { OrderReplica, type OrderHost } from '../helpers/order-replica.js'
import type { Outcome } from '../../lib/tree/tree.js'
import { INO_HIGH } from '../../lib/tree/inode.js'
import { ShuffleEngine } from '../helpers/shuffle-engine.js'
import { OpSource, TestTree } from '../helpers/tree.js'
import { CausalEngine } from '../../lib/order/causal/engine.js'
import fc from '../helpers/properties.js'
import { drawKnobs } from '../helpers/knobs.js'

/** An engine on the tree `a`; `order`: what is applied and stays, in the order in which it was; `logged`: what others are told. */
interface Subject { engine: OrderEngine; order: readonly { id: number; op: Op }[]; logged: readonly Op[]; /** Applies `order` to another tree. */ replay(b: TestTree): Outcome[] }

function causal(a: TestTree): Subject {
  let counter = 1
  const order: { id: number; op: Op }[] = []
  const logged: Op[] = []
  const meta = new Map<string, unknown>()
  const engine = new CausalEngine({
    db: a.db, tree: a.tree, applier: a.applier, incarnation: 1, incarnationId: (i) => Buffer.alloc(16, i), newId: () => INO_HIGH + counter,
    log: (op) => {
      logged.push(op)
      order.push({ id: INO_HIGH + counter++, op })
    },
    commit: () => {}, ops: () => [], head: () => 0, chunkNumber: a.chunkNumber, getMeta: (k) => meta.get(k) as never, setMeta: (k, v) => { meta.set(k, v) }, gone: () => {},
  })
  engine.share(1, 1)
  // A write to a copy that merging made needs what the engine remembers.
  return {
    engine, order, logged,
    replay(b) {
      const again = causal(b).engine
      return order.map(({ op }) => again.submit(op) as Outcome)
    },
  }
}

const engines: Record<string, (a: TestTree, seed: number) => Subject> = {
  causal,
  shuffle(a, seed) {
    let counter = 0
    const order: { id: number; op: Op }[] = []
    const logged: Op[] = []
    const replica = new OrderReplica({ tree: a.tree, applier: a.applier, newId: () => INO_HIGH + ++counter, log: (op) => logged.push(op), chunkNumber: a.chunkNumber, revises: ShuffleEngine.revises })
    const host: OrderHost = {
      newId: () => replica.newId(),
      log: (op) => replica.log(op),
      final: (id) => replica.final(id),
      apply: (id, op) => {
        const outcome = replica.apply(id, op)
        if (outcome === '') order.push({ id, op })
        return outcome
      },
      undo: (id) => {
        replica.undo(id)
        if (order.pop()?.id !== id) throw new Error('undone out of turn')
      },
    }
    return { engine: new ShuffleEngine(host, seed), order, logged, replay: (b) => order.map(({ op, id }) => b.applier.apply(op, id, b.chunkNumber)) }
  },
}

for (const [name, make] of Object.entries(engines)) {
  test(`${name}: the tree is what its order gives, refused ops leave no trace, and what is settled is decided`, async (t) => {
    await fc.assert(fc.property(fc.integer(), fc.integer({ min: 1, max: 120 }), async (seed, count) => {
      drawKnobs(t, seed)
      const a = new TestTree()
      const b = new TestTree()
      try {
        const { engine, order, logged, replay } = make(a, seed)
        const source = new OpSource(seed)
        const outcomes: (Outcome | Promise<Outcome>)[] = []
        let decided = 0
        for (let i = 0; i < count; i++) {
          const outcome = engine.submit(source.next((parent, name) => {
            const dir = a.tree.get(parent)
            return dir ? a.tree.lookup(dir, name) : 0
          }))
          outcomes.push(outcome)
          if (typeof outcome === 'string') decided++
          else void outcome.then(() => decided++)
          if (i !== count >> 1) continue
          await engine.settled()
          await Promise.resolve()
          if (decided !== outcomes.length) throw new Error('settled, and an op has no outcome')
        }
        await engine.close()
        const settled = await Promise.all(outcomes)
        if (settled.filter((o) => o === '').length !== order.length) throw new Error('outcomes do not match what stayed applied')
        if (logged.length < order.length) throw new Error('an applied op is not in the log')
        if (replay(b).some((outcome) => outcome !== '')) throw new Error('the order does not replay')
        if (a.dump() !== b.dump()) throw new Error('the tree is not what its order gives')
        const findings = a.findings().filter((f) => !/reference count/.test(f))
        if (findings.length) throw new Error(findings[0])
      } finally {
        a.close()
        b.close()
      }
    }), { numRuns: 40 })
    t.pass()
  })
}

test('undoing everything gives back the tree from before, at every step', async (t) => {
  await fc.assert(fc.property(fc.integer(), (seed) => {
    drawKnobs(t, seed)
    const a = new TestTree()
    try {
      let counter = 0
      const replica = new OrderReplica({ tree: a.tree, applier: a.applier, newId: () => INO_HIGH + ++counter, log: () => {}, chunkNumber: a.chunkNumber, revises: true })
      const source = new OpSource(seed)
      const dumps = [a.dump(true)]
      const ids: number[] = []
      for (let i = 0; i < 60; i++) {
        const op = source.next((parent, name) => {
          const dir = a.tree.get(parent)
          return dir ? a.tree.lookup(dir, name) : 0
        })
        const id = replica.newId()
        if (replica.apply(id, op) !== '') continue
        ids.push(id)
        dumps.push(a.dump(true))
      }
      while (ids.length) {
        if (a.dump(true) !== dumps.pop()) throw new Error(`seed ${seed}: undo of op ${ids.length} left something behind`)
        replica.undo(ids.pop()!)
      }
      if (a.dump(true) !== dumps[0]) throw new Error('the empty tree is not empty')
    } finally {
      a.close()
    }
  }), { numRuns: 40 })
  t.pass()
})
