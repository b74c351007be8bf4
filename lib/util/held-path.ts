/**
 * Resolves a path for root, in folders that another user controls. That user can replace any name at any moment, so each
 * step is taken from a descriptor, and the result is a path through /proc/self/fd that cannot be redirected.
 *
 * A user's link to a folder is accepted only if it ends in a folder of that user, where root can do nothing that the user
 * could not do.
 */
import { closeSync, constants, existsSync, fstatSync, openSync, readlinkSync, type Stats } from 'node:fs'
import { resolve } from 'node:path'
import { fail, type DfsError } from '../errors.js'

/** Opens a name without reading it. Closing such a descriptor does not release the process's locks on the file. */
const O_PATH = 0o10000000
/** As in the kernel (path_resolution(7)). */
const MAX_LINKS = 40
const HAS_PROC = process.platform === 'linux' && existsSync('/proc/self/fd')

export interface Owner {
  uid: number
  gid: number
}

/** A file, folder or symlink that stays the same, whatever happens to its name. */
export class Held {
  readonly fd: number
  readonly stats: Stats

  /** Does not follow a symlink at the end of `path`. */
  constructor(path: string) {
    this.fd = openSync(path, O_PATH | constants.O_NOFOLLOW)
    this.stats = fstatSync(this.fd)
  }

  get path(): string {
    return `/proc/self/fd/${this.fd}`
  }

  close(): void {
    closeSync(this.fd)
  }
}

export interface HeldFolder {
  held: Held
  /** Absent if the folder is root's, and only a folder above it belongs to a user. */
  owner?: Owner
}

export function isRoot(): boolean {
  return HAS_PROC && process.geteuid!() === 0
}

/**
 * Returns undefined if no precautions are needed, because this process is not root, or the whole path is root's. Otherwise
 * the caller must close `held`. Throws EACCES for a link that root does not follow, and the errors of open(2).
 */
export function holdFolder(dir: string): HeldFolder | undefined {
  if (!isRoot()) return undefined
  let held = new Held('/')
  // In a user namespace, the files of the real root have another id.
  const system = [0, held.stats.uid]
  const userOf = ({ stats }: Held): number | undefined => (system.includes(stats.uid) ? undefined : stats.uid)
  const names = resolve(dir).split('/')
  const linkers: (number | undefined)[] = []
  let isExposed = false
  try {
    for (let name = names.shift(); name !== undefined; name = names.shift()) {
      if (name === '') continue
      const [parent, path] = [held, `${held.path}/${name}`]
      held = new Held(path)
      try {
        isExposed ||= userOf(held) !== undefined
        if (!held.stats.isSymbolicLink()) continue
        if (linkers.push(userOf(parent) ?? userOf(held)) > MAX_LINKS) throw fail('ELOOP', `too many symlinks in ${dir}`)
        const target = readlinkSync(path)
        names.unshift(...target.split('/'))
        const link = held
        held = new Held(target.startsWith('/') ? '/' : `${parent.path}/.`)
        link.close()
      } finally {
        parent.close()
      }
    }
    if (linkers.some((uid) => uid !== undefined && uid !== held.stats.uid)) throw linkRefused(dir)
  } catch (error) {
    held.close()
    throw error
  }
  if (!isExposed) return void held.close()
  const { uid, gid } = held.stats
  return { held, ...(userOf(held) !== undefined && { owner: { uid, gid } }) }
}

export function linkRefused(path: string): DfsError {
  return fail(
    'EACCES',
    `${path} is a link or a special file that another user controls, so root does not use it; remove it, or run dfs as that user`,
  )
}
