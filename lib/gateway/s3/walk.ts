/** Iterates over the objects of a bucket in S3's order, starting at any key. */
import { fail } from '../../errors.js'
import type { Inode } from '../../tree/inode.js'
import { ROOT_INO } from '../../tree/inode.js'
import { PathApi } from '../../vfs/path-api.js'
import type { Host } from '../host.js'
import { inodeOf, placeOf, type Folders } from './folders.js'
import { MAX_KEY_BYTES } from './names.js'
import { describe, noteAt, type Described } from './notes.js'
import type { DriveApi } from '../../api.js'

/** `isWhole` marks a folder that is reported as one common prefix, instead of by its contents. */
export type Step = { key: string; inode: Inode; isWhole: boolean }

export interface Wanted {
  prefix: string
  /** Only keys after this one are returned. */
  after: string
  /** Whether a folder is reported as one common prefix. */
  isWhole(key: string): boolean
  /** Whether an upload has created this folder and is about to put its object there. */
  isAwaited(key: string): boolean
}

/** The drive, with direct access to its names and inodes. KEY_KIND on a device that only stores. */
export function treeOf({ host: { drive } }: { host: Host }): PathApi & DriveApi {
  if (!(drive instanceof PathApi))
    throw fail('KEY_KIND', 'this is a storage device, which cannot read the files of the drive')
  return drive
}

/** Returns undefined if there is no such folder. Symlinks are not followed. */
export function folderAt({ tree, posix }: PathApi, names: readonly string[]): Inode | undefined {
  let at = tree.get(ROOT_INO)
  for (const name of names) {
    const found = at?.isDir ? posix.lookup(at.ino, Buffer.from(name, 'latin1')) : undefined
    at = typeof found === 'string' ? undefined : found
  }
  return at?.isDir ? at : undefined
}

/** Symlinks are not followed. Undefined: the parent has no such entry. 'unreachable': the parent is not a folder. */
export function entryAt(drive: PathApi, path: Buffer): Inode | undefined | 'unreachable' {
  const names = path.toString('latin1').split('/').slice(1)
  const name = Buffer.from(names.pop()!, 'latin1')
  const parent = folderAt(drive, names)
  if (!parent) return 'unreachable'
  const found = drive.posix.lookup(parent.ino, name)
  if (found === 'EIO') throw fail('EIO', 'the index of the store is damaged; run dfs fsck')
  return typeof found === 'string' ? undefined : found
}

/** The regular file at `path`, or with `isFolder` the folder. Undefined if there is something else, or nothing. */
export function objectAt(drive: PathApi, path: Buffer, isFolder: boolean): Described | undefined {
  const inode = entryAt(drive, path)
  return typeof inode === 'object' && (isFolder ? inode.isDir : inode.isFile) ? describe(drive, inode) : undefined
}

/**
 * `base` is the key of `dir`, or '' for the bucket. Keys that are too long for any other request are left out, which also
 * limits the depth.
 */
export async function* walk(
  drive: PathApi,
  folders: Folders,
  dir: Inode,
  base: string,
  wanted: Wanted,
): AsyncGenerator<Step> {
  const { prefix, after, isWhole } = wanted
  const folder = await folders.of(drive, dir)
  const { names } = folder
  const find = (name: string): Inode | undefined => inodeOf(drive, folder.inos.get(name))
  const start = prefix > after ? prefix : after
  // An entry before `start` matters only if it is a folder that contains `start`.
  const first = start.startsWith(base) ? start.slice(base.length) : ''
  const slash = first.indexOf('/')
  for (
    let i = placeOf(folder, slash < 0 ? first : first.slice(0, slash + 1), (name) => find(name)?.isDir ?? false);
    i < names.length;
    i++
  ) {
    const inode = find(names[i])
    // Symlinks and special files are not objects.
    if (!inode?.isDir && !inode?.isFile) continue
    const isFolder = inode.isDir
    const key = `${base}${names[i]}${isFolder ? '/' : ''}`
    const isWithin = key.startsWith(prefix)
    if (!isWithin && !(isFolder && prefix.startsWith(key))) {
      if (key > prefix) return
      continue
    }
    if (key.length > MAX_KEY_BYTES) continue
    if (!isFolder) {
      if (key > after) yield { key, inode, isWhole: false }
    } else if (isWithin && isWhole(key)) {
      if (
        key > after ||
        (after !== key && after.startsWith(key) && (await isAnyBehind(drive, folders, inode, key, after)))
      )
        yield { key, inode, isWhole: true }
    } else {
      if (isWithin && key > after && (await isObject(drive, folders, inode, wanted.isAwaited(key)))) {
        yield { key, inode, isWhole: false }
      }
      if (key > after || after.startsWith(key)) yield* walk(drive, folders, inode, key, wanted)
    }
  }
}

async function isAnyBehind(drive: PathApi, folders: Folders, dir: Inode, key: string, after: string): Promise<boolean> {
  const wanted = { prefix: key, after, isWhole: () => false, isAwaited: () => false }
  for await (const _ of walk(drive, folders, dir, key, wanted)) return true
  return false
}

/**
 * Whether a folder is listed as an object: a client created it as one, or it is empty and would otherwise be hidden.
 */
async function isObject(drive: PathApi, folders: Folders, dir: Inode, isAwaited: boolean): Promise<boolean> {
  const { folder } = noteAt(drive, dir)
  if (folder === 'object') return true
  return !(folder === 'way' && isAwaited) && (await folders.of(drive, dir)).names.length === 0
}
