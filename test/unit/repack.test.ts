/** Repacking on one device, and with strong order. network/repack has several devices. */
import test, { type Assert } from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { formerText } from '../../bin/former.js'
import { Drive } from '../../lib/drive.js'
import { decodeOp, encodeOp, INO_HIGH } from '../../lib/log/ops.js'
import { ChunkBuilder } from '../../lib/maintenance/repack/chunk-builder.js'
import { Reader, Writer } from '../../lib/util/codec.js'
import { MovableClock } from '../helpers/backups.js'
import { Programs } from '../helpers/device.js'
import { setKnobs } from '../helpers/knobs.js'
import { IS_LONG } from '../helpers/long.js'
import { orderedDrives } from '../helpers/quorum.js'
import { DATABASE_BYTES, extentCount, neededBytes, PAGE, repack, wornFile } from '../helpers/repacking.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

async function newDrive(t: Assert, clock = new MovableClock()): Promise<Drive> {
  const dir = scratchDir(t)
  await (await Drive.create(dir, { retention: 'auto' })).close()
  const drive = await Drive.open(dir, { clock })
  t.teardown(() => drive.close(), { force: true, order: -1 })
  return drive
}

/** Lets `change` see or alter the next bytes that a repack reads. */
function onNextRead(change: (bytes: Buffer) => unknown): void {
  const read = Reflect.get(ChunkBuilder.prototype, 'read')
  ChunkBuilder.prototype.read = async function (ranges) {
    ChunkBuilder.prototype.read = read
    const bytes = await read.call(this, ranges)
    await change(bytes)
    return bytes
  }
}

/** Returns a function that gives the number of repack ops since this call. */
function countRepacks({ engine }: Drive): () => number {
  let count = 0
  const submit = engine.submit.bind(engine)
  engine.submit = (op, ...rest) => {
    if (op.type === 'repack') count++
    return submit(op, ...rest)
  }
  return () => count
}

test('repacking frees dead pages, and keeps the bytes, times, version, ETag and hash', async (t) => {
  const drive = await newDrive(t)
  const content = await wornFile(drive)
  const inode = drive.tree.get((await drive.stat('/db')).ino)!
  await drive.contentHashes.compute(inode)
  const seen = async () => [await drive.stat('/db'), inode.version, await drive.contentHashes.digestOf(inode)]
  const before = await seen()
  t.ok(neededBytes(drive) > 1.7 * DATABASE_BYTES)
  await repack(drive)
  t.ok(neededBytes(drive) < 1.05 * DATABASE_BYTES)
  t.alike(await seen(), before)
  t.alike(await drive.contentHashes.of(inode), createHash('sha256').update(content).digest())
  t.ok(content.equals(await drive.fs.readFile('/db')))
  t.alike((await drive.fsck({ data: true })).problems, [])
  const ops = drive.journal.nextOpCounter
  await repack(drive)
  t.is(drive.journal.nextOpCounter, ops, 'nothing is copied twice')
  const file = await drive.open('/db', 'r+')
  await file.write(0, randomBytes(16)).finally(() => file.close())
  t.absent(await drive.contentHashes.of(inode), 'a write still changes the identity')
})

test('a few scattered pages do not share a chunk', async (t) => {
  const drive = await newDrive(t)
  const file = await drive.open('/db', 'w')
  for (let first = 0; first < 10; first++) {
    for (let page = first; page < 40; page++) await file.write(page * 2 * PAGE, randomBytes(PAGE))
    await file.sync()
  }
  await file.close()
  t.is(neededBytes(drive), 40 * PAGE)
})

for (let seed = 1; seed <= (IS_LONG ? 50 : 2); seed++) {
  test(`all previous versions survive repacks, with holes and truncations: seed ${seed}`, async (t) => {
    setKnobs(t, { 'wasteful-ranges.MIN_WASTE_BYTES': 1, 'wasteful-ranges.CHUNK_BYTES': 20_000 * seed })
    const [clock, random] = [new MovableClock(), new Programs(seed)]
    const drive = await newDrive(t, clock)
    // A shared drive keeps its changes as undo records until they are final.
    if (seed % 2) drive.replica.share()
    const repacks = countRepacks(drive)
    const file = await drive.open('/f', 'w')
    const versions = new Map<number, Buffer>()
    const nothing = async () => ({ bytesFreed: 0, chunksDropped: 0, segmentsDropped: 0, segmentsRewritten: 0 })
    const finalize = drive.replica.finalize.bind(drive.replica)
    drive.replica.finalize = async () => (random.below(2) ? finalize() : undefined)
    for (let round = 0; round < 10; round++) {
      if (random.below(4) === 0) await file.truncate(random.below(200_000))
      for (let n = 0; n < 30; n++) await file.write(random.below(200_000), randomBytes(1 + random.below(6000)))
      await file.sync()
      await drive.sync()
      drive.journal.commit()
      versions.set(clock.nowMs() + 60_000, await drive.fs.readFile('/f'))
      clock.advance(120_000)
      await (random.below(2) ? repack(drive) : drive.repacker.run(nothing))
      for (const [atMs, content] of versions) {
        const then = await drive.openThen('/f', atMs)
        if (!content.equals(await then.read(0, 300_000).finally(() => then.close()))) t.fail(`round ${round}`)
      }
    }
    await file.close()
    t.ok(repacks() > 0)
    await finalize()
    t.alike((await drive.fsck({ data: true })).problems, [])
  })
}

