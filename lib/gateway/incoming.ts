/**
 * Receives the content of a file. The file is built next to its destination, verified, and gets its name once it is
 * complete. An interrupted upload leaves nothing behind.
 */
import { createHash } from 'node:crypto'
import type { DriveApi, Path, Placing, Stats, UnnamedFile } from '../api.js'
import { fail, ifThere } from '../errors.js'
import { contentOf } from '../transfer/content.js'
import { bodyBlocks, bodyParts, SMALL_BYTES } from './body.js'

export interface Received {
  size: number
  /** SHA-256 of the content, hex. */
  hash: string
}

/** Calls `choose` once all content has arrived. Throws EINVAL if it does not match `expected` (SHA-256, hex). */
export async function receive(
  drive: DriveApi,
  beside: Path,
  stream: AsyncIterable<Buffer>,
  expected: string | undefined,
  choose: (temporary: Path, received: Received) => Promise<void>,
): Promise<Received> {
  const temporary = await drive.temporary(beside)
  try {
    const hash = createHash('sha256')
    let size = 0
    // Other users and devices see the temporary file, so the new contents of a private file are private from the start.
    const there = await drive.lstat(beside).catch(() => undefined)
    const isPrivate = there?.type === 'file' && (there.mode & 0o044) !== 0o044
    const file = await drive.open(temporary, 'wx', isPrivate ? 0o600 : 0o644)
    try {
      for await (const block of bodyBlocks(bodyParts(stream))) {
        hash.update(block)
        await file.write(size, block)
        size += block.length
      }
    } finally {
      await file.close()
    }
    const received = { size, hash: hash.digest('hex') }
    checkDigest(received.hash, expected)
    await drive.keepHash?.(temporary, received.hash)
    await choose(temporary, received)
    return received
  } catch (error) {
    await drive.rm(temporary, { recursive: true, force: true }).catch(() => {})
    throw error
  }
}

/** A complete file that is about to get its name. */
export type Composed = Pick<UnnamedFile, 'setXattr' | 'place'> & { stat(): Promise<Pick<Stats, 'size' | 'mtimeMs'>> }

/**
 * Builds a file from `parts`: a stream as in body.ts, or the whole content. `onBlock` gets each block after it is
 * written, and may take its memory (body.ts). `finish` gives the file its name. If anything throws, nothing remains.
 */
export async function compose<T>(
  drive: DriveApi,
  path: Path,
  parts: AsyncIterable<Buffer> | Buffer,
  onBlock: (block: Buffer) => void | Promise<void>,
  finish: (file: Composed, size: number) => Promise<T>,
): Promise<T> {
  if (Buffer.isBuffer(parts)) {
    await onBlock(parts)
    return finish(smallFile(drive, path, parts), parts.length)
  }
  let file: UnnamedFile | undefined
  let small: Buffer = Buffer.alloc(0)
  let size = 0
  try {
    for await (const block of bodyBlocks(parts)) {
      // A small first block is the whole body.
      if (size === 0 && block.length <= SMALL_BYTES) small = block
      else {
        file ??= await drive.createUnnamed!(path)
        await file.write(size, block)
      }
      size += block.length
      await onBlock(block)
    }
    return await finish(file ?? smallFile(drive, path, small), size)
  } finally {
    await file?.close()
  }
}

/** A small file is not created until it gets its name. */
function smallFile(drive: DriveApi, path: Path, data: Buffer): Composed {
  const xattrs: [Buffer, Buffer][] = []
  const mtimeMs = Date.now()
  return {
    stat: async () => ({ size: data.length, mtimeMs }),
    setXattr: async (name, value) => void xattrs.push([name, value]),
    place: (how, check) => drive.placeWhole!(path, { data, mtimeMs, xattrs }, how, check),
  }
}

export async function place(drive: DriveApi, temporary: Path, path: Path, placing: Placing): Promise<void> {
  if (placing === 'create') {
    // Unlike a rename, a link replaces nothing.
    await drive.link(temporary, path)
    await drive.rm(temporary)
    return
  }
  const there = await ifThere(drive.lstat(path))
  if (there?.type === 'directory') throw fail('EISDIR', `${path.toString()} is a folder`)
  if (there?.type === 'file') {
    const own = await drive.lstat(temporary)
    if (own.mode !== there.mode) await drive.chmod(temporary, there.mode & 0o7777)
    if (own.uid !== there.uid || own.gid !== there.gid) await drive.chown(temporary, there.uid, there.gid)
    if (there.hasXattrs) await keepXattrs(drive, path, temporary)
  }
  await drive.rename(temporary, path)
}

/** Copies the attributes that the new file lacks, because it is the same file with new content. */
async function keepXattrs(drive: DriveApi, from: Path, to: Path): Promise<void> {
  const own = new Set((await drive.listXattrs(to)).map((name) => name.toString('latin1')))
  for (const name of await drive.listXattrs(from))
    if (!own.has(name.toString('latin1'))) await drive.setXattr(to, name, await drive.getXattr(from, name))
}

/** The SHA-256 in a request's digest headers (RFC 9530), as hex. Undefined if there is none. */
export function digestIn(headers: Record<string, string | string[] | undefined>): string | undefined {
  for (const name of ['repr-digest', 'content-digest']) {
    const found = /(?:^|,)\s*sha-256=:([A-Za-z0-9+/]{43}=):/.exec(String(headers[name] ?? ''))
    if (found) return Buffer.from(found[1], 'base64').toString('hex')
    if (headers[name] !== undefined) throw fail('EINVAL', `${name} must have the form sha-256=:BASE64: (RFC 9530)`)
  }
  return undefined
}

/** The inverse of `digestIn`: formats the value of Repr-Digest. */
export function digestField(hash: string): string {
  return `sha-256=:${Buffer.from(hash, 'hex').toString('base64')}:`
}

/** Whether a request asks for the SHA-256 of the whole content (RFC 9530, 4). */
export function wantsDigest(headers: Record<string, string | string[] | undefined>): boolean {
  return /(?:^|,)\s*sha-256=(?:[1-9]|10)\s*(?:,|$)/.test(String(headers['want-repr-digest'] ?? ''))
}

export async function hashOf(drive: DriveApi, path: Path): Promise<string> {
  const hash = createHash('sha256')
  for await (const block of contentOf(drive, path)) hash.update(block)
  return hash.digest('hex')
}

/** Throws EINVAL if the client has sent a hash and the content does not match it. */
export function checkDigest(hash: string, expected: string | undefined): void {
  if (expected !== undefined && expected !== hash)
    throw fail(
      'EINVAL',
      `the content does not match its digest: its SHA-256 is ${hash}, not ${expected}; send it again`,
    )
}
