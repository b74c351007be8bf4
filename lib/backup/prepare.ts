/** Tests a new target, so that a misconfiguration shows at once, and makes a backup its writer. */
import { dirname } from 'node:path'
import { codeOf, fail, isDfsError } from '../errors.js'
import { BackendError } from '../store/backends/backend.js'
import type { FolderCalls } from '../store/backends/confined-folder.js'
import { refuseDependentFolder } from '../store/backends/folder-place.js'
import { withFolder } from '../store/backends/folder-process.js'
import { placeOf, type Place } from './place.js'
import { unavailable, type Target } from './target.js'
import { becomeWriter, isWriter, readWriter, takenBy, type WriterRecord } from './writer.js'

const PROBE = 'probe'

/**
 * Throws unless `folder` can be a target, and returns its place. Only its last component may be missing:
 * otherwise its disk is probably not mounted.
 */
export async function checkFolder(
  folder: string,
  storeDir: string,
  signal?: AbortSignal,
  noun?: string,
): Promise<Place> {
  try {
    await withFolder(folder, signal, (fs) => inspectFolder(fs, folder, storeDir))
    return await placeOf(folder, storeDir, signal)
  } catch (error) {
    throw error instanceof BackendError ? unavailable(folder, error, noun) : error
  }
}

async function inspectFolder(fs: FolderCalls, folder: string, storeDir: string): Promise<void> {
  const parent = await fs.realpath(dirname(folder)).catch((error: unknown) => {
    if (error instanceof BackendError) throw error
    throw fail(
      'ENOENT',
      `cannot open ${dirname(folder)} (${codeOf(error) === 'ENOENT' ? 'it does not exist' : codeOf(error)}); mount its disk, or create the folder`,
      error,
    )
  })
  await refuseDependentFolder(fs, folder, storeDir)
  const there = await fs.stat(folder).catch(() => fs.stat(parent))
  if (!there.isDirectory) throw fail('ENOTDIR', `${folder} is not a folder`)
}

export interface PrepareOptions {
  own: WriterRecord
  isPruned: boolean
  /** Whether this backup may replace another writer. That is undefined if its record is damaged. */
  mayReplace: (other: WriterRecord | undefined) => boolean
}

/** Throws EEXIST if the target belongs to another backup. Call `target.begin` first. */
export async function prepareTarget(target: Target, { own, isPruned, mayReplace }: PrepareOptions): Promise<void> {
  const inventory = await target.list()
  if (inventory.writer && !isWriter(inventory, own)) {
    const other = await readWriter(target, inventory)
    if (!mayReplace(other)) throw fail('EEXIST', takenBy(target, other))
  }
  if (isPruned) {
    await target.put(PROBE, Buffer.from(PROBE))
    await target.remove(PROBE).catch((error: unknown) => {
      if (!isDfsError(error, 'EACCES')) throw error
      throw fail('EACCES', `${target.shown} does not allow deleting old backups; allow it, or use --keep-all`, error)
    })
  }
  await becomeWriter(target, inventory, own)
}
