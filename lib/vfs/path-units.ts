/** Asks `unitOf` about files that are given by their paths, in a drive or outside. */
import type { FileHandle, Path, Stats } from '../api.js'
import { isDfsError } from '../errors.js'
import { HEADER_BYTES, type Header } from '../tree/companions.js'
import { readUnit, type Unit } from '../tree/units.js'

interface Readable {
  lstat(path: Path): Promise<Stats>
  open(path: Path): Promise<Pick<FileHandle, 'read' | 'close'>>
}

/** The file or database at `path`. Its `main` is a path in Latin-1. */
export function unitAt(files: Readable, path: Path): Promise<Unit> {
  return readUnit(Buffer.from(path).toString('latin1'), (one) => startOf(files, Buffer.from(one, 'latin1')))
}

/** Undefined unless there is a regular file. */
export async function startOf(files: Readable, path: Path): Promise<{ size: number; header: Header } | undefined> {
  let size: number | undefined
  try {
    const stats = await files.lstat(path)
    if (stats.type !== 'file') return undefined
    size = stats.size
    const file = await files.open(path)
    try {
      return { size, header: Buffer.from(await file.read(0, HEADER_BYTES)) }
    } finally {
      await file.close()
    }
  } catch (error) {
    if (!isDfsError(error)) throw error
    return size === undefined ? undefined : { size, header: undefined }
  }
}
