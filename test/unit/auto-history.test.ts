/** `retention auto` on one device: what it keeps, what goes first when space is short, and what `gc` does to it. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { fromMs, type Clock } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { IS_SPARE } from '../../lib/store/spare-chunks.js'
import { clearedDir } from '../helpers/cleared.js'
import { IS_LONG } from '../helpers/long.js'
import { codeOf } from '../helpers/scratch.js'
import { read, write } from '../helpers/storing.js'
import { random } from '../helpers/tree.js'
import { until } from '../helpers/until.js'

const MIB = 1 << 20
const DAY_MS = 86_400_000

/** A drive with a clock that the test advances, on a disk whose size and free space the test sets. */
async function setUp(t: Assert, retention = 'auto') {
  let aheadMs = 0
  const clock: Clock = { nowMs: () => Date.now() + aheadMs, now: () => fromMs(clock.nowMs()) }
  const dir = clearedDir(t, () => world.drive.close())
  await (await Drive.create(dir, { retention })).close()
  const open = async (): Promise<Drive> => {
    const drive = await Drive.open(dir, { clock })
    drive.space.totalBytes = () => world.diskBytes
    drive.space.availableBytes = () => world.diskBytes - world.foreignBytes - world.liveBytes
    return drive
  }
  const world = {
    drive: undefined as unknown as Drive,
    diskBytes: 1000 * MIB,
    foreignBytes: 0,
    liveBytes: 0,
    /** Returns a time between the changes so far and later ones. */
    async moment(laterMs = 2000): Promise<number> {
      await world.drive.sync()
      aheadMs += laterMs
      const atMs = clock.nowMs()
      aheadMs += 2000
      return atMs
    },
    /** Lets days pass while the device is on. */
    async live(days: number): Promise<void> {
      for (let step = 0; step < days * 2; step++) {
        await world.moment(DAY_MS / 2)
        await world.drive.retention.sweep()
      }
      await world.drive.gc(undefined, { keepHistory: true })
    },
    async reopen(offMs = 0): Promise<void> {
      await world.drive.close()
      aheadMs += offMs
      world.drive = await open()
    },
    async history() {
      return (await world.drive.status()).history!
    },
    async isBack(path: string, atMs: number, content: Buffer): Promise<boolean> {
      const file = await world.drive.openThen(path, atMs)
      return (await file.read(0, content.length + 1).finally(() => file.close())).equals(content)
    },
  }
  world.drive = await open()
  return world
}

test('a deleted file comes back, and gc frees it only if it is told to', async (t) => {
  const w = await setUp(t)
  const photo = randomBytes(2 * MIB)
  await write(w.drive, '/photo', photo)
  const before = await w.moment()
  await w.drive.rm('/photo')
  await w.drive.gc()
  await w.reopen()
  const { isAuto, bytes, shortenedMs } = await w.history()
  t.alike([isAuto, Math.round(bytes! / MIB), shortenedMs], [true, 2, null])
  await w.drive.restore('/photo', { atMs: before })
  t.ok((await read(w.drive, '/photo')).equals(photo))
  t.ok((await w.history()).bytes! < MIB, 'content that a file has again is not history')
  await w.drive.rm('/photo')
  t.ok((await w.drive.gc(undefined, { keepHistory: false })).bytesFreed >= photo.length)
  t.is(await codeOf(() => w.drive.restore('/photo', { atMs: before })), 'ENOENT')
  t.alike((await w.drive.status()).warnings, [], 'a cut that was asked for is no warning')
})

test('after an hour, a minute keeps its first finished version and its last', async (t) => {
  const w = await setUp(t)
  const [original, file] = [randomBytes(2 * MIB), await w.drive.open('/note', 'w')]
  await file.write(0, original.subarray(0, MIB))
  const times = [await w.moment(1000)]
  await file.write(MIB, original.subarray(MIB))
  await file.close()
  const texts = [original.subarray(0, MIB), original, ...[1, 2, 3].map((byte) => Buffer.alloc(2 * MIB, byte))]
  for (const text of texts.slice(2)) {
    times.push(await w.moment(1000))
    await write(w.drive, '/note', text)
  }
  times.push(await w.moment(120_000))
  await write(w.drive, '/note', Buffer.from('later'))
  const kept = () => Promise.all(times.map((atMs, i) => w.isBack('/note', atMs, texts[i])))
  t.alike(await kept(), [true, true, true, true, true])
  await w.live(0.5)
  t.alike(await kept(), [false, true, false, false, true])
})

