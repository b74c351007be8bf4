/** Leads a user out of the situations that `sudo dfs mount ~/drive` creates. */
import { existsSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname } from 'node:path'
import type { Config } from '../lib/config.js'
import { isDfsError, type DfsErrorCode } from '../lib/errors.js'
import { DFS_TYPE } from '../lib/util/in-drive.js'
import { isWithin, readMountTable } from '../lib/util/mount-table.js'
import { orElse } from '../lib/util/processes.js'
import { shellWord } from '../lib/util/shell-word.js'
import { mkdirSync, ownerForRoot } from '../lib/util/store-fs.js'
import { within } from '../lib/util/wait.js'
import { WAIT_MS } from './doctor/check.js'

type Store = Pick<Config, 'store' | 'storeFrom'>

/** The errors that a user gets who takes root's mount for their own. */
const PUZZLING: readonly DfsErrorCode[] = ['STORE_MISSING', 'NOT_MOUNTED', 'MOUNTPOINT_BUSY', 'MOUNT_DENIED']
const LOCKED_OUT: readonly DfsErrorCode[] = [
  'EACCES',
  'EIO',
  'STORE_DAMAGED',
  'STORE_MISSING',
  'DAEMON_FAILED',
  'DAEMON_UNREACHABLE',
]

/** With `sudo -E`, the default store is in the user's home folder. It must be theirs, like ~/.local above it. */
export function makeUsersStore({ store, storeFrom }: Store): void {
  if (storeFrom === 'default' && !existsSync(store) && orElse(undefined, () => ownerForRoot(homedir())))
    mkdirSync(store, { recursive: true, mode: 0o700 })
}

/** The notice for a user who has mounted root's drive through sudo, and has probably meant their own. */
export function sudoNotice({ store, storeFrom }: Store, dir: string, isNewDrive: boolean): string | undefined {
  const uid = Number(process.env.SUDO_UID)
  if (process.geteuid?.() !== 0 || !(uid > 0) || storeFrom !== 'default') return undefined
  const ownerOf = (path: string): number | undefined => orElse(undefined, () => statSync(path).uid)
  if (ownerOf(store) !== 0 || !(isNewDrive || ownerOf(dirname(dir)) === uid)) return undefined
  return `because of sudo, this drive belongs to root, and your own dfs commands do not see it; ${wayOut(Buffer.from(dir))}`
}

/** Notices that explain `error` by the mounts that root has made in this user's home folder, or on one of `args`. */
export async function rootsMountNotices(error: unknown, args: readonly string[]): Promise<string[]> {
  if (process.geteuid?.() === 0 || !isDfsError(error) || !PUZZLING.includes(error.code)) return []
  const latin1 = (path: string): string => Buffer.from(path).toString('latin1')
  const home = orElse('/', homedir)
  return ((await readMountTable()) ?? [])
    .filter(({ type, options }) => type === DFS_TYPE && options?.includes('user_id=0'))
    .filter(({ path }) => (home !== '/' && isWithin(path, latin1(home))) || args.map(latin1).includes(path))
    .map(({ path }) => Buffer.from(path, 'latin1'))
    .map((dir) => `root has mounted a drive on ${dir.toString()}, through sudo or /etc/fstab; ${wayOut(dir)}`)
}

/** The notice for a command that has failed on a store with files of root's, whichever file it has stumbled over. */
export async function rootsFilesNotices(error: unknown, store: string): Promise<string[]> {
  if (process.geteuid?.() === 0 || (isDfsError(error) && !LOCKED_OUT.includes(error.code))) return []
  const { checkOwnership } = await import('./doctor/ownership.js')
  return (await within(WAIT_MS, checkOwnership(store)))
    ? ['root owns files in this store; dfs doctor shows how to repair that']
    : []
}

function wayOut(dir: Buffer): string {
  const word = shellWord(dir)
  return `to use your own drive there, run sudo umount ${word}, and then dfs mount ${word} without sudo`
}
