/** On a disk that another program has filled, the history gives way only if that lets a write succeed. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { rmSync, statfsSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { DAY_MS, MovableClock } from '../helpers/backups.js'
import { codeOf } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

const KIB = 1 << 10
const MIB = 1 << 20
/** On a disk of this size, a write needs 8 MiB of free space. */
const DISK_MIB = 100

async function setUp(t: Assert) {
  const opened: Drive[] = []
  const disk = await smallDisk(t, 'tmpfs', DISK_MIB, () => opened[0]?.close())
  const [dir, filler, clock] = [join(disk, 'store'), join(disk, 'filler'), new MovableClock()]
  await (await Drive.create(dir, { retention: 'auto' })).close()
  const drive = await Drive.open(dir, { clock })
  opened.push(drive)
  /** Returns a time at which the file had this content. */
  const save = async (path: string, content: Buffer): Promise<number> => {
    const file = await drive.fs.open(path, 'w')
    await file.writeFile(content).finally(() => file.close())
    await drive.sync()
    clock.advance(DAY_MS / 8)
    return clock.nowMs() - 1000
  }
  return {
    drive,
    save,
    async fill(leftBytes = 0): Promise<void> {
      await drive.gc(undefined, { keepHistory: true })
      // Otherwise the intent ring would give space back later.
      await drive.files.recorder!.shrinkRing()
      const { bavail, bsize } = statfsSync(disk)
      const overfill = async (): Promise<void> => writeFileSync(filler, Buffer.alloc(bavail * bsize + 8 * MIB))
      const filling = t.exception(overfill(), /ENOSPC/)
      truncateSync(filler, statSync(filler).size - leftBytes)
      await filling
    },
    /** Whether the version is still there after the periodic check of the history. */
    async survives(path: string, atMs: number, content: Buffer): Promise<boolean> {
      drive.historyBudget.look()
      await drive.historyBudget.idle()
      rmSync(filler)
      await drive.restore(path, { atMs })
      return (await drive.fs.readFile(path)).equals(content)
    },
  }
}

test('a save in place that cannot succeed leaves the previous version', async (t) => {
  for (const bytes of [9 * KIB, 3 * MIB]) {
    const w = await setUp(t)
    const text = randomBytes(bytes)
    const atMs = await w.save('/thesis', text)
    await w.fill()
    for (let attempt = 0; attempt < 2; attempt++) {
      t.is(await codeOf(() => w.save('/thesis', randomBytes(bytes))), 'ENOSPC')
      await w.drive.sync()
    }
    t.ok(await w.survives('/thesis', atMs, text))
  }
})

test('a save in place does not use the room of its own previous version, also after it has failed', async (t) => {
  const w = await setUp(t)
  const text = randomBytes(900 * KIB)
  const atMs = await w.save('/thesis', text)
  await w.save('/film', randomBytes(2 * MIB))
  await w.drive.rm('/film')
  await w.fill(8.5 * MIB)
  const saveInPieces = async (path: string): Promise<void> => {
    const file = await w.drive.fs.open(path, 'w')
    try {
      for (;;) {
        await file.write(randomBytes(128 * KIB))
        await w.drive.sync()
      }
    } finally {
      await file.close()
    }
  }
  t.is(await codeOf(() => saveInPieces('/thesis')), 'ENOSPC')
  t.ok((await w.drive.stat('/thesis')).size > 1.5 * MIB, 'the rest of the history has given way')
  t.is(await codeOf(() => saveInPieces('/other')), 'ENOSPC')
  t.ok(await w.survives('/thesis', atMs, text))
})

test('history stays if there is no room to separate it from the files in its segment', async (t) => {
  const w = await setUp(t)
  const [kept, dropped] = [randomBytes(10 * MIB), randomBytes(10 * MIB)]
  const parts = Array.from({ length: 10 }, (_, i) => [kept, dropped].map((all) => all.subarray(i * MIB, (i + 1) * MIB)))
  await w.drive.mkdir('/old')
  let atMs = 0
  for (const [i, [one, other]] of parts.entries()) {
    await w.save(`/${i}`, one)
    atMs = await w.save(`/old/${i}`, other)
  }
  await w.drive.rm('/old', { recursive: true })
  await w.fill()
  t.is(await codeOf(() => w.save('/0', randomBytes(KIB))), 'ENOSPC')
  t.ok(await w.survives('/old/0', atMs, parts[0][1]))
})

test('deleting some files on a disk that another program has filled leaves the history', async (t) => {
  const w = await setUp(t)
  const text = randomBytes(9 * KIB)
  const atMs = await w.save('/thesis', text)
  await w.drive.rm('/thesis')
  for (let n = 0; n < 50; n++) await w.save(`/${n}`, randomBytes(KIB))
  await w.fill()
  for (let n = 0; n < 50; n++) await w.drive.rm(`/${n}`).then(() => w.drive.sync())
  t.ok(await w.survives('/thesis', atMs, text))
})

test('history stays if a program or a backup still uses its contents', async (t) => {
  for (const user of ['program', 'backup']) {
    const w = await setUp(t)
    const film = randomBytes(6 * MIB)
    const atMs = await w.save('/film', film)
    const file = user === 'program' ? await w.drive.fs.open('/film', 'r') : undefined
    const release = w.drive.chunks.hold(() => user === 'backup')
    await w.drive.rm('/film')
    await w.fill(6 * MIB)
    t.is(await codeOf(() => w.save('/note', randomBytes(KIB))), 'ENOSPC')
    t.ok(await w.survives('/film', atMs, film), user)
    release()
    await file?.close()
  }
})

test('a write that the history can make room for succeeds, and leaves the rest of it', async (t) => {
  const w = await setUp(t)
  const draft = randomBytes(9 * KIB)
  await w.save('/film', randomBytes(2.5 * MIB))
  await w.drive.rm('/film')
  const atMs = await w.save('/thesis', draft)
  await w.save('/thesis', randomBytes(9 * KIB))
  await w.fill(7.5 * MIB)
  await w.save('/note', randomBytes(KIB))
  t.ok(await w.survives('/thesis', atMs, draft))
})

test('a cut on a full disk ends while the log is held', async (t) => {
  const { drive, save, fill } = await setUp(t)
  for (let n = 0; n < 100; n++) await save(`/${n}`, randomBytes(10)).then(() => drive.rm(`/${n}`))
  await fill()
  drive.share()
  drive.replica.localLog.hold()
  let hasEnded = false
  const cutting = drive.historyBudget.free().then(() => (hasEnded = true))
  await until('the cut ends', () => hasEnded, { limitMs: 10_000 }).catch(() => {})
  t.alike([drive.journal.isHeld, hasEnded, drive.replica.history.rowCount], [true, true, 0])
  drive.replica.localLog.resume()
  await cutting
})
