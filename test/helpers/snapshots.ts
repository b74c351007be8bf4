/** Helpers for the tests of snapshots and past folders. */
import { createHash } from 'node:crypto'
import type { Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from './scratch.js'

export async function newDrive(t: Assert): Promise<Drive> {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { order: -1 })
  return drive
}

/** Writes files, and creates their folders. */
export async function writeFiles(drive: Drive, files: Record<string, string | Buffer>): Promise<void> {
  for (const [path, data] of Object.entries(files)) {
    await drive.mkdir(path.slice(0, path.lastIndexOf('/')), { recursive: true })
    await drive.fs.writeFile(path, data)
  }
}

/** One line for each entry below `top`, with everything that a snapshot must preserve. */
export async function describeTree(drive: Drive, top = '', below = ''): Promise<string[]> {
  const lines: string[] = []
  for await (const { name, type, stats } of drive.opendir(`${top}${below}/`)) {
    const inner = `${below}/${name.toString()}`
    const path = top + inner
    const { mode, uid, gid, nlink, mtimeMs } = stats
    const fields: unknown[] = [inner, mode, uid, gid, nlink, mtimeMs]
    if (type === 'symlink') fields.push(await drive.readlink(path))
    else for (const xattr of await drive.listXattrs(path)) fields.push(xattr, await drive.getXattr(path, xattr))
    if (type === 'file')
      fields.push(
        createHash('sha256')
          .update(await drive.fs.readFile(path))
          .digest('hex'),
      )
    lines.push(fields.join(' '))
    if (type === 'directory') lines.push(...(await describeTree(drive, top, inner)))
  }
  return lines.sort()
}

/** The number of inodes that have a name, including hidden ones. */
export function linkedInodes(drive: Drive): number {
  drive.tree.rows.flush()
  return drive.db.sql.prepare('SELECT count(*) FROM inode WHERE nlink > 0').pluck().get() as number
}
