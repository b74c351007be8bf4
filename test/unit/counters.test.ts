/** Counters near their limits (docs/internals/counters.md). */
import test from 'brittle'
import { join } from 'node:path'
import type { Drive } from '../../lib/drive.js'
import { ROLLOVER_AT } from '../../lib/limits.js'
import { firstInoCounter } from '../../lib/log/first-ino-counter.js'
import { INO_HIGH } from '../../lib/log/ops.js'
import { Bits } from '../../lib/util/bits.js'
import { connect } from '../../lib/store/index/connect.js'
import { HeldInodes } from '../../mount/lookup-counts.js'
import { append, contentOf, drive, make } from '../helpers/cut-store.js'
import { Group } from '../helpers/group.js'
import { orderedDrives, TestQuorum } from '../helpers/quorum.js'
import { until } from '../helpers/until.js'

type Counter = 'next_op' | 'next_ino'

async function openAt(stores: Awaited<ReturnType<typeof drive>>, counter: Counter, value: number): Promise<Drive> {
  await (await stores.open()).close()
  const db = connect(join(stores.store, 'index.db'))
  db.prepare(`UPDATE counter SET ${counter} = ?`).run(value)
  db.close()
  return stores.open()
}

for (const counter of ['next_op', 'next_ino'] as const) {
  test(`a store whose ${counter} is past the limit starts a new log when it is opened`, async (t) => {
    const d = await openAt(await drive(t), counter, 2 ** 31 + 5)
    const file = make(d, 'file')
    await append(d, file, Buffer.from('text'))
    t.ok(file.ino % INO_HIGH < ROLLOVER_AT / 4 + 10 && file.version % INO_HIGH < 10)
    t.is(d.tree.rows.author(d.journal.incarnation), d.replica.deviceName)
    t.alike((await d.fsck({ data: true })).problems, [])
  })
}

test('synced writes survive a power cut before, during and after a rollover', async (t) => {
  const stores = await drive(t)
  const d = await openAt(stores, 'next_op', ROLLOVER_AT - 6)
  const first = d.journal.incarnation
  d.journal.synced.on(() => stores.keep())
  const file = make(d, 'file')
  let text = ''
  const write = async (): Promise<void> => {
    for (let i = 0; i < 3; i++) {
      const line = `${text.length}\n`
      text += line
      await append(d, file, Buffer.from(line))
    }
  }
  const cuts: [path: string, text: string][] = []
  const cut = async (name: string) => cuts.push([await stores.cut(name), text])

  await write()
  t.ok(d.journal.writes.has(file.ino), 'only the redo file has the last write')
  for (let i = 0; i < 6; i++) make(d, `other ${i}`)
  await d.journal.durable()
  await cut('in the redo file')
  await d.journal.settle()
  await d.journal.settle()
  await cut('due')
  await write()
  d.journal.commit()
  await until('the new log has begun', () => d.journal.incarnation !== first)
  await cut('not durable')
  await write()
  t.ok(d.journal.writes.has(file.ino), 'the redo file is in use again')
  await cut('after')

  for (const [path, expected] of cuts) {
    const again = await stores.open(path)
    t.is((await contentOf(again, '/file')).toString(), expected)
    t.not(again.journal.incarnation, first)
    t.alike((await again.fsck({ data: true })).problems, [])
  }
})

test('a sync that waits for other devices includes the chunks of the previous log', async (t) => {
  const d = await openAt(await drive(t), 'next_op', ROLLOVER_AT - 2)
  const first = d.journal.incarnation
  await append(d, make(d, 'file'), Buffer.from('text'))
  await d.sync()
  await until('the new log has begun', () => d.journal.incarnation !== first)
  const counts: number[] = []
  d.receipts.wait = async ({ ids }) => counts.push([...ids].length) > 0
  for (let i = 0; i < 2; i++) await d.replicatedSync.drive({ acks: 1, waitMs: 1000 }, async () => {})
  t.alike(counts, [1, 0])
})

test('with strong order, a session ends between locks, or with them if its numbers would run out', async (t) => {
  const [d, other] = await orderedDrives(t, 2, new TestQuorum({ delayMs: 1 }))
  let made = 0
  const change = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) await d.rename(`/${made}`, `/${++made}`)
  }
  d.journal.rolloverAt = 10
  await d.mkdir('/0')
  await d.fs.writeFile('/file', 'text')
  const locks = d.order.strictLocks!
  const lock = {
    ino: (await d.stat('/file')).ino,
    owner: '01'.repeat(8),
    isFlock: true,
    start: 0,
    end: Infinity,
    pid: 1,
  }
  const first = d.journal.incarnation
  t.is(await locks.lock(lock, 'write', false), '')
  await change(15)
  t.is(d.journal.incarnation, first, 'a lock delays it')
  await locks.unlock(lock)
  await change(1)
  t.is(await locks.lock(lock, 'write', false), '', 'a request waits for the next session')
  t.not(d.journal.incarnation, first)
  await change(45)
  t.absent(locks.isLocked(lock.ino))
  await until('the other device has every change', () => other.stat(`/${made}`).then(Boolean, () => false))
})

test('the lookup count of an inode does not wrap around', (t) => {
  const held = new HeldInodes()
  held.add(7, 2 ** 32 - 1)
  held.add(7)
  t.ok(held.has(7))
  t.absent(held.drop(7, 1))
  t.ok(held.drop(7, 2 ** 32 - 1))
})

test('a set of chunk numbers holds numbers of any size', (t) => {
  const members = [0, 7, 8, 4095, 4096, 2 ** 31, 2 ** 32 - 1, 2 ** 32 + 9, 2 ** 50 + 3]
  const bits = new Bits()
  for (const n of [2 ** 40, ...members].reverse()) t.ok(bits.add(n) && bits.next(n) === n)
  t.ok(bits.delete(2 ** 40) && !bits.add(7) && !bits.has(9))
  const found: number[] = []
  for (let n = bits.next(0); n >= 0; n = bits.next(n + 1)) found.push(n)
  t.alike([found, bits.size], [members, members.length])
})

test('the files of different devices differ in the lower 32 bits of their inode numbers', async (t) => {
  const { drives } = await Group.of(t, ['desk', 'laptop'])
  const paths = ['/']
  for (const [i, one] of drives.entries()) {
    for (const path of [`/${i}a`, `/${i}b`, `/${i}c`]) {
      await one.mkdir(path)
      paths.push(path)
    }
  }
  await until('the desk has all names', () => drives[0].stat(paths.at(-1)!).then(Boolean, () => false))
  const stats = await Promise.all(paths.map((path) => drives[0].stat(path)))
  t.is(new Set(stats.map(({ ino }) => ino % INO_HIGH)).size, paths.length)
})

test('a log that has counted from 1 skips ahead, and its files keep their numbers', async (t) => {
  const stores = await drive(t)
  const before = await stores.open()
  before.journal.newIno = (): number => before.journal.incarnation * INO_HIGH + 1
  await before.mkdir('/old')
  await before.close()
  const d = await openAt(stores, 'next_ino', 2)
  await d.mkdir('/new')
  const log = d.journal.incarnation
  t.is((await d.stat('/old')).ino, log * INO_HIGH + 1)
  t.is((await d.stat('/new')).ino, log * INO_HIGH + firstInoCounter(d.log.incarnationId(log), ROLLOVER_AT))
  await d.close()
})