test('older versions of a busy file go before a deleted file, and are reported as gone', async (t) => {
  const w = await setUp(t)
  w.diskBytes = 60 * MIB
  // The periodic check may also come while gc has a segment's content on the disk twice.
  const sync = w.drive.store.sync.bind(w.drive.store)
  w.drive.store.sync = () => sync().finally(() => w.drive.historyBudget.look())
  const [letter, draft] = [randomBytes(MIB), randomBytes(100)]
  await write(w.drive, '/letter', letter)
  await write(w.drive, '/notes', draft)
  const first = await w.moment()
  await w.drive.rm('/letter')
  const versions: [number, Buffer][] = []
  for (let n = 0; n < 12; n++) {
    const image = randomBytes(MIB)
    await write(w.drive, '/image', image)
    await write(w.drive, '/notes', randomBytes(100))
    versions.push([await w.moment(), image])
    w.drive.historyBudget.look()
    await until('it is within a tenth of the disk', async () => (await w.history()).bytes! <= 6 * MIB)
    await w.drive.gc(undefined, { keepHistory: true })
  }
  t.ok(await w.isBack('/letter', first, letter))
  t.ok(await w.isBack('/notes', first, draft), 'small files keep their versions')
  t.ok(await w.isBack('/image', ...versions.at(-2)!))
  for (const [atMs] of versions.slice(0, 4)) t.not(await codeOf(() => w.drive.openThen('/image', atMs)), 'none')
  t.ok((await w.drive.status()).warnings!.some((text) => text.startsWith('history was cut short')))
  t.alike((await w.drive.fsck()).problems, [])
})

test('builds and saves by rename do not push out a file that was deleted by mistake', async (t) => {
  const w = await setUp(t)
  w.diskBytes = 60 * MIB
  const [letter, note] = [randomBytes(MIB), randomBytes(100)]
  await write(w.drive, '/letter', letter)
  await w.moment(DAY_MS)
  await write(w.drive, '/note', note)
  await w.moment()
  for (const path of ['/letter', '/note']) await w.drive.rm(path)
  const versions: [number, Buffer][] = []
  for (let n = 0; n < 10; n++) {
    const image = randomBytes(MIB)
    await write(w.drive, `/${n}.o`, randomBytes(MIB))
    await write(w.drive, '/image.new', image)
    await w.drive.rename('/image.new', '/image')
    versions.push([await w.moment(), image])
    await w.drive.rm(`/${n}.o`)
    w.drive.historyBudget.look()
    await until('it is within a tenth of the disk', async () => (await w.history()).bytes! <= 6 * MIB)
    await w.drive.gc(undefined, { keepHistory: true })
  }
  await w.reopen()
  for (const path of ['/letter', '/note']) await w.drive.undelete(path)
  t.alike([await read(w.drive, '/letter'), await read(w.drive, '/note')], [letter, note])
  t.ok(await w.isBack('/image', ...versions.at(-2)!))
  t.is(await codeOf(() => w.drive.undelete('/0.o')), 'ENOENT')
  for (const path of ['/image', '/'])
    await t.exception(w.drive.restore(path, { atMs: versions[0][0] }), /no longer has/)
  t.alike((await w.drive.fsck()).problems, [])
})

test('a document that was just saved is not short-lived, and a folder tells of its evicted files', async (t) => {
  const w = await setUp(t)
  w.diskBytes = 60 * MIB
  const saved = randomBytes(2 * MIB)
  await w.drive.mkdir('/project')
  await write(w.drive, '/project/text', randomBytes(100))
  await w.moment(DAY_MS)
  await write(w.drive, '/project/text.new', saved)
  await w.drive.rename('/project/text.new', '/project/text')
  await write(w.drive, '/project/output', randomBytes(MIB))
  await w.drive.rm('/project', { recursive: true })
  for (let n = 0; n < 8; n++) {
    await write(w.drive, `/${n}.o`, randomBytes(MIB))
    await w.moment()
    await w.drive.rm(`/${n}.o`)
    w.drive.historyBudget.look()
    await until('it is within a tenth of the disk', async () => (await w.history()).bytes! <= 6 * MIB)
    await w.drive.gc(undefined, { keepHistory: true })
  }
  const { files, mayBeIncomplete } = await w.drive.undelete('/project')
  t.alike([files, mayBeIncomplete, (await read(w.drive, '/project/text')).equals(saved)], [1, true, true])
})

