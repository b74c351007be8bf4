/**
 * The helper interface of mount(8): `SOURCE DIR [-snv] -o OPTIONS [-t TYPE]`. For the type fuse.dfs, the call comes
 * through mount.fuse3(8). For the type dfs it comes directly, if /sbin/mount.dfs is a link to dfs. See mount(8),
 * "External helpers".
 */
import { canRemount } from '../mount/kernel/remount.js'
import { EXIT } from './exit-codes.js'

/** Options that mount(8) and systemd read from /etc/fstab for themselves, or that apply to every dfs mount anyway. */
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
/** A remount passes all options that the kernel has for a FUSE mount, including these. */
const OF_KERNEL = /^(fd|rootmode|user_id|group_id|max_read|blksize)=/
/** Sources that are only labels for the mount table. A source that selects a store is the path of its folder. */
const NAMES = new Set(['dfs', 'none', 'fuse', 'fuse.dfs'])
/** Exit codes of mount(8). */
const MOUNT_USAGE = 1,
  MOUNT_FAILED = 32

/** Translates a call from mount(8) into `dfs` arguments. Returns undefined if `args` are not such a call. */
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
        option !== 'create' &&
        !GENERIC.has(option) &&
        !OF_KERNEL.test(option) &&
        !/^(x-|X-|comment=)/.test(option),
    )
    // A remount repeats the options in /etc/fstab. Drop those that it cannot change.
    .filter((option) => !isRemount || option === 'remount' || canRemount(option))
  return [
    '--quiet',
    ...(source.startsWith('/') ? ['--store', source] : []),
    ...(file ? ['--passphrase-file', file.slice(file.indexOf('=') + 1)] : []),
    'mount',
    `--fstab=${given.includes('create') ? 'create' : 'check'}`,
    ...(options.length > 0 ? ['-o', options.join(',')] : []),
    '--',
    dir,
  ]
}

/**
 * mount.fuse3 appends `dev` and `suid` unless /etc/fstab forbids them. A drive gets them only if they are given
 * explicitly.
 */
function withoutAdded(options: readonly string[]): string[] {
  const left = [...options]
  for (const added of ['suid', 'dev']) if (left.at(-1) === added) left.pop()
  return left
}

/** Translates the exit code, because mount(8) reads it as a bit mask of errors. */
export function exitAsMount(): void {
  process.on('exit', (code) => {
    if (code !== EXIT.ok) process.exitCode = code === EXIT.usage ? MOUNT_USAGE : MOUNT_FAILED
  })
}
