/** Small, full disks: space is freed promptly, df is accurate, and copy-on-write file systems work. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, statfsSync, statSync } from 'node:fs'
import { open, rm, unlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { checkFolder } from '../../lib/backup/prepare.js'
import type { TestMount } from '../helpers/mount.js'
import { errnoOf } from '../helpers/refused.js'
import { must, run, sleep } from '../helpers/run.js'
import { Skipped } from '../helpers/skipped.js'
import { onSmallDisk, smallDisk } from '../helpers/small-disk.js'

const MIB = 1 << 20

/** Bytes that df says are available. */
function promised(m: TestMount): number {
  const { bavail, bsize } = statfsSync(m.dir)
  return bavail * bsize
}

/** Writes to a new file, `step` bytes at a time, until the disk is full. Returns the file's size. */
async function fill(m: TestMount, name: string, step = 64 << 10): Promise<number> {
  const file = await open(join(m.dir, name), 'wx')
  const piece = randomBytes(step)
  let errno = 'none'
  while (errno === 'none') {
    // Vary the content to prevent deduplication.
    randomBytes(32).copy(piece, 100)
    for (let at = 0; at < step; at += 4096) piece.writeUInt32LE(Math.random() * 2 ** 32, at)
    errno = await errnoOf(file.write(piece))
  }
  await file.close()
  if (errno !== 'ENOSPC') throw new Error(`writing ended with ${errno}`)
  return statSync(join(m.dir, name)).size
}

for (const mib of [96, 200]) {
  test(`a full disk of ${mib} MiB: df promised no more than could be written, and what is deleted is there at once`, async (t) => {
    const m = await onSmallDisk(t, 'tmpfs', mib)
    const before = promised(m)
    const size = await fill(m, 'file')
    t.ok(size >= before, `df promised ${before >> 10} KiB, and ${size >> 10} KiB could be written`)
    t.ok(size < before * 1.08, 'and not much less')
    t.ok(promised(m) < MIB, 'nothing is left')

    await unlink(join(m.dir, 'file'))
    // The kernel releases a removed file after a short delay.
    for (let i = 0; i < 100 && promised(m) < before * 0.9; i++) await sleep(20)
    t.ok(promised(m) > before * 0.9, `df says so: ${promised(m) >> 10} KiB`)
    const fresh = randomBytes(Math.floor(before / 2))
    t.is(await errnoOf(writeFile(join(m.dir, 'new'), fresh)), 'none', 'a large file fits without waiting for anybody')
    t.ok(readFileSync(join(m.dir, 'new')).equals(fresh))
  })
}

test('a backup on another subvolume of the same btrfs gets a warning', async (t) => {
  if (!readFileSync('/proc/filesystems', 'utf8').includes('btrfs'))
    throw new Skipped('the kernel has not loaded btrfs: modprobe btrfs')
  const disk = await smallDisk(t, 'btrfs', 256, () => {})
  const [home, root] = [join(disk, 'home'), join(disk, 'root')]
  for (const path of [home, root]) await must('btrfs', ['subvolume', 'create', path])
  t.ok((await checkFolder(join(root, 'backup'), home)).isOnStoreDisk)
})

test('a full btrfs: a daemon lives on, and files can be deleted, while others take all that is freed', async (t) => {
  if (!readFileSync('/proc/filesystems', 'utf8').includes('btrfs'))
    throw new Skipped('the kernel has not loaded btrfs: modprobe btrfs')
  const m = await onSmallDisk(t, 'btrfs', 256)
  for (let i = 0; i < 60; i++) await writeFile(join(m.dir, `f${i}`), `${i}`)
  const filler = join(m.disk, 'filler')
  await run('dd', ['if=/dev/zero', `of=${filler}`, 'bs=1M'])
  const filling = run('timeout', [
    '6',
    'sh',
    '-c',
    `while :; do for bs in 64k 4k; do dd if=/dev/zero oflag=append conv=notrunc bs=$bs of='${filler}' 2>/dev/null; done; sync -f '${m.disk}'; done`,
  ])
  await sleep(1000)
  const pid = await m.pid()
  const root = await open(m.dir, 'r')
  for (let i = 0; i < 50; i++) {
    const errno = await errnoOf(unlink(join(m.dir, `f${i}`)))
    const synced = i % 5 === 0 ? await errnoOf(root.sync()) : 'none'
    if (errno !== 'none' || synced !== 'none') t.fail(`file ${i}: ${errno}, sync: ${synced}`)
  }
  await root.close()
  await filling
  t.is(await m.pid(), pid, 'the same daemon')
  await rm(filler)
  t.alike(readdirSync(m.dir).length, 10)
  t.is(readFileSync(join(m.dir, 'f55'), 'utf8'), '55')
})
