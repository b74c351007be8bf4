/** Full devices and storage devices check logs and chunks in the same way. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { renameSync, rmSync, truncateSync } from 'node:fs'
import { first, joined, keepsAll, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'
import { spoil, spotsOf } from '../helpers/spoil.js'
import { openStore } from '../../lib/open-store.js'

const kindsIn = ({ problems }: { problems: { kind: string }[] }) => [...new Set(problems.map(({ kind }) => kind))]

test('damaged operations in the log of another device are found', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  const s = await storing(t, await a.drive.key('storage'), [a.address])
  await write(a.drive, '/first', randomBytes(100_000))
  await a.drive.sync()
  await keepsAll(s, a)
  await write(a.drive, '/file', randomBytes(1000))
  await a.drive.sync()
  await keepsAll(s, a)
  await until('the file arrives', async () => (await b.drive.stat('/file')).size === 1000)
  const written = a.drive.log.incarnationId(a.drive.journal.incarnation)
  await a.stop()
  for (const { drive } of [b, s]) {
    t.alike(kindsIn(await drive.fsck()), [])
    const inc = drive.log.find(written)
    const damage = drive.db.sql.prepare('UPDATE log SET ops = zeroblob(length(ops)) WHERE inc = ? AND seq = ?')
    t.is(damage.run(inc, drive.log.head(inc).seq).changes, 1)
    t.alike(kindsIn(await drive.fsck()), ['log-chain'])
  }
})

test('a storage device does not take a chunk for damaged that compaction moves during the check', async (t) => {
  const a = await first(t)
  const s = await storing(t, await a.drive.key('storage'), [a.address])
  await write(a.drive, '/file', randomBytes(1_000_000))
  await a.drive.sync()
  await keepsAll(s, a)
  await a.stop()
  const { store, chunks, db } = s.drive
  const read = store.read.bind(store)
  const numAt = db.sql.prepare('SELECT num FROM chunk WHERE seg = ? AND off = ?').pluck()
  const moved = new Map<number, [number, number]>()
  // As after a compaction, the chunk has another place, and its former one cannot be read.
  store.read = (seg, off) => {
    const num = numAt.get(seg, off) as number | undefined
    if (num) chunks.relocate(num, seg + 1000, off)
    if (num) moved.set(num, [seg, off])
    return Promise.reject(new Error('the segment is gone'))
  }
  const report = await s.drive.fsck({ data: true, repair: true })
  store.read = read
  t.ok(moved.size > 0 && [...moved].every(([num, [seg]]) => chunks.get(num)!.seg === seg + 1000), 'none was dropped')
  t.alike(kindsIn(report), [])
  for (const [num, place] of moved) chunks.relocate(num, ...place)

  const [[seg, off]] = moved.values()
  truncateSync(store.pathOf(seg), off)
  t.alike(kindsIn(await s.drive.fsck()), ['chunk-missing'], 'a segment that became shorter is found without reading')
})

test('a storage device keeps damaged and missing chunks until it has a good copy', async (t) => {
  const a = await first(t)
  const s = await storing(t, await a.drive.key('storage'), [a.address])
  await write(a.drive, '/file', randomBytes(500_000))
  await a.drive.sync()
  await keepsAll(s, a)
  await s.stop()
  const spots = spotsOf(s.dir)
  const [{ path }] = spots
  const repair = async () => {
    const alone = await openStore(s.dir)
    const { problems } = await alone.fsck({ data: true, repair: true }).finally(() => alone.close())
    return [...new Set(problems.map(({ kind, mended }) => `${kind} ${mended}`))]
  }
  spoil([spots[0]])
  t.alike(await repair(), ['chunk-damaged false'])
  spoil([spots[0]])
  renameSync(path, `${path}.away`)
  t.alike(await repair(), ['chunk-missing false'])
  renameSync(`${path}.away`, path)
  t.alike(await repair(), [])
  t.alike(spotsOf(s.dir), spots, 'all chunks are in use again')

  rmSync(path)
  await s.start()
  await until('the lost chunks are fetched', () => s.drive.chunks.lackedCount === 0)
  t.alike(kindsIn(await s.drive.fsck({ data: true })), [])
})