test('deleting everything can be undone, for a week even if less than a tenth of the disk is free', async (t) => {
  const w = await setUp(t)
  w.diskBytes = 20 * MIB
  const files = Array.from({ length: 6 }, () => randomBytes(MIB))
  for (const [n, content] of files.entries()) await write(w.drive, `/${n}`, content)
  const times: number[] = []
  for (const n of files.keys()) {
    times.push(await w.moment())
    await w.drive.rm(`/${n}`)
  }
  w.drive.historyBudget.look()
  await w.reopen()
  w.drive.historyBudget.look()
  await w.drive.gc(undefined, { keepHistory: true })
  t.ok(await w.isBack('/0', times[0], files[0]), 'although that is more than a tenth of the disk')
  w.foreignBytes = 13 * MIB
  w.drive.historyBudget.look()
  await w.drive.gc(undefined, { keepHistory: true })
  t.ok(await w.isBack('/0', times[0], files[0]), 'with 5% of the disk free')
  const shrinksTo = (bytes: number) =>
    until('it has given way', async () => {
      w.drive.historyBudget.look()
      return (await w.history()).bytes! <= bytes
    })
  w.foreignBytes = 15 * MIB
  await shrinksTo(4.6 * MIB)
  t.is(await codeOf(() => w.drive.openThen('/0', times[0])), 'ENOENT')
  t.ok(await w.isBack('/2', times[2], files[2]), 'only until 2% are free')
  await w.live(8)
  await shrinksTo(3 * MIB)
  t.ok(await w.isBack('/5', times[5], files[5]), 'the oldest goes first')
})

test('a deletion can be undone in a cache that is over its limit, until the limit is lowered', async (t) => {
  const w = await setUp(t)
  const lookAround = async () => {
    w.drive.historyBudget.look()
    await w.drive.historyBudget.idle()
  }
  await w.drive.setCache(17 * MIB)
  const thesis = randomBytes(4 * MIB)
  await write(w.drive, '/pinned', randomBytes(20 * MIB))
  await write(w.drive, '/thesis', thesis)
  const before = await w.moment()
  await lookAround()
  await w.drive.rm('/thesis')
  await w.moment()
  await lookAround()
  t.ok(await w.isBack('/thesis', before, thesis))
  await w.drive.setCache(16 * MIB)
  await lookAround()
  t.is(await codeOf(() => w.drive.openThen('/thesis', before)), 'ENOENT')
})

test('a preview counts the history that a retention or a cache limit would drop', async (t) => {
  const w = await setUp(t)
  const lossOf = async (value: string) => {
    const { loss } = await w.drive.previewRetention(value)
    return loss && [loss.versions, loss.deletedFiles, loss.bytes]
  }
  await write(w.drive, '/photo', randomBytes(MIB))
  await write(w.drive, '/notes', randomBytes(100))
  await w.moment()
  await w.drive.rm('/photo')
  await w.moment(5 * DAY_MS)
  await write(w.drive, '/notes', randomBytes(100))
  t.alike(await lossOf('0'), [1, 1, MIB + 100], 'with the change of a moment ago')
  t.alike(await lossOf('1d'), [0, 1, MIB])
  for (const value of ['10d', 'auto', '1y']) t.is(await lossOf(value), null)
  t.is(await codeOf(() => lossOf('soon')), 'USAGE')
  t.ok((await w.drive.previewCache(0)).historyBytes >= MIB)
  t.is((await w.drive.previewCache(20 * MIB)).historyBytes, 0)
  await w.drive.setConfig('retention', '10d')
  t.alike(await lossOf('auto'), [0, 0, 0], 'the automatic history can give way')
  w.drive.replica.share()
  t.alike(await lossOf('9d'), [0, 0, 0], 'other devices may have older history')
})

test('history ends after 30 days', async (t) => {
  const w = await setUp(t)
  await write(w.drive, '/old', Buffer.from('old'))
  const before = await w.moment()
  await w.drive.rm('/old')
  await w.live(29)
  t.ok(await w.isBack('/old', before, Buffer.from('old')))
  await w.live(2)
  t.is(await codeOf(() => w.drive.openThen('/old', before)), 'ENOENT')
  t.is((await w.drive.status()).chunks.here, 0)
})

