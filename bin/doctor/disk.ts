/** Checks the store's folder and its disk, or the place where the store would be created. */
import { constants, type Stats } from 'node:fs'
import { access, stat, statfs } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { marginBytes } from '../../lib/store/space.js'
import { formatBytes } from '../output.js'
import { codeOf, failed, ok, warning, type Outcome } from './check.js'
import { diskSize } from '../../lib/util/disk-size.js'

const FULL_BYTES = 1 << 20
const LOW_BYTES = 1 << 30
const CHOOSE = 'Choose a folder on a local disk with --store or DFS_STORE.'

/** By the magic numbers of statfs(2). */
const FILE_SYSTEMS = new Map<number, [name: string, kind: 'local' | 'memory' | 'unsuitable']>([
  [0xef53, ['ext4', 'local']],
  [0x58465342, ['XFS', 'local']],
  [0x9123683e, ['btrfs', 'local']],
  [0x2fc12fc1, ['ZFS', 'local']],
  [0xf2f52010, ['f2fs', 'local']],
  [0x794c7630, ['overlayfs', 'local']],
  [0x01021994, ['tmpfs', 'memory']],
  [0x858458f6, ['ramfs', 'memory']],
  [0x6969, ['NFS', 'unsuitable']],
  [0xff534d42, ['CIFS', 'unsuitable']],
  [0xfe534d42, ['SMB', 'unsuitable']],
  [0x01021997, ['9p', 'unsuitable']],
  [0x65735546, ['FUSE', 'unsuitable']],
  [0x4d44, ['FAT', 'unsuitable']],
  [0x2011bab0, ['exFAT', 'unsuitable']],
])

export async function checkStore(store: string): Promise<Outcome> {
  try {
    const { dir, stats } = await nearest(store)
    if (!stats.isDirectory())
      return failed(`The path of the store ${dir === store ? 'names' : 'leads through'} a file, not a folder.`, CHOOSE)
    await access(dir, constants.R_OK | constants.W_OK | constants.X_OK)
    const { type } = await statfs(dir)
    return (
      (dir === store ? await checkKeyFile(store) : undefined) ?? checkDisk({ type, ...diskSize(dir) }, dir === store)
    )
  } catch (error) {
    const code = codeOf(error)
    return code === 'EACCES'
      ? failed(
          'You have no permission to write to the store.',
          'Run dfs as the user who owns the store, or choose another folder with --store or DFS_STORE.',
        )
      : failed(`The store cannot be written (${code}).`, `Check that its disk is mounted and writable. ${CHOOSE}`)
  }
}

export function checkDisk(disk: { type: number; totalBytes: number; freeBytes: number }, hasStore = true): Outcome {
  const [name, kind] = FILE_SYSTEMS.get(disk.type) ?? [`file system type 0x${disk.type.toString(16)}`, 'local']
  // As in the status, the margin is not free. A new store takes about as much again for its reserve.
  const keptBytes = marginBytes(disk.totalBytes) * (hasStore ? 1 : 2)
  const freeBytes = Math.max(0, disk.freeBytes - keptBytes)
  const free = `${formatBytes(freeBytes)} free on ${name}`
  const makeRoom = 'Free some space on it. `dfs status` says whether dfs can free any.'
  if (disk.totalBytes > 0 && freeBytes < FULL_BYTES) return failed(`The disk is full: ${free}.`, makeRoom)
  if (kind === 'memory') return warning(`The store is in memory (${name}), so a restart erases it.`, CHOOSE)
  if (kind === 'unsuitable')
    return warning(`The store is on ${name}, where locks, permissions or fsync may not be reliable.`, CHOOSE)
  return freeBytes < LOW_BYTES ? warning(`The disk is nearly full: ${free}.`, makeRoom) : ok(`Writable, ${free}.`)
}

/** The store, or its nearest ancestor that exists. */
async function nearest(store: string): Promise<{ dir: string; stats: Stats }> {
  for (let dir = store; ; dir = dirname(dir)) {
    try {
      return { dir, stats: await stat(dir) }
    } catch (error) {
      if (!['ENOENT', 'ENOTDIR'].includes(codeOf(error)) || dir === dirname(dir)) throw error
    }
  }
}

async function checkKeyFile(store: string): Promise<Outcome | undefined> {
  const keys = await stat(join(store, 'keys')).catch(() => undefined)
  if (!keys) return undefined
  if (keys.mode & 0o077)
    return failed('Other users have access to the key file, so dfs refuses it.', 'In the store, run `chmod 600 keys`.')
  if (![0, keys.uid].includes(process.geteuid?.() ?? 0))
    return warning(
      'The store belongs to another user, who could not open the files that you add to it.',
      'Run dfs as the user who owns the store.',
    )
  return undefined
}
