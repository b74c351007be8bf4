/** The garbage collector runs automatically, even while the drive is busy. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemTimers } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { Collector } from '../../lib/maintenance/gc.js'
import { setKnobs } from '../helpers/knobs.js'
import { scratchDir } from '../helpers/scratch.js'

const MIB = 1 << 20

test('much that was removed is given back while small changes go on all the time', async (t) => {
  const drive = await Drive.create(scratchDir(t), { retention: '0' })
  t.teardown(() => drive.close())
  const write = async (path: string, content: Buffer) => {
    const file = await drive.open(path, 'w')
    await file.write(0, content)
    await file.close()
  }
  await write('/film', randomBytes(24 * MIB))
  await drive.sync()
  t.ok((await drive.status()).disk.segments >= 24 * MIB)
  const isTrueWhileWriting = async (condition: () => boolean | Promise<boolean>) => {
    for (let n = 0; n < 1000 && !(await condition()); n++) {
      await write('/note', Buffer.from(`${n}`))
      await sleep(50)
    }
    return condition()
  }
  // As if a flush were under way during the first round, which then has to skip the segment.
  const [segment] = drive.store.usage().keys()
  const endFlush = drive.flusher.guard()
  await drive.rm('/film')
  t.ok(await isTrueWhileWriting(() => !drive.store.isHead(segment)), 'a round has begun')
  // This waits for the end of the round.
  await drive.collector.spill()
  endFlush()
  t.ok(
    await isTrueWhileWriting(async () => (await drive.status()).disk.segments <= 4 * MIB),
    'without waiting for quiet',
  )
})

test('once nobody has written for long, segments that are mostly alive are copied together, too', async (t) => {
  const drive = await Drive.create(scratchDir(t), { retention: '0' })
  t.teardown(() => drive.close())
  for (let i = 0; i < 20; i++) {
    const file = await drive.open(`/${i}`, 'w')
    await file.write(0, randomBytes(MIB))
    await file.close()
  }
  await drive.sync()
  let laterMs = 0
  let look = () => {}
  const timers = {
    ...systemTimers,
    nowMs: () => performance.now() + laterMs,
    every: (_: number, run: () => void) => {
      look = run
      return () => {}
    },
  }
  const { db, tree, chunks, store, space, journal, flusher, reader, files, pool, posix, replica } = drive
  const collector = new Collector({
    tasks: drive.tasks,
    db,
    tree,
    chunks,
    store,
    space,
    journal,
    flusher,
    reader,
    files,
    pool,
    posix,
    replica,
    timers,
  })
  collector.start()
  t.teardown(() => collector.stop(), { order: -1 })
  const round = async (ms: number) => {
    laterMs += ms
    for (let n = 0; n < 20; n++) {
      look()
      await sleep(20)
    }
    return (await drive.status()).disk.segments
  }
  for (let i = 0; i < 20; i += 4) await drive.rm(`/${i}`)
  await drive.sync()
  await round(0)
  const quiet = await round(6000)
  t.ok(quiet > 19 * MIB, `${quiet} bytes after a moment: to copy them would take longer than it is worth`)
  const rested = await round(30_000)
  t.ok(rested < 15 * MIB * 1.15, `${rested} bytes for 15 files of 1 MiB`)
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('background rounds on a large drive scan its chunks only when there is something to compact', async (t) => {
  setKnobs(t, { 'gc.ALWAYS_SCANNED_CHUNKS': 1 })
  const drive = await Drive.create(scratchDir(t), { retention: '0' })
  t.teardown(() => drive.close())
  await drive.collector.stop()
  let [laterMs, scans, look] = [0, 0, () => {}]
  const every = (_: number, run: () => void) => ((look = run), () => {})
  const timers = { ...systemTimers, nowMs: () => performance.now() + laterMs, every }
  const collector = new Collector(Object.create(drive, { timers: { value: timers } }) as Drive)
  t.teardown(() => collector.stop(), { order: -1 })
  const { sql } = drive.db
  const prepare = sql.prepare.bind(sql)
  sql.prepare = ((text: string) => ((scans += Number(text.includes('num, seg, len, refs'))), prepare(text))) as never
  collector.start()
  const scansAfter = async (change: () => Promise<unknown>): Promise<number> => {
    scans = 0
    await change()
    await drive.sync()
    for (let step = 0; step < 2; step++) {
      laterMs += 6000
      look()
      await collector.spill()
    }
    return scans
  }
  t.ok((await scansAfter(() => drive.fs.writeFile('/film', randomBytes(8 * MIB)))) > 0, 'the first round measures')
  t.is(await scansAfter(() => drive.fs.writeFile('/note', randomBytes(100_000))), 0)
  t.is(await scansAfter(() => drive.rm('/note')), 0)
  await scansAfter(() => drive.rm('/film'))
  t.ok((await drive.status()).disk.segments < MIB)
})
