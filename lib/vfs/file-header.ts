import type { FileHandle, Path, Stats } from '../api.js'
import { isDfsError } from '../errors.js'
import { HEADER_BYTES, type Header } from '../tree/companions.js'

interface Readable {
  lstat(path: Path): Promise<Stats>
  open(path: Path): Promise<Pick<FileHandle, 'read' | 'close'>>
}

/** Reads the start of a regular file, for `companionKind`. */
export async function headerOf(files: Readable, path: Path): Promise<Header> {
  try {
    if ((await files.lstat(path)).type !== 'file') return undefined
    const file = await files.open(path)
    try {
      return Buffer.from(await file.read(0, HEADER_BYTES))
    } finally {
      await file.close()
    }
  } catch (error) {
    if (isDfsError(error)) return undefined
    throw error
  }
}
