/**
 * Resolves the paths that a user passes to a command.
 *
 * A path on a mount of the drive means the same file as for any other program, whether it is relative or absolute, and
 * whether it leads through local symlinks, symlinks in the drive, or bind mounts. Any other path is taken from the
 * drive's root, which needs no mount. A path on a mount of another store, or one that leads out of a mount, is refused:
 * taken from the root of this drive, it could name an unrelated file.
 *
 * Resolution follows the kernel's rules (path_resolution(7)), but names on a mount of this drive are looked up through
 * the API. That also works for a mount that belongs to another user or does not respond.
 */
import { promises as fs } from 'node:fs'
import { join } from 'node:path'
import type { DriveApi, Path } from '../api.js'
import type { Client } from './client.js'
import { fail } from '../errors.js'
import { deviceNumber, mountOf, readMountTable, type Mount } from '../util/mount-table.js'
import { isFromDeadMount } from '../util/system-errors.js'

/** The same limit as on Linux. */
const MAX_SYMLINKS = 40
const DFS = 'fuse.dfs'

/**
 * The meaning of a path whose last name is a symlink: the symlink itself, its target, or its target only if that is a
 * directory (as cp, mv and ls treat their arguments).
 */
export type Last = 'itself' | 'followed' | 'followed-to-directory'

export interface PathArgumentOptions {
  drive: DriveApi
  /** The store's daemon, if one is running. Without a daemon the store is not mounted. */
  daemon?: Pick<Client, 'pid' | 'status'>
  store: string
  /** Warns the user about an ambiguous path. */
  onNotice: (text: string) => void
}

export class PathArguments {
  readonly #options: PathArgumentOptions
  #mounts: Promise<Mounts> | undefined

  constructor(options: PathArgumentOptions) {
    this.#options = options
  }

  /**
   * Returns the path from the drive's root, or `argument` unchanged if it is not on a mount. Throws USAGE if it could
   * be mistaken for another file.
   */
  async resolve(argument: Path, last: Last = 'itself'): Promise<Path> {
    const found = await this.#resolve(argument, last)
    // Keep a trailing slash: it means a directory, and a copy checks that such a target exists.
    return found === argument || latin1(argument).at(-1) !== '/' || latin1(found).at(-1) === '/'
      ? found
      : fromLatin1(`${latin1(found)}/`)
  }

  async #resolve(argument: Path, last: Last): Promise<Path> {
    const text = latin1(argument)
    const mounts = await this.#table()
    const isAbsolute = text.startsWith('/')
    // Without a mount there is nothing to resolve, unless the current folder was on one that has disappeared.
    if (mounts.ofDfs.size === 0 && (isAbsolute || (await isCurrentThere()))) return argument
    const start = isAbsolute ? '/' : await this.#current(mounts, argument)
    const found = await this.#walk(mounts, start, argument, last !== 'itself')
    if (found === undefined) return argument
    if (last === 'followed-to-directory' && !(await this.#isDirectory(found))) {
      return (await this.#walk(mounts, start, argument, false)) ?? argument
    }
    if (isAbsolute) await this.#tellTwin(argument, found)
    return found
  }

  /** The current folder if it lies on a mount of the drive, else the drive's root. */
  async current(): Promise<Path> {
    const mounts = await this.#table()
    if (mounts.ours.size === 0) return '/'
    try {
      const at = await this.#current(mounts, '.')
      const mount = mountOf(mounts.table, at)
      return mount && mounts.ours.has(mount.device) ? fromLatin1(inside(mount, at)) : '/'
    } catch {
      return '/'
    }
  }

  /** Returns undefined if the path is not on a dfs mount and does not pass through one. */
  async #walk(mounts: Mounts, start: string, argument: Path, followsLast: boolean): Promise<Path | undefined> {
    let at = start
    // A file system that is mounted inside the drive is also reached through the drive's mount.
    let wasOn = prefixesOf(start)
      .map((path) => mountOf(mounts.table, path))
      .find((mount) => mount?.type === DFS)
    let links = 0
    const todo = namesOf(latin1(argument))
    while (todo.length > 0) {
      const name = todo.shift()!
      if (name === '..') {
        at = above(at)
        continue
      }
      const next = below(at, name)
      const mount = mountOf(mounts.table, next)
      if (mount?.type === DFS) {
        wasOn = mount
        if (!mounts.ours.has(mount.device)) throw this.#ofAnother(argument, mount)
      }
      at = next
      // A mount point is a directory, even if it is inaccessible.
      if (mount?.path === next) continue
      if (todo.length === 0 && !followsLast) break
      const there = await this.#look(mounts, at, mount)
      if (there === 'directory') continue
      if (there === 'none') {
        if (mount?.type === DFS && todo.includes('..'))
          throw fail('ENOENT', `${shown(argument)}: no such file or directory`)
        // Nothing exists below a missing name or a non-directory. Let the drive report the error.
        at = [at, ...todo].join('/')
        break
      }
      if (++links > MAX_SYMLINKS) throw fail('ELOOP', `${shown(argument)}: too many symlinks`)
      at = there.target.startsWith('/') ? '/' : above(at)
      todo.unshift(...namesOf(there.target))
    }
    const mount = mountOf(mounts.table, at)
    if (mount?.type === DFS) {
      if (!mounts.ours.has(mount.device)) throw this.#ofAnother(argument, mount)
      if (mount.root !== '/' && !(await this.#isBoundTo(mount))) {
        throw fail(
          'USAGE',
          `${shown(argument)} is on ${decoded(mount.path)}, a bind mount of a folder that has since been moved or deleted; give the path from the drive's root`,
        )
      }
      return fromLatin1(inside(mount, at))
    }
    if (wasOn)
      throw fail(
        'USAGE',
        `${shown(argument)} leads from the mount on ${decoded(wasOn.path)} to ${decoded(at)}, which is not in the drive; start with / for a path from the drive's root`,
      )
    return undefined
  }

  /**
   * The kernel reports the source of a bind mount by its name at the last lookup, which may now be another folder's.
   */
  async #isBoundTo(mount: Mount): Promise<boolean> {
    const there = await fs.stat(Buffer.from(mount.path, 'latin1')).catch(() => undefined)
    const named = await this.#options.drive.lstat(Buffer.from(mount.root, 'latin1')).catch(() => undefined)
    return named !== undefined && (there === undefined || there.ino === named.ino)
  }