test('a clock that is wrong for some days expires no history', async (t) => {
  for (const [retention, wrongDays] of [
    ['auto', 400],
    ['20d', -20_000],
  ] as const) {
    const w = await setUp(t, retention)
    await write(w.drive, '/old', Buffer.from('old'))
    await w.drive.rm('/old')
    await w.moment()
    await w.reopen(wrongDays * DAY_MS)
    await write(w.drive, '/new', Buffer.from('new'))
    await w.drive.rm('/new')
    await w.live(3)
    await w.reopen(2 * DAY_MS)
    await w.live(1)
    await w.moment(-wrongDays * DAY_MS)
    await w.live(10)
    const trash = async (): Promise<string[]> =>
      (await w.drive.trash('/', { all: true })).entries.map(({ path }) => String(path))
    t.alike((await trash()).sort(), ['/new', '/old'], retention)
  }
})

test('the time that a device was off counts a week later', async (t) => {
  const w = await setUp(t)
  await write(w.drive, '/old', Buffer.from('old'))
  const before = await w.moment()
  await w.drive.rm('/old')
  await w.reopen(60 * DAY_MS)
  await w.live(6)
  t.ok(await w.isBack('/old', before, Buffer.from('old')))
  await w.live(2)
  t.is(await codeOf(() => w.drive.openThen('/old', before)), 'ENOENT')
})

test('a fixed retention never gives way, but a purge ends it', async (t) => {
  const w = await setUp(t)
  const secret = randomBytes(MIB)
  await write(w.drive, '/secret', secret)
  const before = await w.moment()
  await w.drive.rm('/secret')
  await w.drive.setConfig('retention', '30d')
  w.foreignBytes = w.diskBytes
  w.drive.historyBudget.look()
  await w.drive.gc(undefined, { keepHistory: false })
  t.ok(await w.isBack('/secret', before, secret))
  await w.drive.gc(undefined, { purgeHistory: true })
  t.is(await codeOf(() => w.drive.openThen('/secret', before)), 'ENOENT')
  t.is((await w.drive.status()).chunks.here, 0)
  await write(w.drive, '/later', secret)
  const later = await w.moment()
  await w.drive.rm('/later')
  await w.reopen()
  await w.drive.gc(undefined, { keepHistory: false })
  t.ok(await w.isBack('/later', later, secret), 'history goes on after it')
})

test('the references of the history stay exact under random changes', async (t) => {
  for (let seed = 1; seed <= (IS_LONG ? 100 : 3); seed++) {
    const w = await setUp(t)
    const next = random(seed)
    const pick = <T>(all: readonly T[]): T => all[Math.floor(next() * all.length)]
    const contents = Array.from({ length: 6 }, (_, n) => randomBytes(100 + n * 9000))
    const path = (): string => `/${pick(['a', 'b', 'c', 'd'])}`
    const times = [await w.moment()]
    const patch = async (name: string, isRemoved: boolean): Promise<void> => {
      const file = await w.drive.open(name, 'r+')
      if (isRemoved) await w.drive.rm(name)
      await file.write(Math.floor(next() * 20_000), pick(contents))
      await file.sync()
      await file.close()
    }
    const changes = [
      () => write(w.drive, path(), pick(contents)),
      () => write(w.drive, path(), pick(contents)),
      () => patch(path(), next() < 0.3),
      () => w.drive.rm(path()),
      () => w.drive.rename(path(), path()),
      () => w.drive.link(path(), path()),
      () => w.drive.restore(path(), { atMs: pick(times) }),
      async () => times.push(await w.moment(pick([1000, 3_600_000, 9 * DAY_MS]))),
    ]
    const upkeep = [
      () => w.reopen(),
      () => w.drive.gc(undefined, { keepHistory: next() < 0.8 }),
      () => w.drive.setConfig('retention', pick(['auto', 'auto', '10d', '0'])),
      async () => {
        const { history } = w.drive.replica
        const holdings = history.holdings(0).filter(({ kind }) => kind !== 'none')
        if (history.isAuto && holdings.length > 0) history.evict(pick(holdings), 'space')
      },
    ]
    const wrong = []
    for (let step = 0; step < 150; step++) {
      const code = await codeOf(pick<() => unknown>(next() < 0.15 ? upkeep : changes))
      if (!['none', 'ENOENT', 'EEXIST', 'EINVAL', 'EIO'].includes(code)) wrong.push(`step ${step}: ${code}`)
      w.drive.tree.rows.flush()
      const counted = w.drive.db.sql.prepare(`SELECT total(len) FROM chunk WHERE ${IS_SPARE}`).pluck().get()
      if (counted !== w.drive.chunks.spare.totals.bytes) wrong.push(`step ${step}: the total differs`)
    }
    t.alike([...wrong, ...(await w.drive.fsck()).problems], [], `seed ${seed}`)
    await w.drive.close()
  }
})
