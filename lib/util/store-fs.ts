/**
 * The functions of node:fs for files in a store. They write to no file through a symlink, because the store may have come
 * from somebody else. Otherwise they differ only for root in another user's store: whatever it creates belongs to the owner
 * of the folder, and it follows none of that user's links (held-path.ts). The owner is changed only for a file or folder
 * that has just been created or copied, by a path that the user cannot redirect. The test unit/store-fs keeps other code
 * from using the originals.
 */
import * as fs from 'node:fs'
import * as promises from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { promisify } from 'node:util'
import { codeOf, fail } from '../errors.js'
import { Held, holdFolder, isRoot, linkRefused, type Owner } from './held-path.js'

const { O_CREAT, O_DIRECTORY, O_EXCL, O_NOFOLLOW, O_RDONLY, O_WRONLY } = fs.constants
const PRIVATE = 0o600

type Flags = string | number
type WriteOptions = { mode?: number; flush?: boolean }
type FolderOptions = { recursive?: boolean; mode?: number }

/** Folders that only root controls. Reads in them, which are frequent, skip the checks. */
const rootsOwn = new Set<string>()
const MAX_REMEMBERED = 64

/** The descriptors that keep the paths of one call from being redirected. */
class Access {
  readonly #held: Held[] = []
  #path = ''

  /** A path to the same name, and the user for whom root acts there. */
  entry(path: string): { at: string; owner?: Owner | undefined } {
    this.#path = path
    const folder = holdFolder(dirname(path))
    if (!folder) return { at: path }
    this.#held.push(folder.held)
    return { at: `${folder.held.path}/${basename(path)}`, owner: folder.owner }
  }

  /** The path and flags with which to open `path`. If the flags say so, the file is created first. */
  file(path: string, flags: Flags, mode = PRIVATE): [path: string, flags: Flags] {
    const isRead = flags === 'r' || (typeof flags === 'number' && (flags & (3 | O_CREAT)) === O_RDONLY)
    if (isRead && rootsOwn.has(dirname(path))) return [path, flags]
    const { at, owner } = this.entry(path)
    if (rootsOwn.size >= MAX_REMEMBERED || at !== path) rootsOwn.clear()
    if (at === path) rootsOwn.add(dirname(path))
    if (!owner && !isRead && fs.lstatSync(at, { throwIfNoEntry: false })?.isSymbolicLink())
      throw fail('EACCES', `${path} is a symlink, and dfs does not write through one; remove it`)
    if (!owner) return [at, flags]
    const isText = typeof flags === 'string'
    if (isText ? /[wa]/.test(flags) : flags & O_CREAT)
      create(at, mode, owner, isText ? flags.includes('x') : (flags & O_EXCL) !== 0)
    const { stats, path: held } = this.hold(at)
    // A hard link may be the name of a file that the owner cannot write to.
    const isOwn = stats.uid === owner.uid || stats.nlink <= 1
    if (!stats.isDirectory() && !(stats.isFile() && isOwn)) throw linkRefused(path)
    return [held, isText ? flags.replace('x', '') : flags & ~(O_EXCL | O_NOFOLLOW)]
  }

  hold(at: string): Held {
    const held = new Held(at)
    this.#held.push(held)
    return held
  }

