/**
 * Writers of every kind fill disks of several sizes as fast as they can. Each ends with ENOSPC, the store keeps
 * running, and all accepted writes survive reopening. With LONG set, every writer runs on every disk.
 */
import test, { type Assert } from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { readFileSync, renameSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { turn } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { isDfsError } from '../../lib/errors.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { IS_LONG } from '../helpers/long.js'
import { must } from '../helpers/run.js'
import { onSmallDisk, smallDisk, type Disk } from '../helpers/small-disk.js'
import { Device, first, LOCAL, read } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const SIZES = [300, 5000, 40_000, 60_000, 120_000]
/** A writer that has filled the disk continues until it has been refused this many times. */
const REFUSALS = 20

/** The digest of each path's content; null for a directory. */
type Accepted = Map<string, string | null>
/** Makes change number `n`, and records it once it has been accepted. */
type Writer = (drive: Drive, n: number, accepted: Accepted) => Promise<void>

const digest = (data: Buffer): string => createHash('sha1').update(data).digest('hex')
const longName = (n: number, fill = 'n'): string => `/${String(n).padEnd(240, fill)}`

async function put(drive: Drive, path: string, data: Buffer, flags = 'w'): Promise<void> {
  const file = await drive.open(path, flags)
  try {
    await file.write(0, data)
  } finally {
    await file.close()
  }
}

const saving: Writer = async (drive, n, accepted) => {
  const data = randomBytes(SIZES[n % SIZES.length])
  await put(drive, '/new', data)
  await drive.rename('/new', `/saved${n}`)
  accepted.set(`/saved${n}`, digest(data))
}

const writing =
  (bytes: number): Writer =>
  async (drive, n, accepted) => {
    const data = randomBytes(bytes)
    await put(drive, `/file${n}`, data)
    accepted.set(`/file${n}`, digest(data))
  }

const naming: Writer = async (drive, n, accepted) => {
  await drive.mkdir(longName(n))
  accepted.set(longName(n), null)
}

const attributing: Writer = async (drive, n, accepted) => {
  await naming(drive, n, accepted)
  await drive.setXattr(longName(n), Buffer.from('user.large'), randomBytes(60_000))
}

const WRITERS = {
  'files saved by rename': saving,
  'large files': writing(1 << 20),
  'tiny files': writing(10),
  'names only': naming,
  'large attributes': attributing,
}

async function fill(drive: Drive, writer: Writer, accepted: Accepted = new Map()): Promise<Accepted> {
  for (let n = accepted.size, refused = 0; refused < REFUSALS; n++) {
    try {
      await writer(drive, n, accepted)
    } catch (error) {
      if (!isDfsError(error, 'ENOSPC')) throw error
      refused++
    }
    if (n % 64 === 0) await turn()
  }
  return accepted
}

async function wrongPaths(drive: Drive, accepted: Accepted): Promise<string[]> {
  const wrong: string[] = []
  for (const [path, sum] of accepted) {
    const found = sum === null ? drive.stat(path).then(() => null) : read(drive, path).then(digest)
    if ((await found.catch(() => 'unreadable')) !== sum) wrong.push(path)
  }
  return wrong
}

async function checkReopened(t: Assert, device: Device, accepted: Accepted): Promise<void> {
  await device.drive.sync()
  t.is(device.drive.journal.stopped, null, 'the store goes on')
  await device.stop()
  await device.start()
  t.ok(accepted.size > 0, `${accepted.size} changes were accepted`)
  t.alike(await wrongPaths(device.drive, accepted), [], 'all of them are there')
  t.alike((await device.drive.fsck()).problems, [])
}

/** A device whose store is on a small disk. It joins the drive of `other` if given, or else creates one. */
async function smallDevice(t: Assert, kind: Disk, mib: number, other?: Device): Promise<Device & { disk: string }> {
  const started: Device[] = []
  const disk = await smallDisk(t, kind, mib, () => started[0]?.stop().catch(() => {}))
  const dir = join(disk, 'store')
  if (other) {
    await prepareJoin(dir, await other.drive.key('full'))
    await finishJoin(dir, { network: { ...LOCAL, peers: [other.address] } })
  } else {
    await (await Drive.create(dir)).close()
  }
  started.push(new Device(t, dir, other ? [other.address] : []))
  return Object.assign(await started[0].start(), { disk })
}

type Row = [keyof typeof WRITERS, Disk, number]
const USUAL: Row[] = [
  ['files saved by rename', 'ext4', 24],
  ['large files', 'tmpfs', 16],
  ['tiny files', 'tmpfs', 8],
  ['tiny files', 'tmpfs', 3],
  ['names only', 'tmpfs', 4],
  ['large attributes', 'tmpfs', 32],
]
const sizesFor = (name: Row[0]): number[] => (['tiny files', 'names only'].includes(name) ? [8, 24] : [8, 24, 64, 160])
const ALL = (Object.keys(WRITERS) as Row[0][]).flatMap((name) =>
  (['tmpfs', 'ext4'] as const).flatMap((kind) => sizesFor(name).map((mib): Row => [name, kind, mib])),
)

for (const [name, kind, mib] of IS_LONG ? ALL : USUAL) {
  test(`${name} fill ${mib} MiB of ${kind}: nothing accepted is lost, and deleting makes room`, async (t) => {
    const device = await smallDevice(t, kind, mib)
    const accepted = await fill(device.drive, WRITERS[name])
    await checkReopened(t, device, accepted)
    for (const path of accepted.keys()) await device.drive.rm(path, { recursive: true })
    await device.drive.gc(undefined, { keepHistory: false })
    await device.drive.mkdir('/again')
    await device.drive.sync()
  })
}

test('renaming on a full disk is refused before its log entries stop the store', async (t) => {
  const device = await smallDevice(t, 'tmpfs', 16)
  // Keep the log, as when another device is offline.
  device.drive.share()
  const accepted = await fill(device.drive, writing(200_000))
  let path = '/file0'
  await fill(device.drive, async (drive, n) => {
    await drive.rename(path, longName(n))
    accepted.set(longName(n), accepted.get(path)!).delete(path)
    path = longName(n)
  })
  await checkReopened(t, device, accepted)
  await device.drive.rm(path)
})

test('another program takes all free space at once, in the middle of a burst of saves', async (t) => {
  const device = await smallDevice(t, 'tmpfs', 128)
  const accepted = await fill(device.drive, async (drive, n, noted) => {
    if (n === 600) {
      const { bavail, bsize } = statfsSync(device.disk)
      writeFileSync(join(device.disk, 'filler'), Buffer.alloc(bavail * bsize - (64 << 10)))
    }
    await saving(drive, n, noted)
  })
  await checkReopened(t, device, accepted)
})

test('a device fills its disk while another one is connected', async (t) => {
  const large = await first(t)
  const small = await smallDevice(t, 'tmpfs', 16, large)
  const accepted = await fill(small.drive, saving)
  await checkReopened(t, small, accepted)
  await small.drive.waitPlaced()
  t.alike(await wrongPaths(large.drive, accepted), [], 'the other device has all of them')
})

test('changes of another device wait while the disk is full, and arrive when it has room', async (t) => {
  const large = await first(t)
  const small = await smallDevice(t, 'tmpfs', 8, large)
  const accepted: Accepted = new Map()
  await saving(small.drive, 0, accepted)
  for (let n = 1; n < 100; n++) await saving(large.drive, n, accepted)
  for (let n = 100; n < 6000; n++) await naming(large.drive, n, accepted)
  const isFull = async (): Promise<boolean> => (await small.drive.status()).warnings!.some((w) => w.includes('is full'))
  await until('the status says that the disk is full', isFull)
  t.is(small.drive.journal.stopped, null, 'the store goes on')
  await must('mount', ['-o', 'remount,size=128m', small.disk])
  await until('the last name has arrived', () => small.drive.stat(longName(5999)))
  t.absent(await isFull())
  t.alike(await wrongPaths(small.drive, accepted), [])
})

test('a program saves files on a mount until 64 MiB are full: all are whole after remounting', async (t) => {
  const m = await onSmallDisk(t, 'tmpfs', 64)
  const pid = await m.pid()
  const accepted = new Map<string, string>()
  for (let n = 0, refused = 0; refused < REFUSALS; n++) {
    const data = randomBytes(SIZES[n % 4])
    try {
      writeFileSync(join(m.dir, 'new'), data)
      renameSync(join(m.dir, 'new'), join(m.dir, `saved${n}`))
      accepted.set(`saved${n}`, digest(data))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
      refused++
    }
  }
  t.is(await m.pid(), pid, 'the same daemon')
  await m.remount()
  t.ok(accepted.size > 1000, `${accepted.size} files were saved`)
  t.alike(
    [...accepted].filter(([name, sum]) => digest(readFileSync(join(m.dir, name))) !== sum),
    [],
  )
})

test('a disk without free inodes refuses the writes that it could not store', async (t) => {
  const { drive, disk } = await smallDevice(t, 'tmpfs', 128)
  await put(drive, '/first', randomBytes(10))
  await drive.sync()
  const { files, ffree } = statfsSync(disk)
  await must('mount', ['-o', `remount,nr_inodes=${files - ffree}`, disk])
  const file = await drive.open('/large', 'w')
  const fill = async () => {
    for (let at = 0; ; at += 1 << 20) await file.write(at, randomBytes(1 << 20))
  }
  await t.exception(fill, /no free inodes/)
  await t.execution(file.sync())
  await file.close()
  t.is((await drive.status()).disk.freeBytes, 0)
  await must('mount', ['-o', `remount,nr_inodes=${files}`, disk])
  await until('writing works again', () => put(drive, '/later', randomBytes(1 << 20)).then(() => true))
})
