/**
 * The parent folders of objects. S3 has no folders, so they are created with the first object in them and removed with
 * the last.
 */
import type { DriveApi } from '../../api.js'
import { fail, isDfsError } from '../../errors.js'
import type { PathApi } from '../../vfs/path-api.js'
import { despiteRemovals } from '../new-file.js'
import { S3Error } from './errors.js'
import { pathOf } from './names.js'
import { encodeNote, NOTE } from './notes.js'
import { entryAt, folderAt, objectAt } from './walk.js'

/** Counts the writes in progress for each object. Its parent folders are kept even while they are empty. */
const underWay = new Map<string, number>()

/**
 * Creates the missing folders between the bucket and `key`, and keeps them until `work` is done. `tree` is used to look
 * things up, and `drive`, which is confined to the bucket, to change them. A removal that another device makes, or that
 * is still with the quorum, can take them away nevertheless, so `work` gets a function that creates them again.
 */
export async function onTheWay<T>(
  tree: PathApi,
  drive: DriveApi,
  bucket: string,
  key: string,
  work: (makeFolder: () => Promise<void>) => Promise<T>,
): Promise<T> {
  const full = `${bucket}/${key}`
  underWay.set(full, (underWay.get(full) ?? 0) + 1)
  try {
    const makeFolder = (): Promise<void> =>
      despiteRemovals(
        async () => {},
        () => makeWay(tree, drive, bucket, key),
      )
    await makeFolder()
    return await work(makeFolder)
  } catch (error) {
    await prune(tree, drive, bucket, key, { but: full }).catch(() => {})
    throw error
  } finally {
    const left = underWay.get(full)! - 1
    if (left > 0) underWay.set(full, left)
    else underWay.delete(full)
  }
}

/** Whether an object is being uploaded into a folder. `key` ends with a slash. */
export function isAwaited(bucket: string, key: string): boolean {
  const full = `${bucket}/${key}`
  for (const one of underWay.keys()) if (one.startsWith(full)) return true
  return false
}

async function makeWay(tree: PathApi, drive: DriveApi, bucket: string, key: string): Promise<void> {
  if (entryAt(tree, pathOf(bucket, key)) !== 'unreachable') return
  if (!folderAt(tree, [bucket])) throw new S3Error('NoSuchBucket', 'the bucket does not exist')
  for (const parent of parentsOf(key)) {
    const path = pathOf(bucket, parent)
    try {
      await drive.mkdir(path)
      await drive.setXattr(path, NOTE, encodeNote({ folder: 'way' }))
    } catch (error) {
      if (!isDfsError(error, 'EEXIST')) throw error
      if (objectAt(tree, path, true)) continue
      if (typeof entryAt(tree, path) !== 'object') throw fail('ENOENT', `${path.toString()} has just been removed`)
      throw new S3Error(
        'InvalidRequest',
        'cannot create a parent folder of this key, because an object or symlink with that name already exists',
      )
    }
  }
}

/**
 * Removes the empty parent folders of `key` that S3 created implicitly. `but` is the caller's own write in progress,
 * which does not keep them. A folder for which `isNeeded` returns true stays.
 */
export async function prune(
  tree: PathApi,
  drive: DriveApi,
  bucket: string,
  key: string,
  { but, isNeeded }: { but?: string; isNeeded?: (path: Buffer) => boolean },
): Promise<void> {
  for (const parent of parentsOf(key).reverse()) {
    const full = `${bucket}/${parent}`
    for (const [one, count] of underWay) if (one.startsWith(full) && (one !== but || count > 1)) return
    const path = pathOf(bucket, parent)
    if (objectAt(tree, path, true)?.note.folder !== 'way' || isNeeded?.(path)) return
    try {
      await drive.rm(path, { isEmptyDirectory: true })
    } catch (error) {
      if (isDfsError(error, 'ENOTEMPTY') || isDfsError(error, 'ENOENT')) return
      throw error
    }
  }
}

/** For `a/b/c`, returns `a/` and `a/b/`. */
function parentsOf(key: string): string[] {
  const parents: string[] = []
  for (let at = key.indexOf('/'); at >= 0 && at < key.length - 1; at = key.indexOf('/', at + 1))
    parents.push(key.slice(0, at + 1))
  return parents
}
