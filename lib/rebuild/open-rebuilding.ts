/** Opens a store, and rebuilds its index first if that is known to be damaged, or turns out to be. */
import { join } from 'node:path'
import { codeOf, isDfsError } from '../errors.js'
import { addNotes, hasNote, isKnownDamaged } from '../store/index/damage-notes.js'
import { hasLostRows } from '../store/index/lost-rows.js'
import { openDirectory, type OpenDirectoryOptions, type StoreDirectory } from '../store/segments/directory.js'
import { rmSync } from '../util/store-fs.js'
import { DAMAGED_INDEX, rebuildIndex, type RebuiltStore } from './rebuild-index.js'
import { Database } from '../store/index/database.js'

/** `build` makes a device of the store, and closes the store if it fails. Throws like openDirectory. */
export async function openRebuilding<T>(
  dir: string,
  options: OpenDirectoryOptions,
  build: (opened: StoreDirectory) => Promise<T>,
): Promise<T> {
  const index = join(dir, 'index.db')
  let { unlocked } = options
  const open = async (hasFailed: boolean): Promise<T> => {
    const beforeIndex = (store: RebuiltStore): void => {
      unlocked = { keys: store.keys, device: store.device }
      try {
        if (hasFailed || isKnownDamaged(index)) rebuildIndex(store)
      } catch (error) {
        // The files that need no damaged page can still be read.
        if (hasFailed || !isDfsError(error, 'ENOSPC')) throw error
      }
    }
    const opened = await openDirectory(dir, { ...options, unlocked, beforeIndex })
    if (!hasLostRows(opened.db) && !hasNote(index, 'rebuilt')) rmSync(join(dir, DAMAGED_INDEX), { force: true })
    return build(opened)
  }
  try {
    return await open(false)
  } catch (error) {
    if (!unlocked || !isDamagedPage(error)) throw error
    return open(true)
  }
}

/** Call it between closing a store that may have stopped, and opening it again. Throws like Database.settle. */
export function settleAfterStop(dir: string, cause: unknown): void {
  const index = join(dir, 'index.db')
  // In an index without checksums, only SQLite finds damage.
  if (isDamagedPage(cause)) addNotes(index, 'damaged')
  try {
    Database.settle(index)
  } catch (error) {
    if (!isDamagedPage(error)) throw error
  }
}

function isDamagedPage(error: unknown): boolean {
  if (!(error instanceof Error)) return false
  return /^SQLITE_(CORRUPT|NOTADB|IOERR_DATA|IOERR_CORRUPTFS)/.test(codeOf(error)) || isDamagedPage(error.cause)
}
