import test from 'brittle'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { parseMountTable } from '../../lib/util/mount-table.js'
import { shareDisk } from '../../lib/util/physical-disks.js'
import { scratchDir } from '../helpers/scratch.js'

const TABLE = parseMountTable(`\
1 1 254:0 / / rw - ext4 /dev/dm-0 rw
2 1 8:1 / /partition rw - ext4 /dev/sda1 rw
3 1 0:40 / /btrfs rw - btrfs /dev/sda3 rw
4 1 7:0 / /image rw - ext4 /dev/loop0 rw
5 1 8:17 / /usb rw - exfat /dev/sdb1 rw
6 1 0:41 / /nas rw - nfs4 nas:/backups rw
`)

test('partitions, encrypted volumes, btrfs and images lead to their disk', (t) => {
  const sysfs = scratchDir(t)
  for (const folder of ['dev/block', 'class/block']) mkdirSync(join(sysfs, folder), { recursive: true })
  const add = (path: string, number: string, ...folders: string[]): string => {
    const dir = join(sysfs, 'devices', path)
    for (const folder of ['', ...folders]) mkdirSync(join(dir, folder), { recursive: true })
    if (path.includes('/')) writeFileSync(join(dir, 'partition'), '1\n')
    symlinkSync(dir, join(sysfs, 'dev/block', number))
    symlinkSync(dir, join(sysfs, 'class/block', basename(path)))
    return dir
  }
  add('sda/sda1', '8:1')
  add('sda/sda3', '8:3')
  add('sdb/sdb1', '8:17')
  symlinkSync(add('sda/sda2', '8:2'), join(add('dm-0', '254:0', 'slaves'), 'slaves/sda2'))
  writeFileSync(join(add('loop0', '7:0', 'loop'), 'loop/backing_file'), '/partition/disk.img\n')
  const paths = ['/media/usb', '/partition/dfs', '/btrfs/dfs', '/image/dfs', '/usb/dfs', '/nas/dfs']
  t.alike(
    paths.filter((path) => !shareDisk(TABLE, ['/home/anna', path], sysfs)),
    ['/usb/dfs', '/nas/dfs'],
  )
})
