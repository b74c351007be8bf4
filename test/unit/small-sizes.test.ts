/** Code that runs only beyond a batch or a cache, reached here with small knobs. */
import test from 'brittle'
import { ChunkUse } from '../../lib/cache/chunk-use.js'
import { Drive } from '../../lib/drive.js'
import { allKnobs, drawnFrom } from '../../lib/knobs.js'
import { ELSEWHERE } from '../../lib/store/chunk-table.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { TestDevice } from '../helpers/device.js'
import { exactly, setKnobs } from '../helpers/knobs.js'
import { scratchDir } from '../helpers/scratch.js'
import { TestTree } from '../helpers/tree.js'

test('seeds give each knob both its real and its smallest value, and nothing outside of these', (t) => {
  const draws = Array.from({ length: 200 }, (_, seed) => drawnFrom(seed))
  const knobs = allKnobs()
  const wrong = knobs.filter((knob) => {
    const values = draws.map((draw) => draw(knob))
    const least = Math.min(...values)
    return (
      !values.every(Number.isInteger) || least < knob.min || least > knob.min * 1.1 || Math.max(...values) !== knob.real
    )
  })
  t.ok(knobs.length > 100, `${knobs.length} knobs`)
  t.alike(wrong, [])
})

test('a test cannot turn an unknown knob, or go below a minimum', async (t) => {
  await t.exception(() => exactly({ 'no.SUCH': 1 }), /no knob/)
  await t.exception(() => exactly({ 'inode-cache.CACHE_INODES': 1 }), /from 8 on/)
})

test('unpinning more than a batch of chunks that were never fetched comes to an end', (t) => {
  setKnobs(t, { 'chunk-use.BEGIN_ROWS': 4 })
  const tree = new TestTree()
  t.teardown(() => tree.close())
  const use = new ChunkUse(tree.db)
  const nums = Array.from({ length: 10 }, (_, i) =>
    tree.chunks.add({ id: Buffer.alloc(32, i), h: Buffer.alloc(32, i), len: 1, seg: ELSEWHERE, off: 0 }),
  )
  tree.chunks.flush()
  for (const num of nums) use.pinned(num)
  use.beginScan()
  t.alike([use.endScan(), use.endScan(), use.endScan()], [true, true, false])
  t.absent(nums.some((num) => use.isPinned(num)))
})

test('a folder cannot be moved into itself from deeper than the inode cache reaches', async (t) => {
  setKnobs(t, { 'inode-cache.CACHE_INODES': 8 })
  const device = new TestDevice(1)
  t.teardown(() => device.close())
  let deepest = ROOT_INO
  for (let depth = 0; depth < 40; depth++) {
    deepest = device.mkdir('d', deepest)
    device.commit()
    await Promise.resolve()
  }
  t.is(device.rename('d', 'cycle', ROOT_INO, deepest), 'EINVAL')
})

test('a deleted tree with more folders than the trash caches comes back whole', async (t) => {
  setKnobs(t, { 'folders.CACHED_FOLDERS': 1 })
  const drive = await Drive.create(scratchDir(t), { retention: 'auto' })
  t.teardown(() => drive.close(), { force: true, order: -1 })
  const files = ['a/b/one', 'a/b/two', 'a/c/three', 'e/f/g/four'].map((path) => `/top/kept/${path}`)
  for (const path of files) {
    await drive.mkdir(path.replace(/\/\w+$/, ''), { recursive: true })
    await drive.fs.writeFile(path, path)
  }
  await drive.sync()
  for (const name of ['a', 'e']) await drive.rm(`/top/kept/${name}`, { recursive: true })
  await drive.undelete('/top')
  t.alike(await Promise.all(files.map((path) => drive.fs.readFile(path, 'utf8'))), files)
})
