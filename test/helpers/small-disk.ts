/** A drive whose store is on a small file system of its own. Needs root. */
import type { Assert } from 'brittle'
import { mkdirSync } from 'node:fs'
import { truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { clearedDir } from './cleared.js'
import { isMounted, makeMount, type TestMount } from './mount.js'
import { must, run, sleep } from './run.js'

const image = async (dir: string, scratch: string, mib: number, ...mkfs: [string, ...string[]]) => {
  const path = join(scratch, 'image')
  await writeFile(path, '')
  await truncate(path, mib << 20)
  await must(mkfs[0], [...mkfs.slice(1), path])
  await must('mount', [...(mkfs[0] === 'mkfs.exfat' ? ['-t', 'exfat-fuse'] : []), '-o', 'loop', path, dir])
}

const DISKS = {
  tmpfs: (dir: string, _scratch: string, mib: number) =>
    must('mount', ['-t', 'tmpfs', '-o', `size=${mib}m`, 'tmpfs', dir]),
  ext4: (dir: string, scratch: string, mib: number) => image(dir, scratch, mib, 'mkfs.ext4', '-q', '-m', '0'),
  exfat: (dir: string, scratch: string, mib: number) => image(dir, scratch, mib, 'mkfs.exfat'),
  btrfs: (dir: string, scratch: string, mib: number) => image(dir, scratch, mib, 'mkfs.btrfs', '-q'),
}
export type Disk = keyof typeof DISKS

/** Mounts a new file system of `mib` MiB and returns its path. `release` must stop its users before the unmount. */
export async function smallDisk(t: Assert, kind: Disk, mib: number, release: () => unknown): Promise<string> {
  const scratch = clearedDir(t, async (made) => {
    await release()
    // A killed process may still have files open for a moment.
    for (
      let n = 0;
      n < 50 && (await run('umount', [join(made, 'disk')])).code !== 0 && isMounted(join(made, 'disk'));
      n++
    )
      await sleep(100)
  })
  const disk = join(scratch, 'disk')
  mkdirSync(disk)
  await DISKS[kind](disk, scratch, mib)
  return disk
}

/** A mounted drive with its store on a new file system of `mib` MiB, below `disk`. */
export async function onSmallDisk(t: Assert, kind: Disk, mib: number): Promise<TestMount & { disk: string }> {
  // eslint-disable-next-line prefer-const -- what clears the folder may run before there is a mount
  let m: TestMount | undefined
  const disk = await smallDisk(t, kind, mib, () => m?.close())
  m = await makeMount({ parent: disk })
  return Object.assign(m, { disk })
}
