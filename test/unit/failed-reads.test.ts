/** Only a failed authentication or a disk error marks a chunk as damaged, whichever part of dfs reads it. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { renameSync, rmSync, symlinkSync, truncateSync } from 'node:fs'
import type { Drive } from '../../lib/drive.js'
import { Giving } from '../../lib/swarm/chunks/chunk-reader.js'
import { isDamage, readFailure } from '../../lib/util/damage.js'
import { codeOf } from '../helpers/scratch.js'
import { newDrive } from '../helpers/snapshots.js'
import { spoil, spotsOf, type Spot } from '../helpers/spoil.js'
import { read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'
import { FolderTarget } from '../helpers/backups.js'

const CONTENT = randomBytes(900_000)

async function filled(t: Assert): Promise<{ drive: Drive; spots: Spot[] }> {
  const drive = await newDrive(t)
  await drive.setScrubRate(0)
  await write(drive, '/file', CONTENT)
  await drive.sync()
  drive.journal.commit()
  const spots = spotsOf(drive.dir)
  await write(drive, '/garbage', randomBytes(2_000_000))
  await drive.sync()
  await drive.store.sealHeads()
  for (const { num } of spots) drive.reader.forget(num)
  return { drive, spots }
}

const READERS: Record<string, (drive: Drive, spots: Spot[], t: Assert) => Promise<unknown>> = {
  'a program': (drive) => read(drive, '/file'),
  'a scrub': (drive) => drive.scrub(),
  fsck: (drive) => drive.fsck({ data: true, repair: true }),
  compaction: (drive) => drive.rm('/garbage').then(() => drive.gc(undefined, { keepHistory: false })),
  'a backup': (drive, _, t) =>
    drive.addBackup('usb', { address: new FolderTarget(t).address }).then(() => drive.runBackup('usb')),
  'another device': (drive, [{ num }]) => {
    // A drive with one device has no index of ids.
    drive.chunks.findById = () => num
    return new Giving(drive.swarmHost, undefined as never, undefined as never, () => {}).read(
      drive.chunks.identity(num)!.id,
    )
  },
}

for (const [name, reader] of Object.entries(READERS)) {
  test(`a segment that cannot be opened for a while is no damage to ${name}`, async (t) => {
    const { drive, spots } = await filled(t)
    const paths = new Set(spots.map(({ path }) => path))
    // ELOOP stands for EMFILE or EACCES: it also reaches other threads, and root.
    for (const path of paths) {
      renameSync(path, `${path}.away`)
      symlinkSync(path, path)
    }
    await codeOf(() => reader(drive, spots, t))
    t.is(drive.chunks.bad.size, 0)
    for (const path of paths) renameSync(`${path}.away`, path)
    // A read may still join a load that has begun earlier.
    t.ok((await until('the file is readable', () => read(drive, '/file'))).equals(CONTENT))
  })

  test(`a truncated segment is damage to ${name}`, async (t) => {
    const { drive, spots } = await filled(t)
    for (const { path } of spots) truncateSync(path, 100)
    await codeOf(() => reader(drive, spots, t))
    t.ok(drive.chunks.bad.size > 0)
  })
}

test('a read that closing the drive cuts off marks nothing', async (t) => {
  const { drive } = await filled(t)
  await drive.pool.close()
  t.not(await codeOf(() => read(drive, '/file')), 'none')
  t.is(drive.chunks.bad.size, 0)
})

test('changed bytes and a deleted segment are damage', async (t) => {
  for (const harm of [spoil, ([{ path }]: Spot[]) => rmSync(path)]) {
    const { drive, spots } = await filled(t)
    harm(spots)
    t.is(await codeOf(() => read(drive, '/file')), 'EIO')
    t.ok(drive.chunks.bad.size > 0)
  }
})

test('errors of the disk are damage, and those of the process are not', (t) => {
  const codes = ['EIO', 'ENOENT', 'EMFILE', 'ENFILE', 'ENOMEM', 'EACCES', 'ETIMEDOUT']
  t.alike(
    codes.filter((code) => isDamage(readFailure('cannot read', { code }))),
    ['EIO', 'ENOENT'],
  )
})