  /** Puts the caller's path back into a system error. */
  named(error: unknown): unknown {
    const failure = error as NodeJS.ErrnoException
    if (!failure.path?.startsWith('/proc/self/fd/')) return error
    return Object.assign(failure, {
      message: failure.message.replace(failure.path, () => this.#path),
      path: this.#path,
    })
  }

  close(): void {
    for (const held of this.#held) held.close()
  }
}

function accessing<T>(work: (access: Access) => T): T {
  const access = new Access()
  try {
    return work(access)
  } catch (error) {
    throw access.named(error)
  } finally {
    access.close()
  }
}

async function accessingAsync<T>(work: (access: Access) => Promise<T>): Promise<T> {
  const access = new Access()
  try {
    return await work(access)
  } catch (error) {
    throw access.named(error)
  } finally {
    access.close()
  }
}

function create(at: string, mode: number, owner: Owner, mustBeNew: boolean): void {
  let fd: number
  try {
    // With O_EXCL, open(2) does not follow a symlink.
    fd = fs.openSync(at, O_WRONLY | O_CREAT | O_EXCL, mode)
  } catch (error) {
    if (codeOf(error) === 'EEXIST' && !mustBeNew) return
    throw error
  }
  try {
    give(() => fs.fchownSync(fd, owner.uid, owner.gid))
  } finally {
    fs.closeSync(fd)
  }
}

function give(chown: () => void): void {
  try {
    chown()
  } catch (error) {
    // Some file systems have one fixed owner for all files.
    if (codeOf(error) !== 'EPERM' && codeOf(error) !== 'EINVAL') throw error
  }
}

/** The user whose folder `dir` is, if this process is root. */
export function ownerForRoot(dir: string): Owner | undefined {
  const folder = holdFolder(dir)
  folder?.held.close()
  return folder?.owner
}

/** The options that make root start a program as the owner of `dir`, who must not see root's environment. */
export function asOwnerOf(dir: string): (Owner & { env: NodeJS.ProcessEnv }) | undefined {
  const owner = ownerForRoot(dir)
  return owner && { ...owner, env: { PATH: process.env.PATH, LANG: process.env.LANG } }
}

/**
 * For code that opens `path` by itself. Throws as `openSync` would, without opening the file. Returns its real path if it is
 * in a user's folder, and this process is root.
 */
export function checkFile(path: string, flags: 'a' | 'r+'): string | undefined {
  return accessing((access) => (access.entry(path).owner ? fs.readlinkSync(access.file(path, flags)[0]) : undefined))
}

/** Like `checkFile`, for a file that may be missing. */
export function refuseLink(path: string): void {
  try {
    checkFile(path, 'r+')
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error
  }
}

export function openSync(path: string, flags: Flags, mode?: number): number {
  return accessing((access) => fs.openSync(...access.file(path, flags, mode), mode))
}

export function open(path: string, flags: Flags = 'r', mode?: number): Promise<promises.FileHandle> {
  return accessingAsync((access) => promises.open(...access.file(path, flags, mode), mode))
}

export function openDescriptor(path: string, flags: Flags): Promise<number> {
  return accessingAsync((access) => promisify(fs.open)(...access.file(path, flags)))
}

export function writeFileSync(path: string, data: string | Uint8Array, options: WriteOptions = {}): void {
  accessing((access) => fs.writeFileSync(access.file(path, 'w', options.mode)[0], data, options))
}

export function writeFile(
  path: string,
  data: string | Uint8Array | Uint8Array[],
  options: WriteOptions,
): Promise<void> {
  return accessingAsync((access) => promises.writeFile(access.file(path, 'w', options.mode)[0], data, options))
}

export function copyFileSync(from: string, to: string): void {
  accessing((access) => {
    const [source] = access.file(from, 'r')
    const [target] = access.file(to, 'w')
    const restoreOwner = rememberOwner(target)
    try {
      fs.copyFileSync(source, target)
    } finally {
      restoreOwner()
    }
  })
}

export function copyFile(from: string, to: string, mode?: number): Promise<void> {
  return accessingAsync(async (access) => {
    const [source] = access.file(from, 'r')
    const [target] = access.file(to, 'w')
    const restoreOwner = rememberOwner(target)
    try {
      await promises.copyFile(source, target, mode)
    } finally {
      restoreOwner()
    }
  })
}

/** Recent versions of Node give a copy the owner of its source. Returns a function that undoes this. */
function rememberOwner(target: string): () => void {
  if (!isRoot()) return () => {}
  const { uid, gid } = fs.statSync(target, { throwIfNoEntry: false }) ?? { uid: 0, gid: process.getegid!() }
  return () => {
    // A failed copy may have removed its target.
    if (fs.existsSync(target)) give(() => fs.chownSync(target, uid, gid))
  }
}

export function utimes(path: string, atime: Date | number, mtime: Date | number): Promise<void> {
  return accessingAsync((access) => promises.utimes(access.file(path, 'r+')[0], atime, mtime))
}

/** Returns the first folder that it has created, if any. */
export function mkdirSync(path: string, { recursive = false, mode }: FolderOptions = {}): string | undefined {
  const above = recursive && !fs.existsSync(dirname(path)) ? mkdirSync(dirname(path), { recursive, mode }) : undefined
  return accessing((access) => {
    const { at, owner } = access.entry(path)
    if (!owner) return (fs.mkdirSync(at, { recursive, mode }) ?? !recursive) ? (above ?? path) : undefined
    try {
      fs.mkdirSync(at, mode)
    } catch (error) {
      if (!recursive || codeOf(error) !== 'EEXIST') throw error
      // Throws if it is a link that leads out of the owner's folders.
      ownerForRoot(path)
      return undefined
    }
    const fd = fs.openSync(at, O_RDONLY | O_DIRECTORY | O_NOFOLLOW)
    try {
      // The owner may have put another folder in its place.
      if (fs.readdirSync(`/proc/self/fd/${fd}`).length > 0) throw linkRefused(path)
      give(() => fs.fchownSync(fd, owner.uid, owner.gid))
    } finally {
      fs.closeSync(fd)
    }
    return above ?? path
  })
}

export function renameSync(from: string, to: string): void {
  accessing((access) => fs.renameSync(access.entry(from).at, access.entry(to).at))
}

export function rename(from: string, to: string): Promise<void> {
  return accessingAsync((access) => promises.rename(access.entry(from).at, access.entry(to).at))
}

export function linkSync(from: string, to: string): void {
  accessing((access) => fs.linkSync(access.entry(from).at, access.entry(to).at))
}

export function unlinkSync(path: string): void {
  accessing((access) => fs.unlinkSync(access.entry(path).at))
}

export function rmSync(path: string, options: fs.RmOptions = {}): void {
  try {
    accessing((access) => {
      const { at } = access.entry(path)
      if (at !== path && options.recursive) removeTree(at)
      else fs.rmSync(at, options)
    })
  } catch (error) {
    if (!options.force || codeOf(error) !== 'ENOENT') throw error
  }
}

export async function rm(path: string, options: fs.RmOptions = {}): Promise<void> {
  await accessingAsync(async (access) => {
    const { at } = access.entry(path)
    if (at !== path && options.recursive) removeTree(at)
    else await promises.rm(at, options)
  }).catch((error: unknown) => {
    if (!options.force || codeOf(error) !== 'ENOENT') throw error
  })
}

/** Node's recursive removal goes by name, so it would enter a folder that becomes a symlink meanwhile. */
function removeTree(at: string): void {
  const held = new Held(at)
  try {
    if (!held.stats.isDirectory()) return fs.unlinkSync(at)
    for (const name of fs.readdirSync(held.path)) removeTree(`${held.path}/${name}`)
    fs.rmdirSync(at)
  } finally {
    held.close()
  }
}

/**
 * Closes a socket that this process has just bound to other users. It stays root's unless `isForOwner` is set, because
 * its clients can usually make the process act with all its rights.
 */
export function protectSocket(path: string, { isForOwner = false } = {}): void {
  accessing((access) => {
    const { at, owner } = access.entry(path)
    if (!owner) return fs.chmodSync(at, PRIVATE)
    const { stats, path: held } = access.hold(at)
    if (!stats.isSocket() || stats.nlink !== 1) throw linkRefused(path)
    fs.chmodSync(held, PRIVATE)
    if (isForOwner) give(() => fs.chownSync(held, owner.uid, owner.gid))
  })
}
