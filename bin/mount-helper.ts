/**
 * What mount(8) asks of the program that serves a file system: `SOURCE DIR [-snv] -o OPTIONS [-t TYPE]`. It comes by way of
 * mount.fuse3(8) for the type fuse.dfs, or straight, if /sbin/mount.dfs is a link to dfs, for the type dfs. Source: mount(8),
 * "External helpers".
 */
import { canRemount } from '../mount/kernel/remount.js'
import { EXIT } from './exit-codes.js'

/** Meant for mount(8) and systemd, which read them from /etc/fstab; or true of each mount of a drive. */
const GENERIC = new Set([
  'auto',
  'noauto',
  'nofail',
  '_netdev',
  'user',
  'nouser',
  'users',
  'nousers',
  'owner',
  'noowner',
  'group',
  'nogroup',
  'defaults',
  'async',
  'atime',
  'relatime',
  'nodiratime',
  'nolazytime',
  'noiversion',
  'nomand',
  'silent',
  'loud',
  'default_permissions',
])
/** A remount names all that the kernel knows of a FUSE mount. */
const OF_KERNEL = /^(fd|rootmode|user_id|group_id|max_read|blksize)=/
/** A store is named by its folder; what else stands there is only a name for the table of mounts. */
const NAMES = new Set(['dfs', 'none', 'fuse', 'fuse.dfs'])
/** Exit codes of mount(8). */
const MOUNT_USAGE = 1,
  MOUNT_FAILED = 32

/** The arguments of `dfs` that do what mount(8) asks; undefined: `args` are not from there. */
export function fromMount(args: readonly string[]): string[] | undefined {
  const [source = '', dir = '', ...rest] = args
  if (!dir.startsWith('/') || !(NAMES.has(source) || source.startsWith('/'))) return undefined
  const given: string[] = []
  for (let i = 0; i < rest.length; i++) {
    const word = rest[i]
    if (word === '-o') given.push(...(rest[++i] ?? '').split(','))
    else if (word === '-t') i++
    else if (!/^-[snv]+$/.test(word)) return undefined
  }
  if (given.length === 0) return undefined
  const isRemount = given.includes('remount')
  const file = given.findLast((option) => option.startsWith('passphrase_file='))
  const options = withoutAdded(given)
    .filter(
      (option) =>
        option !== '' &&
        option !== file &&
        !GENERIC.has(option) &&
        !OF_KERNEL.test(option) &&
        !/^(x-|X-|comment=)/.test(option),
    )
    // It repeats those of /etc/fstab, which stay as they are.
    .filter((option) => !isRemount || option === 'remount' || canRemount(option))
  return [
    '--quiet',
    ...(source.startsWith('/') ? ['--store', source] : []),
    ...(file ? ['--passphrase-file', file.slice(file.indexOf('=') + 1)] : []),
    'mount',
    ...(options.length > 0 ? ['-o', options.join(',')] : []),
    '--',
    dir,
  ]
}

/** mount.fuse3 adds these two at the end where /etc/fstab does not forbid them. A drive has them only if they are named. */
function withoutAdded(options: readonly string[]): string[] {
  const left = [...options]
  for (const added of ['suid', 'dev']) if (left.at(-1) === added) left.pop()
  return left
}

/** mount(8) takes the bits of an exit code for what went wrong. */
export function exitAsMount(): void {
  process.on('exit', (code) => {
    if (code !== EXIT.ok) process.exitCode = code === EXIT.usage ? MOUNT_USAGE : MOUNT_FAILED
  })
}
