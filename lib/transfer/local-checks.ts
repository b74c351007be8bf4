/** Refuses the local folders with which an update or a move would do harm. Paths are in Latin-1. */
import { readdirSync, realpathSync } from 'node:fs'
import { posix } from 'node:path'
import type { Path } from '../api.js'
import { fail } from '../errors.js'
import { aliasesOf, isWithin, mountOf, readMountTable } from '../util/mount-table.js'
import { orElse } from '../util/processes.js'
import { bytesOf, shown } from '../util/latin1-paths.js'
import { driveDataIn } from './needed-files.js'

/**
 * The names by which other sync tools mark their folders. `isMarker` tells a marker from something else of that name: a
 * folder `.dropbox` is in the home folder, and many programs could have a `.sync`.
 */
const MARKERS: [tool: string, name: RegExp, isMarker?: (entries: string[] | undefined) => boolean][] = [
  ['Syncthing', /^\.stfolder$/],
  ['Dropbox', /^\.dropbox\.cache$/],
  ['Dropbox', /^\.dropbox$/, (entries) => entries === undefined],
  ['Nextcloud, ownCloud or OpenCloud', /^\.(_?sync_.+|csync_journal)\.db$/],
  ['Resilio Sync', /^\.sync$/, (entries) => entries?.includes('IgnoreList') ?? false],
  ['Synology Drive', /^\.SynologyWorkingDirectory$/],
  ['MEGA', /^\.(debris|megaignore)$/],
  ['Filen', /^\.filen\.trash\.local$/],
]
/** These can show the files of the drive itself, for example through WebDAV or from another device. */
const INDIRECT = /^(fuse(\..*)?|nfs4?|cifs|smb3|9p|virtiofs|vboxsf)$/

/** The absolute path without symlinks. Its end need not exist. */
export function realPath(path: Path): Buffer {
  const text = Buffer.from(path).toString('latin1')
  const real = orElse(undefined, () => realpathSync.native(path, 'buffer'))
  if (real || posix.dirname(text) === text) return real ?? Buffer.from(path)
  return bytesOf(posix.join(realPath(bytesOf(posix.dirname(text))).toString('latin1'), posix.basename(text)))
}

/** Says which other tool syncs a folder with these names, if one does. */
export function syncToolOf(folder: Path, names: readonly Buffer[]): string | undefined {
  for (const name of names.map(String).filter((one) => one.startsWith('.'))) {
    const entries = (): string[] | undefined =>
      orElse(undefined, () => readdirSync(Buffer.concat([Buffer.from(folder), Buffer.from(`/${name}`)])))
    const tool = MARKERS.find(([, marker, isMarker]) => marker.test(name) && (isMarker?.(entries()) ?? true))?.[0]
    if (tool)
      return `${tool} would delete the moved files on your other machines; remove the folder from ${tool} first, then delete its ${name}`
  }
  return undefined
}

/** Throws USAGE if the path is in a drive. A source must not contain one either, nor overlap with the store. */
export async function checkLocalPath(
  path: Buffer,
  { store, isSource }: { store: string; isSource: boolean },
): Promise<void> {
  const [at, own] = [path, realPath(store)].map((one) => one.toString('latin1'))
  const table = (await readMountTable()) ?? []
  if (mountOf(table, at)?.type === 'fuse.dfs')
    throw fail('USAGE', `${shown(at)} is in a mounted drive; choose a folder outside of it`)
  const inner = isSource && table.find((mount) => mount.type === 'fuse.dfs' && isWithin(mount.path, at))
  if (inner) throw fail('USAGE', `${shown(at)} contains the drive on ${shown(inner.path)}; name the folders beside it`)
  if (isWithin(at, own) || (isSource && isWithin(own, at)))
    throw fail('USAGE', `${shown(at)} overlaps with the store ${store}; name the folders beside it`)
}

/** Throws USAGE if removing files below the path could remove them somewhere else too. */
export async function checkRemovable(path: Buffer, isForced: boolean): Promise<void> {
  const at = path.toString('latin1')
  const table = (await readMountTable()) ?? []
  const inner = table.find((mount) => mount.path !== at && isWithin(mount.path, at))
  if (inner) throw fail('USAGE', `another file system is mounted on ${shown(inner.path)}; unmount it before the move`)
  const type = mountOf(table, at)?.type ?? ''
  if (INDIRECT.test(type) && !isForced)
    throw fail(
      'USAGE',
      `${shown(at)} is on a file system of the type ${type}; if it shows this very drive, a move would delete the only copy, so add --force only if it does not`,
    )
  for (const folder of new Set(aliasesOf(table, at).flatMap(foldersAround))) {
    const names = orElse([], () => readdirSync(bytesOf(folder), 'buffer'))
    const data = driveDataIn(names)
    if (data) throw fail('USAGE', `${shown(folder)}: ${data}; to copy files from there, use --update instead of --move`)
    const why = syncToolOf(bytesOf(folder), names)
    if (why) throw fail('USAGE', `${shown(folder)}: ${why}`)
  }
}

/** The path and the folders above it, except the root. */
function foldersAround(path: string): string[] {
  return path === '/' ? [] : [path, ...foldersAround(posix.dirname(path))]
}