test('a write during a repack wins', async (t) => {
  const drive = await newDrive(t)
  const content = await wornFile(drive)
  const file = await drive.open('/db', 'r+')
  onNextRead(async () => {
    await file.write(5000, content.fill('synced', 5000, 25_000).subarray(5000, 25_000))
    await file.sync()
    await file.write(900_000, content.fill('unflushed', 900_000, 901_000).subarray(900_000, 901_000))
  })
  await repack(drive)
  await file.close()
  t.ok(content.equals(await drive.fs.readFile('/db')))
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('the old chunks of a faulty repack are kept, and put back into the file', async (t) => {
  const drive = await newDrive(t)
  const content = await wornFile(drive)
  onNextRead((bytes) => (bytes[100] ^= 1))
  await repack(drive)
  t.ok(content.equals(await drive.fs.readFile('/db')))
  t.ok((await drive.status()).warnings!.some((text) => text.includes('faulty copy of a part of /db')))
  await drive.gc(undefined, { keepHistory: false })
  t.is(drive.tree.rows.repacks.size, 1)
  t.ok(content.equals(await drive.fs.readFile('/db')))
})

test('dfs gc goes on past the limit of pending repacks, and leaves snapshots as they are', async (t) => {
  setKnobs(t, { 'repacker.PENDING_BYTES': 1 << 20, 'repack-file.BATCH_BYTES': 1024, 'repacker.SCAN_ROWS': 7 })
  const drive = await newDrive(t)
  await wornFile(drive)
  const extents = await extentCount(drive)
  await drive.createSnapshot('one')
  await repack(drive)
  t.ok((await extentCount(drive)) < extents / 5)
  t.is(await extentCount(drive, '/.dfs/snapshots/one/db'), extents)
  t.is((await drive.restore('/db', { snapshot: 'one' })).files, 0, 'a restore sees no change')
})

test('files that share their chunks do not each get a copy', async (t) => {
  const drive = await newDrive(t)
  await wornFile(drive)
  await drive.createSnapshot('one')
  await drive.restore('/db', { snapshot: 'one', to: '/clone' })
  const bytes = neededBytes(drive)
  await repack(drive)
  t.is(neededBytes(drive), bytes)
})

test('with repack off, nothing is repacked, and the status does not promise the space', async (t) => {
  const drive = await newDrive(t)
  const repacks = countRepacks(drive)
  await drive.setConfig('repack', 'off')
  await wornFile(drive, '/db', 8 << 20)
  await drive.gc(undefined, { keepHistory: false })
  t.is(repacks(), 0)
  await until('the status explains it', async () => formerText(await drive.status())?.endsWith('set repack on'))
  await drive.setConfig('repack', 'on')
  await drive.gc(undefined, { keepHistory: false })
  t.is(formerText(await drive.status()), undefined)
})

test('repacking starts by itself once the drive is idle', async (t) => {
  const clock = new MovableClock()
  const drive = await newDrive(t, clock)
  const repacks = countRepacks(drive)
  await wornFile(drive)
  clock.advance(3_600_000)
  for (let n = 0; n < 100; n++) await drive.mkdir(`/busy-${n}`)
  await drive.repacker.look()
  t.is(repacks(), 0, 'no pass begins while programs are busy')
  await drive.repacker.look()
  await until('the dead pages are freed', () => neededBytes(drive) < 1.05 * DATABASE_BYTES)
})

test('a drive with strong order is repacked on all devices', async (t) => {
  const [a, b] = await orderedDrives(t, 2)
  const content = await wornFile(a)
  const extents = await extentCount(a)
  await until('the file is repacked', async () => (await repack(a), (await extentCount(b)) < extents / 5))
  t.is(await extentCount(a), await extentCount(b))
  t.ok(content.equals(await a.fs.readFile('/db')))
  t.alike((await a.fsck({ data: true })).problems, [])
})

test('the encoding of a repack stays the same', (t) => {
  const bytes = Buffer.from(
    `1301020570${'aa'.repeat(16)}${'bb'.repeat(32)}${'cc'.repeat(32)}6040${'dd'.repeat(64)}`,
    'hex',
  )
  const codec = { incoming: (n: number) => n, outgoing: (n: number) => n }
  const op = decodeOp(new Reader(bytes), codec)
  const chunk = { id: Buffer.alloc(32, 0xbb), h: Buffer.alloc(32, 0xcc), len: 0x60 }
  const [digest, identity] = [Buffer.alloc(16, 0xaa), Buffer.alloc(64, 0xdd)]
  t.alike(op, { type: 'repack', ino: INO_HIGH + 2, from: 5, to: 0x70, digest, chunk, identity })
  const writer = new Writer(256)
  encodeOp(writer, op, codec)
  t.alike(writer.take(), bytes)
})
