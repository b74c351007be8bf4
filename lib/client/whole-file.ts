/** Reads or writes a whole file in one call, like node:fs/promises. */
import type { DriveApi, Path } from '../api.js'

const PIECE_BYTES = 1 << 20

export async function readFile(drive: DriveApi, path: Path): Promise<Buffer> {
  const file = await drive.open(path)
  try {
    const pieces: Buffer[] = []
    for (let at = 0; ;) {
      const piece = await file.read(at, PIECE_BYTES)
      pieces.push(piece)
      at += piece.length
      if (piece.length < PIECE_BYTES) return Buffer.concat(pieces)
    }
  } finally {
    await file.close()
  }
}

/**
 * Creates the file, or replaces its content. Other devices see it once it is complete. It survives a power cut after
 * `drive.sync()`.
 */
export async function writeFile(drive: DriveApi, path: Path, data: Uint8Array | string): Promise<void> {
  const bytes = Buffer.from(data)
  const file = await drive.open(path, 'w')
  try {
    for (let at = 0; at < bytes.length; at += PIECE_BYTES) await file.write(at, bytes.subarray(at, at + PIECE_BYTES))
  } finally {
    await file.close()
  }
}
