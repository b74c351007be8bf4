/**
 * Confines a drive to the folder of a token. `checkScope` checks a request first and explains a refusal, but a folder
 * could be swapped for a symlink between that check and the call. So each call is checked again here, in the same turn
 * of the event loop in which the drive resolves its paths. Nothing can change in between.
 */
import type { Dirent, DriveApi, Path, PlaceCheck, PlaceOptions, Placing } from '../api.js'
import { fieldsOf, forEachGiven, type Call } from '../calls/call.js'
import { DRIVE_CALLS } from '../calls/table.js'
import { fail, isDfsError } from '../errors.js'
import { join } from '../transfer/host.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { DOT_DFS } from '../tree/system-folder.js'
import { PathApi, split } from '../vfs/path-api.js'
import { error as pathError } from '../vfs/paths.js'
import { absolute, type Confinement } from './address.js'
import { isHiddenEntry, isHiddenName } from './hidden.js'

/** The methods that take a path, by name. */
const PATH_CALLS = new Map<string | symbol, Call>(
  Object.entries<Call>(DRIVE_CALLS).filter(([, call]) => fieldsOf(call).some(([, field]) => field.path)),
)

const scopedDrives = new WeakSet<DriveApi>()

/**
 * Returns the drive itself if the token covers the whole drive. `also` is a top-level folder that is allowed too.
 * `isLink`: the drive has only the files and folders that the page of a share link shows.
 */
export function scopedTo(
  drive: DriveApi,
  { folder, binding, isLink }: Confinement & { isLink?: boolean },
  also?: string,
): DriveApi {
  if (folder === '/') return drive
  if (!(drive instanceof PathApi)) throw new Error('invariant: only a PathApi drive can be limited to a folder')
  // Only a share link gets here with the root as its folder.
  const isRoot = split(folder).length === 0
  const check = (path: Path, isItself = false): void => {
    binding?.check()
    if (!also || !Buffer.from(path).toString('latin1').startsWith(`${also}/`)) checkNow(drive, folder, path, isItself)
    if (isRoot) refuseSnapshots(drive, path)
    if (isLink) refuseHidden(folder, path)
  }
  const isAbove = (path: Path): boolean => {
    const [names, top] = [split(path), split(folder)]
    return names.length < top.length && names.every((name, i) => name.equals(top[i]))
  }
  const makeOne: DriveApi['mkdir'] = (path, options) =>
    binding ? binding.making(path, () => drive.mkdir(path, options)) : drive.mkdir(path, options)
  const own: Partial<DriveApi> = {
    async lstat(path) {
      // Resolving a path, as realpath does, looks at each folder above the token's own.
      if (isAbove(path)) checkNow(drive, '/', path, true)
      else check(path, true)
      return drive.lstat(path)
    },
    async *opendir(path, options) {
      check(path)
      for await (const entry of drive.opendir(path, options)) if (!isLink || isShown(path, entry)) yield entry
    },
    async offerContent(parts, data) {
      for (const { path } of parts) check(path)
      return drive.offerContent(parts, data)
    },
    onChange(path, changed) {
      check(path)
      return drive.onChange(path, changed)
    },
    async createUnnamed(path, mode, copyOf) {
      check(path, true)
      if (copyOf !== undefined) check(copyOf)
      const file = await drive.createUnnamed(path, mode, copyOf)
      const { place, stage, cloneFrom } = file
      return Object.assign(file, {
        stage: async () => {
          check(path, true)
          await stage.call(file)
        },
        place: async (how: Placing, isRight?: PlaceCheck, options?: PlaceOptions) => {
          check(options?.at ?? path, true)
          return place.call(file, how, isRight, options)
        },
        cloneFrom: async (from: Path, offset: number, at: number, length: number) => {
          check(from)
          await cloneFrom.call(file, from, offset, at, length)
        },
      })
    },
    async mkdir(path, options = {}) {
      if (!options.recursive) {
        check(path, true)
        return makeOne(path, options)
      }
      // Create and check one level at a time. A recursive mkdir would resolve the later levels after the check.
      const names = split(path)
      for (let n = Math.max(1, split(folder).length); n <= names.length; n++) {
        const part = Buffer.concat(names.slice(0, n).flatMap((name) => [Buffer.from('/'), name]))
        check(part)
        await makeOne(part, { ...options, recursive: false }).catch((error: unknown) => {
          if (!isDfsError(error, 'EEXIST')) throw error
        })
      }
      check(path)
      if ((await drive.stat(path)).type !== 'directory') throw fail('EEXIST', `${path.toString()}: already exists`)
    },
  }
  const scoped = new Proxy<DriveApi>(drive, {
    get(target, name) {
      const value: unknown = Reflect.get(Object.hasOwn(own, name) ? own : target, name, target)
      if (typeof value !== 'function') return value
      const call = Object.hasOwn(own, name) ? undefined : PATH_CALLS.get(name)
      if (!call) return value.bind(target) as unknown
      return async (...args: unknown[]): Promise<unknown> => {
        forEachGiven(call, args, (given, { path: rule }) => {
          if (rule) check(given as Path, rule.symlink !== 'followed')
        })
        return value.apply(target, args) as unknown
      }
    },
  })
  scopedDrives.add(scoped)
  return scoped
}

export function isScoped(drive: DriveApi): boolean {
  return scopedDrives.has(drive)
}

/** Throws EACCES unless the path is inside the folder and passes through no symlink. */
function checkNow({ tree }: PathApi, folder: Path, path: Path, isItself: boolean): void {
  const names = split(path)
  const top = split(folder)
  const isWithin = top.every((name, i) => names[i]?.equals(name)) && !names.some((name) => name.equals(PARENT))
  if (!isWithin) throw fail('EACCES', 'the token does not grant access to this path')
  let at: Inode | undefined = tree.get(ROOT_INO)
  for (const [i, name] of names.entries()) {
    if (!at?.isDir) return
    at = tree.get(tree.lookup(at, name))
    const isFollowed = !isItself || i < names.length - 1
    if (at?.isLink && isFollowed) throw fail('EACCES', 'a token that is limited to one folder cannot follow symlinks')
  }
}

function isShown(folder: Path, { name, type }: Dirent): boolean {
  return (type === 'file' || type === 'directory') && !isHiddenEntry(join(absolute(folder), name))
}

/** Checks only the names below the shared folder, which its owner has chosen. */
function refuseHidden(folder: Path, path: Path): void {
  const [names, top] = [split(path), split(folder).length]
  if (names.some((name, i) => i >= top && isHiddenName(name, i === 1 ? names[0] : undefined)))
    throw pathError('ENOENT', path)
}

/** A link to the root shares the present files, not those that were deleted and are still in a snapshot. */
function refuseSnapshots({ posix }: PathApi, path: Path): void {
  if (posix.systemFolder.ino !== 0 && split(path)[0]?.equals(DOT_DFS)) throw pathError('ENOENT', path)
}

const PARENT = Buffer.from('..')
