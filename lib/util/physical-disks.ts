/**
 * Finds the disks that hold a mounted file system, through partitions, LVM, encryption, RAID and loop devices.
 * Sources: sysfs(5), and Documentation/ABI/testing/sysfs-block-loop in Linux.
 */
import { existsSync, readdirSync, readFileSync, realpathSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { minorOf, mountOf, type Mount } from './mount-table.js'
import { orElse } from './processes.js'

/** Whether the failure of one disk would affect both paths. They are in Latin-1, and without symlinks. */
export function shareDisk(table: readonly Mount[], paths: [string, string], sysfs = '/sys'): boolean {
  const [a, b] = paths.map((path) => disksAt(table, path, sysfs))
  return !a.isDisjointFrom(b)
}

/** Names the file system at `path`, and everything below it. */
function disksAt(table: readonly Mount[], path: string, sysfs: string): Set<string> {
  const found = new Set<string>()
  const isNew = (name: string): boolean => !found.has(name) && Boolean(found.add(name))
  const visitDevice = (link: string): void => {
    const device = orElse(undefined, () => realpathSync(link))
    if (device === undefined || !isNew(device)) return
    if (existsSync(join(device, 'partition'))) visitDevice(dirname(device))
    for (const lower of entriesOf(join(device, 'slaves'))) visitDevice(lower)
    const image = orElse(undefined, () => readFileSync(join(device, 'loop/backing_file'), 'latin1'))
    if (image) visitPath(image.trimEnd())
  }
  const visitPath = (at: string): void => {
    const mount = mountOf(table, at)
    if (!mount || !isNew(`file system ${mount.device}`)) return
    const { device, source = '' } = mount
    visitDevice(join(sysfs, 'dev/block', `${(device >> 8) & 0xfff}:${minorOf(device)}`))
    // btrfs has a device number of its own, so only the source of the mount leads to its disk.
    if (source.startsWith('/dev/'))
      visitDevice(join(sysfs, 'class/block', basename(orElse(source, () => realpathSync(source)))))
  }
  visitPath(path)
  return found
}

function entriesOf(folder: string): string[] {
  return orElse([], () => readdirSync(folder)).map((name) => join(folder, name))
}
