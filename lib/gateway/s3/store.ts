/** Stores an object atomically: it gets its name only after all of its content has arrived and has been verified. */
import type { DriveApi, Stats, UnnamedFile } from '../../api.js'
import { isDfsError } from '../../errors.js'
import type { PathApi } from '../../vfs/path-api.js'
import { bodyParts } from '../body.js'
import { compose, type Composed } from '../incoming.js'
import { holdPaths, quorumLocksOf } from '../path-locks.js'
import { bodyOf } from './body.js'
import type { Call } from './call.js'
import type { StoredChecksum } from './checksums.js'
import { checkConditions, isConditional, preconditionFailed } from './conditions.js'
import { S3Error } from './errors.js'
import type { Checksum } from './hashers.js'
import { describe, encodeNote, NOTE, stampOf, type Note } from './notes.js'
import { entryAt, objectAt, treeOf } from './walk.js'

/** Gives a complete file its name. `note` is the note stored with the file. */
type Finish<T> = (file: Composed, note: Note) => Promise<T>

/**
 * Receives the request's body into a file for `path`. `note` is stored with it, together with its ETag and its
 * checksum. The checksum uses `algorithm` if that is given; otherwise it is the one that the client sent.
 */
export async function storeBody(
  { request, headers, signed, gateway }: Call,
  path: Buffer,
  note: Note,
  finish: Finish<unknown>,
  algorithm?: Checksum,
): Promise<{ etag: string; checksum: StoredChecksum | undefined }> {
  const body = bodyOf(bodyParts(request.raw), headers, signed, algorithm)
  const digest = gateway.digests.begin(body.algorithms, body.size ?? 0)
  try {
    return await compose(
      treeOf(gateway),
      path,
      body.stream,
      (block) => digest.update(block),
      async (file, size) => {
        const sums = await digest.end()
        const checksum = body.check(size, sums)
        const etag = sums.md5!.toString('hex')
        await finish(file, await annotate(file, { ...note, etag, ...(checksum && { checksum }) }))
        return { etag, checksum }
      },
    )
  } finally {
    digest.giveUp()
  }
}

/** Builds a file for `path`, whose content `fill` supplies. */
export async function storeClone<T>(
  drive: PathApi & DriveApi,
  path: Buffer,
  note: Note,
  fill: (file: UnnamedFile) => Promise<void>,
  finish: Finish<T>,
  mode?: number,
): Promise<T> {
  const file = await drive.createUnnamed(path, mode)
  try {
    await fill(file)
    return await finish(file, await annotate(file, note))
  } finally {
    await file.close()
  }
}

async function annotate(file: Composed, note: Note): Promise<Note> {
  const { size, mtimeMs } = await file.stat()
  const whole = { ...note, size, mtimeMs }
  await file.setXattr(NOTE, encodeNote(whole))
  return whole
}

/** Gives a complete file its key, if the conditions of the request hold at that moment. */
export function placeObject(
  { gateway, headers }: Pick<Call, 'gateway' | 'headers'>,
  path: Buffer,
  file: Composed,
  note: Note,
): Promise<Stats> {
  const drive = treeOf(gateway)
  const hasConditions = isConditional(headers)
  const check = (): void => {
    const there = entryAt(drive, path)
    if (there === 'unreachable')
      throw new S3Error('SlowDown', 'a parent folder of this key was moved during the upload; try again')
    if (there?.isDir)
      throw new S3Error('InvalidRequest', 'cannot store the object, because a folder with this name already exists')
    if (there && !there.isFile) {
      throw new S3Error(
        'InvalidRequest',
        'this key is a symlink or a special file, which cannot be replaced through S3',
      )
    }
    if (hasConditions) checkConditions(headers, there && describe(drive, there))
  }
  return holdPaths(drive, [path], hasConditions, async () => {
    try {
      // With a quorum, 'create' also fails if an unconditional writer on another device came first.
      const stats = await file.place(headers['if-none-match'] === '*' ? 'create' : 'replace', check)
      await stamp(drive, stats.ino, note)
      return stats
    } catch (error) {
      throw isDfsError(error, 'EEXIST') && hasConditions ? preconditionFailed('If-None-Match') : error
    }
  })
}

/**
 * Adds the stamp to the note. This is a separate step because content gets its version only when the file is named. The
 * object is complete without a stamp, so ENOSPC is ignored.
 */
async function stamp(drive: PathApi & DriveApi, ino: number, note: Note): Promise<void> {
  const inode = drive.tree.get(ino)
  if (!inode || inode.pending) return
  try {
    await drive.posix.setXattr(ino, NOTE, encodeNote({ ...note, stamp: stampOf(drive, inode) }), 0, false)
  } catch (error) {
    if (!isDfsError(error, 'ENOSPC')) throw error
  }
}

/** Saves the client from sending a body in vain. Skipped with a quorum, because this device may lag behind. */
export function checkConditionsEarly({ gateway, headers }: Pick<Call, 'gateway' | 'headers'>, path: Buffer): void {
  const drive = treeOf(gateway)
  if (isConditional(headers) && !quorumLocksOf(drive)) checkConditions(headers, objectAt(drive, path, false))
}
