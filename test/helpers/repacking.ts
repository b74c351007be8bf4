/** Files that are worth repacking, and the steps that take minutes on a real drive. */
import { randomBytes } from 'node:crypto'
import type { Drive } from '../../lib/drive.js'
import { until, type UntilOptions } from './until.js'

export const PAGE = 4096
export const DATABASE_BYTES = 2 << 20

/** Overwrites every page of `content` and of the file, except each `keptEvery`th one. */
export async function overwritePages(drive: Drive, path: string, content: Buffer, keptEvery = 4): Promise<Buffer> {
  const [file, changed] = [await drive.open(path, 'r+'), Buffer.from(content)]
  for (let at = 0; at < content.length; at += PAGE) {
    if ((at / PAGE) % keptEvery === 0) continue
    randomBytes(PAGE).copy(changed, at)
    await file.write(at, changed.subarray(at, at + PAGE))
  }
  await file.sync()
  await file.close()
  return changed
}

/** Writes a file whose first chunks are three quarters dead. */
export async function wornFile(drive: Drive, path = '/db', bytes = DATABASE_BYTES): Promise<Buffer> {
  const content = randomBytes(bytes)
  await drive.fs.writeFile(path, content)
  await drive.sync()
  return overwritePages(drive, path, content)
}

export function repack(drive: Drive): Promise<unknown> {
  return drive.gc(undefined, { keepHistory: true })
}

/** Acknowledges, finalizes and releases whatever is possible now. */
export async function hurry(drives: readonly Drive[]): Promise<void> {
  for (const drive of drives) {
    drive.replica.acknowledge()
    await drive.replica.finalize()
    await drive.pendingRepacks.advance()
  }
}

/** Waits until the drives have released all old chunks. They must have received the repacks. */
export async function released(drives: readonly Drive[], options?: UntilOptions): Promise<void> {
  await until(
    'the old chunks are released',
    async () => {
      await hurry(drives)
      return drives.every(({ tree }) => tree.rows.repacks.size === 0)
    },
    options,
  )
}

export async function extentCount(drive: Drive, path = '/db'): Promise<number> {
  return drive.tree.rows.allExtents((await drive.stat(path)).ino).length
}

/** The bytes of the chunks that the drive needs, without the automatic history. */
export function neededBytes({ tree, db }: Drive): number {
  tree.rows.flush()
  return db.sql.prepare('SELECT total(len) FROM chunk WHERE refs > past').pluck().get() as number
}
