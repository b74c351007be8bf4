/** Checks whether this user can mount, without mounting anything. It follows the steps of mount/kernel/mount.ts. */
import { constants } from 'node:fs'
import { access, open, readFile, stat } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { addon } from '../../lib/util/addon.js'
import { codeOf, failed, ok, type Outcome } from './check.js'

/** The bit in CapEff of /proc/PID/status (capabilities(7)). */
const CAP_SYS_ADMIN = 21n
const SETUID = 0o4000
const WITHOUT_MOUNT = 'Everything except mounting works without it, for example `dfs webdav on`.'

export interface FuseFacts {
  platform: string
  hasAddon: boolean
  isRoot: boolean
  /** The content of /proc/self/status; undefined without /proc. */
  process: string | undefined
  /** The error code of opening /dev/fuse; undefined if that works. */
  deviceError: string | undefined
  helper: 'missing' | 'setuid' | 'plain'
}

export async function fuseFacts(): Promise<FuseFacts> {
  return {
    platform: process.platform,
    hasAddon: hasAddon(),
    isRoot: process.geteuid?.() === 0,
    process: await readFile('/proc/self/status', 'latin1').catch(() => undefined),
    deviceError: await open('/dev/fuse', 'r+').then((file) => file.close().then(() => undefined), codeOf),
    helper: await findHelper(),
  }
}

export function checkFuse({ platform, hasAddon, isRoot, process, deviceError, helper }: FuseFacts): Outcome {
  if (platform !== 'linux') return failed(`Mounting requires Linux, and this is ${platform}.`, WITHOUT_MOUNT)
  if (!hasAddon)
    return failed(
      'The native addon of dfs cannot be loaded.',
      `Install dfs again, or run \`npm run build:addon\` in its folder. ${WITHOUT_MOUNT}`,
    )
  if (process === undefined) return failed('/proc is not mounted.', 'As root, run `mount -t proc proc /proc`.')
  if (deviceError === 'EACCES')
    return failed('You have no permission to open /dev/fuse.', 'As root, run `chmod 666 /dev/fuse`.')
  if (deviceError !== undefined)
    return failed(
      `/dev/fuse cannot be opened (${deviceError}).`,
      'As root, run `modprobe fuse`. Start a container with `--device /dev/fuse`.',
    )
  if (isRoot) {
    const capabilities = BigInt(`0x${/^CapEff:\s*([\da-f]+)$/m.exec(process)?.[1] ?? '0'}`)
    return (capabilities >> CAP_SYS_ADMIN) & 1n
      ? ok('/dev/fuse can be opened, and you have the permission to mount.')
      : failed('This process lacks the capability CAP_SYS_ADMIN.', 'Start the container with `--cap-add SYS_ADMIN`.')
  }
  if (helper === 'missing')
    return failed(
      'fusermount3 is not installed.',
      'Install the package fuse3, for example with `sudo apt install fuse3`.',
    )
  if (helper === 'plain')
    return failed('fusermount3 is not setuid root.', 'Install the package fuse3 again, or mount as root.')
  if (/^NoNewPrivs:\s*1$/m.test(process))
    return failed(
      'fusermount3 cannot gain privileges, because this process runs with no_new_privs.',
      'Run dfs outside this sandbox, or turn off NoNewPrivileges for its service.',
    )
  return ok('/dev/fuse can be opened, and fusermount3 is installed.')
}

function hasAddon(): boolean {
  try {
    addon()
    return true
  } catch {
    return false
  }
}

async function findHelper(): Promise<FuseFacts['helper']> {
  for (const dir of (process.env.PATH ?? '').split(delimiter).filter(Boolean)) {
    const path = join(dir, 'fusermount3')
    const found = await access(path, constants.X_OK).then(
      () => stat(path),
      () => undefined,
    )
    if (found?.isFile()) return found.mode & SETUID ? 'setuid' : 'plain'
  }
  return 'missing'
}