  async #look(
    mounts: Mounts,
    at: string,
    mount: Mount | undefined,
  ): Promise<'directory' | 'none' | { target: string }> {
    const isOurs = mount !== undefined && mounts.ours.has(mount.device)
    const path = Buffer.from(isOurs ? inside(mount, at) : at, 'latin1')
    try {
      if (isOurs) {
        const { type } = await this.#options.drive.lstat(path)
        return type === 'directory'
          ? type
          : type === 'symlink'
            ? { target: (await this.#options.drive.readlink(path)).toString('latin1') }
            : 'none'
      }
      const stats = await fs.lstat(path)
      return stats.isDirectory()
        ? 'directory'
        : stats.isSymbolicLink()
          ? { target: (await fs.readlink(path, { encoding: 'buffer' })).toString('latin1') }
          : 'none'
    } catch (error) {
      // The path is missing or inaccessible, so we know of no mount there either.
      if (/^E[A-Z]+$/.test((error as { code?: string }).code ?? '')) return 'none'
      throw error
    }
  }

  async #isDirectory(path: Path): Promise<boolean> {
    return this.#options.drive.stat(path).then(
      (stats) => stats.type === 'directory',
      () => false,
    )
  }

  /** The current folder, as the kernel reports it. Throws USAGE if that path no longer leads to it. */
  async #current(mounts: Mounts, argument: Path): Promise<string> {
    const refused = (why: string) =>
      fail(
        'USAGE',
        `${shown(argument)} is relative to the current folder, ${why}; cd into it again, or start with / for a path from the drive's root`,
      )
    try {
      const cwd = process.cwd()
      const at = (await fs.readlink('/proc/self/cwd', { encoding: 'buffer' }).catch(() => Buffer.from(cwd))).toString(
        'latin1',
      )
      const mount = mountOf(mounts.table, at)
      const here = await fs.stat('.')
      if (mount?.type !== DFS && !mounts.ofDfs.has(here.dev)) return at
      // Something may have been mounted over the folder since, or another device may have moved it.
      const named = await fs.stat(Buffer.from(at, 'latin1'))
      if (named.dev === here.dev && named.ino === here.ino) return at
    } catch (error) {
      if (isFromDeadMount(error)) throw refused('which is on a mount whose daemon has exited')
    }
    throw refused('which no longer exists')
  }

  /** Warns if the literal path exists in the drive too, because it has folders named like the mount point. */
  async #tellTwin(argument: Path, found: Path): Promise<void> {
    if (
      latin1(argument) === latin1(found) ||
      !(await this.#options.drive.lstat(argument).then(
        () => true,
        () => false,
      ))
    )
      return
    const mount = mountOf((await this.#table()).table, latin1(argument))
    const through =
      mount?.type === DFS && mount.root === '/'
        ? `; to use that one, write ${decoded(mount.path)}${shown(argument)}`
        : ''
    this.#options.onNotice(
      `${shown(argument)} is inside a mount, so it refers to ${shown(found)} in the drive, but the drive also contains a path ${shown(argument)}${through}`,
    )
  }

  #ofAnother(argument: Path, mount: Mount): Error {
    const { store, daemon } = this.#options
    const why = daemon ? `which is not a mount of the drive in ${store}` : `but the drive in ${store} is not mounted`
    return fail(
      'USAGE',
      `${shown(argument)} is on ${decoded(mount.path)}, ${why}; choose the store of that mount with --store, or mount it again if its daemon has exited`,
    )
  }

  #table(): Promise<Mounts> {
    return (this.#mounts ??= this.#readTable())
  }

  async #readTable(): Promise<Mounts> {
    const { daemon } = this.#options
    const table = await readMountTable()
    if (!table) {
      // Without a mount table, use the mounts that the daemon reports.
      const dirs = daemon ? (await daemon.status()).mountpoints : []
      const told = dirs.map(({ dir }, i): Mount => ({
        id: i + 1,
        parent: 0,
        device: -1 - i,
        root: '/',
        path: latin1(dir),
        type: DFS,
      }))
      const devices = new Set(told.map((mount) => mount.device))
      return { table: told, ofDfs: devices, ours: devices }
    }
    const ofDfs = new Set(table.filter((mount) => mount.type === DFS).map((mount) => mount.device))
    return {
      table,
      ofDfs,
      ours: daemon && ofDfs.size > 0 ? await devicesOf(daemon, this.#options.store, table) : new Set(),
    }
  }
}

