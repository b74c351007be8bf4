/** A round of garbage collection misses files that are deleted while it runs. Their space must be freed all the same. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { systemTimers } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { fail } from '../../lib/errors.js'
import { Collector } from '../../lib/maintenance/gc.js'
import { ELSEWHERE } from '../../lib/store/chunk-table.js'
import { scratchDir } from '../helpers/scratch.js'

const MIB = 1 << 20

/** A drive with a deleted file and a file `/late`, and a collector whose time passes only in `pass`. */
async function setUp(t: Assert) {
  const drive = await Drive.create(scratchDir(t), { retention: '0' })
  t.teardown(() => drive.close())
  await drive.collector.stop()
  let nowMs = 0
  let look = () => {}
  const every = (_ms: number, run: () => void) => {
    look = run
    return () => {}
  }
  const timers = { ...systemTimers, nowMs: () => nowMs, every }
  const collector = new Collector(
    new Proxy(drive, { get: (of, name): unknown => (name === 'timers' ? timers : Reflect.get(of, name)) }),
  )
  collector.start()
  t.teardown(() => collector.stop(), { order: -1 })

  const write = async (path: string, mib: number) => {
    const file = await drive.open(path, 'w')
    await file.write(0, randomBytes(mib * MIB))
    await file.close()
    await drive.sync()
  }
  const remove = async (path: string) => {
    await drive.rm(path)
    await drive.sync()
    drive.tree.rows.flushReferences()
  }
  await write('/early', 12)
  await write('/late', 5)
  await remove('/early')

  return {
    drive,
    collector,
    remove,
    storedMiB: async () => Math.floor((await drive.status()).disk.segments / MIB),
    /** Advances the time, and waits for the round that this starts, if any. */
    pass: (ms: number) => {
      nowMs += ms
      look()
      return collector.spill()
    },
    /** Runs `action` in the next round, after it has dropped the unused chunks and before it compacts. */
    duringNextRound: (action: () => Promise<void>) => {
      const sealHeads = drive.store.sealHeads.bind(drive.store)
      drive.store.sealHeads = async () => {
        drive.store.sealHeads = sealHeads
        await action()
        return sealHeads()
      }
    },
  }
}

for (const other of ['background', 'requested', 'shrinking'] as const) {
  test(`a requested round frees what was deleted during a ${other} round`, async (t) => {
    const { collector, remove, pass, duringNextRound, storedMiB } = await setUp(t)
    let requested: ReturnType<Collector['run']> | undefined
    duringNextRound(async () => {
      await remove('/late')
      requested = collector.run()
    })
    const start = {
      background: () => pass(60_000),
      requested: () => collector.run(),
      shrinking: () => collector.shrink(),
    }
    await start[other]()
    t.is(Math.floor((await requested!).bytesFreed / MIB), 5)
    t.is(await storedMiB(), 0)
  })
}

test('a requested round fails if the drive closes while it waits for its turn', async (t) => {
  const { collector } = await setUp(t)
  const first = collector.shrink()
  const refused = t.exception(collector.run(), /closed/)
  await Promise.all([first, collector.stop(), refused])
})

test('a write to a full disk gets the space of what was deleted while another write made room', async (t) => {
  const { collector, remove, duringNextRound, storedMiB } = await setUp(t)
  duringNextRound(() => remove('/late'))
  t.is(await collector.makeRoom(), true)
  t.is(await collector.makeRoom(), true)
  t.is(await storedMiB(), 0)
  t.is(collector.makeRoom(), undefined, 'then there is nothing to wait for')
})

test('a failed attempt to make room does not hide garbage that appears after a successful round', async (t) => {
  const { drive, collector, remove, storedMiB } = await setUp(t)
  const sealHeads = drive.store.sealHeads.bind(drive.store)
  drive.store.sealHeads = () => Promise.reject(fail('ENOSPC', 'the disk is full'))
  t.is(await collector.makeRoom(), false)
  t.is(collector.makeRoom(), undefined, 'the same attempt is not repeated')
  drive.store.sealHeads = sealHeads
  await collector.run()
  await remove('/late')
  t.is(await collector.makeRoom(), true)
  t.is(await storedMiB(), 0)
})

test('a busy drive frees what was deleted during a background round', async (t) => {
  const { drive, remove, pass, duringNextRound, storedMiB } = await setUp(t)
  duringNextRound(() => remove('/late'))
  await pass(60_000)
  t.is(await storedMiB(), 5)
  await drive.mkdir('/busy')
  await pass(60_000)
  t.is(await storedMiB(), 0)
})

test('a collector that is roused during a round makes another one', async (t) => {
  const { collector, remove, pass, duringNextRound, storedMiB } = await setUp(t)
  duringNextRound(async () => {
    await remove('/late')
    collector.rouse()
  })
  await pass(60_000)
  await pass(6000)
  t.is(await storedMiB(), 0)
})

test('garbage is counted if it appears while a round scans the chunks of a large drive', async (t) => {
  const { drive, collector } = await setUp(t)
  await collector.run()
  const { chunks } = drive
  const late = drive.tree.rows.extents((await drive.stat('/late')).ino, 0, Infinity, 1000)
  // Enough chunks for the scan to let other work run after it has passed those of the file.
  for (let i = 0; i < 9000; i++) {
    chunks.ref(chunks.add({ id: randomBytes(32), h: randomBytes(32), len: 1, seg: ELSEWHERE, off: 0 }), 1)
  }
  // The compactor asks this just before its last scan.
  const firstSegment = drive.flusher.firstSegment.bind(drive.flusher)
  drive.flusher.firstSegment = () => {
    drive.flusher.firstSegment = firstSegment
    setImmediate(() => {
      for (const { chunk } of late) chunks.ref(chunk, -1)
      chunks.flush()
    })
    return firstSegment()
  }
  await collector.run()
  t.is(Math.floor(collector.reclaimableBytes() / MIB), 5)
})
