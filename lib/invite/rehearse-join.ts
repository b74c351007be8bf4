/** Finds out whether a store can be created, before an invitation is used up for it. */
import { existsSync, mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { InvitedRole } from '../api/invitations.js'
import { fail } from '../errors.js'
import { prepareJoin, type JoinOptions } from '../join/join.js'
import { DriveKeys } from '../keys/derive.js'
import { StoreLock } from '../store/lock.js'
import { clearUnfinished } from '../store/segments/directory.js'
import { mkdirSync as mkdirInStore, rmSync } from '../util/store-fs.js'

const FOLDER = 'join-check'

/**
 * Joins a throwaway drive in a subfolder of the store, with the same role and options, and deletes it again. Throws as
 * `prepareJoin` would. `isReplacing`: the caller is going to move the existing store out of the way.
 */
export async function rehearseJoin(
  storeDir: string,
  role: InvitedRole,
  options: JoinOptions,
  isReplacing: boolean,
): Promise<void> {
  const dir = resolve(storeDir)
  mkdirSync(dir, { recursive: true, mode: 0o700 })
  const trial = join(dir, FOLDER)
  const lock = isReplacing ? undefined : StoreLock.acquire(dir)
  try {
    if (!isReplacing) checkUnused(dir)
    rmSync(trial, { recursive: true, force: true })
    mkdirInStore(trial, { mode: 0o700 })
    await prepareJoin(trial, DriveKeys.create().capability(role), options)
  } finally {
    rmSync(trial, { recursive: true, force: true })
    lock?.release()
  }
}

function checkUnused(dir: string): void {
  if (existsSync(join(dir, 'keys')))
    throw fail('STORE_EXISTS', `${dir} already contains a drive; choose a different folder with --store`)
  clearUnfinished(dir)
}
