/** Compares the cached dentry table with a Map, using limits so small that all of them are reached. */
import test from 'brittle'
import { deepStrictEqual, strictEqual } from 'node:assert'
import { createHash } from 'node:crypto'
import { Dentries } from '../../lib/tree/dentries.js'
import type { Named } from '../../lib/tree/undo-record.js'
import { setKnobs } from '../helpers/knobs.js'
import { random, TestTree } from '../helpers/tree.js'

const DIRS = [1, 2 ** 32 + 1, 2 ** 33 + 1]
const STEPS = 6000

function play(seed: number, { db }: TestTree): void {
  const next = random(seed)
  const below = (n: number) => Math.floor(next() * n)
  const keys = Array.from({ length: 2 + below(300) }, (_, i) => createHash('md5').update(String(i)).digest())
  // These two keys differ only in their last byte.
  keys[0].copy(keys[1], 0, 0, 15)
  const dentries = new Dentries(db)
  const model = new Map(DIRS.map((dir) => [dir, new Map<Buffer, Named>()]))
  const scratch = Buffer.alloc(16)
  for (let step = 0; step < STEPS; step++) {
    const dir = DIRS[below(DIRS.length)]
    const names = model.get(dir)!
    const key = keys[below(keys.length)]
    key.copy(scratch)
    const kind = below(100)
    if (kind < 20) {
      const named = { name: Buffer.from(`name ${step}`), ino: 2 ** 32 + below(4), op: step }
      dentries.set(dir, scratch, named.name, named.ino, named.op)
      names.set(key, named)
    } else if (kind < 40) {
      dentries.remove(dir, scratch)
      names.delete(key)
    } else if (kind < 75) strictEqual(dentries.ino(dir, scratch), names.get(key)?.ino ?? 0)
    else if (kind < 98) deepStrictEqual(dentries.named(dir, scratch), names.get(key))
    else if (kind < 99) strictEqual(dentries.isEmpty(dir), names.size === 0)
    else {
      const sorted = [...names].sort(([a], [b]) => a.compare(b)).map(([k, { name, ino }]) => [k, name, ino])
      deepStrictEqual(dentries.list(dir, Buffer.alloc(0), keys.length), sorted)
    }
  }
}

test('names read as they were last changed, whether cached, unwritten or stored', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const sizes = {
      'dentries.CACHED_NAMES': 1 + seed * 30,
      'dentries.BATCH_ROWS': seed * 2 - 1,
      'dentries.WHOLE_NAMES': 128,
    }
    setKnobs(t, sizes)
    const tree = new TestTree()
    t.teardown(() => tree.close())
    await t.execution(() => play(seed, tree), `seed ${seed}`)
  }
})
