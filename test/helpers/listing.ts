/** Describes a drive as text. The fixtures of release 1.0 contain such listings, so the format must not change. */
import { createHash } from 'node:crypto'
import { join } from 'node:path'
import type { Drive } from '../../lib/client/index.js'

const MAX_TEXT_BYTES = 200

/** One line for each path, with its attributes and contents, and then one for each conflict. */
export async function listingOf(drive: Drive): Promise<string[]> {
  const conflicts = (await drive.conflicts()).map(
    ({ aside, plain }) =>
      `conflict ${String(aside.path)} by ${aside.deviceName} with ${String(plain?.path ?? 'nothing')}`,
  )
  return [...(await linesBelow(drive, '/')), ...conflicts.sort()]
}

async function linesBelow(drive: Drive, dir: string): Promise<string[]> {
  const lines: string[] = []
  for (const name of (await drive.fs.readdir(dir)).sort()) {
    const path = join(dir, name)
    const { type, mode, nlink } = await drive.lstat(path)
    const fields = [path, type, (mode & 0o7777).toString(8)]
    if (type === 'file') fields.push(`links=${nlink}`, shown(await drive.fs.readFile(path)))
    if (type === 'symlink') fields.push(shown(await drive.readlink(path)))
    for (const key of (await drive.listXattrs(path)).sort(Buffer.compare))
      fields.push(`${String(key)}=${shown(await drive.getXattr(path, key))}`)
    lines.push(fields.join(' '))
    if (type === 'directory') lines.push(...(await linesBelow(drive, path)))
  }
  return lines
}

function shown(bytes: Buffer): string {
  if (bytes.length <= MAX_TEXT_BYTES) return JSON.stringify(bytes.toString('latin1'))
  return `size=${bytes.length} sha256=${createHash('sha256').update(bytes).digest('hex')}`
}
