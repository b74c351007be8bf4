/** A short run of the differential model test; fsrand.ts is the long one. */
import test from 'brittle'
import { chmodSync, chownSync } from 'node:fs'
import { scratchDir } from '../helpers/scratch.js'
import { withMount } from '../helpers/mount.js'
import { compareFsrand } from './compare.js'

const OPS = 3000
/** Fixed: a failure can be run again. */
const SEEDS = [11, 12, 13]

test('random operations have the same results, errors and attributes on the mount as on a plain directory', async (t) => {
  const reference = scratchDir(t)
  const mount = await withMount(t)
  for (const seed of SEEDS) {
    const difference = await compareFsrand(reference, mount.dir, { seed, ops: OPS })
    if (difference) t.comment(difference.text)
    t.absent(difference, `seed ${seed}`)
  }
})

test('the comparison sees a difference', async (t) => {
  const [reference, target] = [scratchDir(t), scratchDir(t)]
  t.absent(await compareFsrand(reference, target, { seed: 5, ops: 500 }))
  // A folder that gives its group to what is made in it: one field of one attribute.
  chownSync(target, 0, 20010)
  chmodSync(target, 0o2755)
  const difference = await compareFsrand(reference, target, { seed: 5, ops: 500 })
  t.ok(difference?.text.includes('seed 5'), 'names the seed')
})