interface Mounts {
  table: Mount[]
  /** Device numbers of all dfs mounts. `ours` has those of this store. */
  ofDfs: ReadonlySet<number>
  ours: ReadonlySet<number>
}

/**
 * Returns the device numbers of the file systems that a daemon serves. Since Linux 6.16 the kernel reports its FUSE
 * connections. On older kernels, this looks at what is mounted on the daemon's mount points.
 */
async function devicesOf(daemon: Pick<Client, 'pid' | 'status'>, store: string, table: Mount[]): Promise<Set<number>> {
  const served = new Set<number>()
  const index = await fs.stat(join(store, 'index.db')).catch(() => undefined)
  // In a container, the pid may belong to another process. Check that this one has the store open.
  let isIt = false
  for (const fd of await fs.readdir(`/proc/${daemon.pid}/fd`).catch(() => [])) {
    const path = `/proc/${daemon.pid}/fd/${fd}`
    const target = await fs.readlink(path).catch(() => '')
    if (index && target.endsWith('/index.db')) {
      const open = await fs.stat(path).catch(() => undefined)
      isIt ||= open?.dev === index.dev && open.ino === index.ino
    }
    if (target !== '/dev/fuse') continue
    const connection = /^fuse_connection:\s*(\d+)$/m.exec(
      await fs.readFile(`/proc/${daemon.pid}/fdinfo/${fd}`, 'latin1').catch(() => ''),
    )
    if (connection) served.add(deviceNumber(0, Number(connection[1])))
  }
  if (isIt && served.size > 0) return served
  served.clear()
  for (const { dir } of (await daemon.status()).mountpoints) {
    const mount = mountOf(table, latin1(dir))
    if (mount?.type === DFS && mount.path === latin1(dir)) served.add(mount.device)
  }
  return served
}

async function isCurrentThere(): Promise<boolean> {
  try {
    process.cwd()
    return await fs.stat('.').then(() => true)
  } catch {
    return false
  }
}

/** Converts `path` to a path within the file system that `mount` shows. */
function inside(mount: Mount, path: string): string {
  const rest = path.slice(mount.path === '/' ? 0 : mount.path.length)
  return `${mount.root === '/' ? '' : mount.root}${rest}` || '/'
}

function namesOf(path: string): string[] {
  return path.split('/').filter((name) => name !== '' && name !== '.')
}

/** `path`, and the directories above it. */
function prefixesOf(path: string): string[] {
  return path === '/' ? [path] : [path, ...prefixesOf(above(path))]
}

function above(path: string): string {
  return path.slice(0, Math.max(1, path.lastIndexOf('/')))
}

function below(path: string, name: string): string {
  return path === '/' ? `/${name}` : `${path}/${name}`
}

function latin1(path: Path): string {
  return (typeof path === 'string' ? Buffer.from(path) : path).toString('latin1')
}

/** Returns a string if the path is valid UTF-8, otherwise a Buffer. */
function fromLatin1(text: string): Path {
  const bytes = Buffer.from(text, 'latin1')
  const path = bytes.toString()
  return Buffer.from(path).equals(bytes) ? path : bytes
}

/** For messages. */
function shown(path: Path): string {
  return path.toString()
}

function decoded(latin1Text: string): string {
  return Buffer.from(latin1Text, 'latin1').toString()
}
