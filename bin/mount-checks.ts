/** Finds the reasons why a mount would fail before a daemon is started, and above all before a drive is created. */
import { constants, existsSync } from 'node:fs'
import { access, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { MountRequest } from '../lib/client/mounting.js'
import { fail } from '../lib/errors.js'
import { answered } from '../lib/service/mountpoint.js'
import { addon } from '../lib/util/addon.js'
import { packageRoot } from '../lib/util/installation.js'
import { mountpointOf } from '../mount/kernel/mountpoint.js'
import { parseMountOptions } from '../mount/options.js'
import { shellWord } from '../lib/util/shell-word.js'
import { isProtectedFolder } from '../mount/write-protection.js'

const USE_WEBDAV = 'start dfs serve and run dfs webdav on to open the drive in a file manager'
const USE_OWN_FOLDER = 'choose a folder of your own, such as ~/drive'
/** The number of CAP_SYS_ADMIN, which mount(2) requires (capabilities(7)). */
const CAP_SYS_ADMIN = 21n

/** Throws MOUNT_FAILED if this system or this installation cannot mount anything with `driver`. */
export function requireMountSupport(driver: string): void {
  if (process.platform !== 'linux') {
    if (driver === 'kernel') throw fail('MOUNT_FAILED', `mounting requires Linux; ${USE_WEBDAV}`)
    return
  }
  if (!existsSync('/proc/self/mountinfo'))
    throw fail('MOUNT_FAILED', `mounting requires /proc, which is not available; mount /proc, or ${USE_WEBDAV}`)
  if (driver !== 'kernel') return
  try {
    addon()
  } catch (error) {
    const build = `npm run build:addon --prefix ${shellWord(Buffer.from(packageRoot()))}`
    // The loader's error is not given as the cause, because it would be reported as a broken installation.
    const problem = (error as Error).cause === undefined ? 'is missing' : 'does not load'
    throw fail(
      'MOUNT_FAILED',
      `mounting requires the native addon, which ${problem} on linux-${process.arch}; compile it with ${build}, or ${USE_WEBDAV}`,
    )
  }
}

/**
 * Throws MOUNTPOINT_MISSING if `dir` is missing and this user cannot create it. The daemon would suggest `mkdir -p`,
 * which fails too.
 */
export async function refuseUncreatable(dir: string): Promise<void> {
  if ((await accessError(dir, constants.F_OK)) !== 'ENOENT') return
  let parent = dirname(dir)
  while ((await accessError(parent, constants.F_OK)) === 'ENOENT') parent = dirname(parent)
  if ((await accessError(parent, constants.W_OK)) !== 'EACCES') return
  const create = `sudo install -d -o ${process.geteuid!()} -g ${process.getegid!()} ${shellWord(Buffer.from(dir))}`
  throw fail(
    'MOUNTPOINT_MISSING',
    `cannot create ${dir}: you have no write permission for ${parent}; ${USE_OWN_FOLDER}, or create this one with ${create}`,
  )
}

/**
 * Throws the error that the daemon would get from this mount, as far as it can be predicted. The drive must not be
 * mounted on that folder yet.
 */
export async function checkFirstMount({ dir, driver, options }: MountRequest): Promise<void> {
  parseMountOptions(options)
  if (driver === 'fuse-native') await (await import('../mount/fuse-native/package.js')).loadFuseNative()
  if (process.platform !== 'linux') return
  await mountpointOf(dir)
  const isRoot = process.geteuid!() === 0
  if (!isRoot && (await accessError(dir, constants.W_OK)) === 'EACCES' && !isProtectedFolder(dir))
    throw fail(
      'MOUNT_DENIED',
      `cannot mount on ${dir}: you have no write permission for it; ${USE_OWN_FOLDER}, or take this one over with sudo chown ${process.geteuid!()} ${shellWord(Buffer.from(dir))}`,
    )
  if (!isRoot && driver === 'kernel' && !isOnPath('fusermount3'))
    throw fail('FUSE_MISSING', 'fusermount3 not found; install the package fuse3, or mount as root')
  await checkFuseDevice()
  if (isRoot && !(await mayMount()))
    throw fail(
      'MOUNT_DENIED',
      `no permission to mount on ${dir}; if this is a container, give it the capability CAP_SYS_ADMIN`,
    )
}

async function checkFuseDevice(): Promise<void> {
  const code = await accessError('/dev/fuse', constants.R_OK | constants.W_OK)
  if (code === 'ENOENT')
    throw fail(
      'FUSE_MISSING',
      '/dev/fuse does not exist; load the kernel module with "modprobe fuse", or give the container access to the device',
    )
  if (code === 'EACCES')
    throw fail(
      'MOUNT_DENIED',
      'cannot open /dev/fuse: permission denied; open it to users with sudo chmod 0666 /dev/fuse',
    )
}

async function mayMount(): Promise<boolean> {
  const capabilities = /^CapEff:\s*([0-9a-f]+)$/m.exec(await readFile('/proc/self/status', 'latin1'))?.[1]
  return capabilities === undefined || ((BigInt(`0x${capabilities}`) >> CAP_SYS_ADMIN) & 1n) === 1n
}

function isOnPath(program: string): boolean {
  return (process.env.PATH ?? '/usr/bin:/bin').split(':').some((dir) => existsSync(join(dir, program)))
}

/** Returns the error code of access(2), or undefined if access is granted or the file system does not answer. */
function accessError(path: string, mode: number): Promise<string | undefined> {
  return answered(
    access(path, mode).then(
      () => undefined,
      (error: NodeJS.ErrnoException) => error.code,
    ),
  )
}
