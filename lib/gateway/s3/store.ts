/** Stores an object atomically: it gets its name only after all of its content has arrived and has been verified. */
import type { DriveApi } from '../../api.js'
import { isDfsError } from '../../errors.js'
import type { PathApi } from '../../vfs/path-api.js'
import { bodyParts } from '../body.js'
import type { Confirmation } from '../confirmation.js'
import { withNewFile, type NewFile, type NewFileOptions, type Placed } from '../new-file.js'
import { holdPaths, sharedLockOf } from '../path-locks.js'
import { bodyOf } from './body.js'
import { driveFor, type Call } from './call.js'
import { checkConditions, isConditional, preconditionFailed } from './conditions.js'
import { S3Error } from './errors.js'
import type { Checksum } from './hashers.js'
import { pathOf } from './names.js'
import { describe, encodeNote, NOTE, stampOf, type Note } from './notes.js'
import { entryAt, objectAt, treeOf } from './walk.js'
import { onTheWay } from './ways.js'

/** Supplies the content of a file, and returns the note to store with it. */
export type Fill = (file: NewFile) => Promise<Note>

/**
 * Stores an object, if the conditions of the request hold at the moment at which it gets its key. `copyOf`: the file
 * from which its permissions derive.
 */
export function storeObject(
  call: Call,
  bucket: string,
  key: string,
  fill: Fill,
  { copyOf, confirmation }: Pick<NewFileOptions, 'copyOf'> & { confirmation: Confirmation },
): Promise<Placed & { note: Note }> {
  const path = pathOf(bucket, key)
  const tree = treeOf(call.gateway)
  return onTheWay(tree, driveFor(call, bucket, path), bucket, key, (makeFolder) =>
    withNewFile(tree, path, { copyOf, makeFolder }, async (file) => {
      const note = await annotate(file, await fill(file))
      await confirmation.waitForContent(file, call.reply.raw)
      return { ...(await placeObject(call, file, note)), note }
    }),
  )
}

/** Stores a part of a multipart upload, durably on this device. */
export async function storePart({ gateway }: Call, path: Buffer, fill: Fill, copyOf?: Buffer): Promise<Note> {
  const drive = treeOf(gateway)
  const note = await withNewFile(drive, path, { copyOf }, async (file) => {
    const whole = await annotate(file, await fill(file))
    await file.place('replace')
    return whole
  })
  // Mounts need not show a part, so this does not wait for them.
  await drive.syncNames()
  return note
}

/**
 * Receives the request's body, and returns its ETag and its checksum. The checksum uses `algorithm` if that is given;
 * otherwise it is the one that the client sent.
 */
export async function receiveBody(
  { request, headers, signed, gateway }: Call,
  file: NewFile,
  algorithm?: Checksum,
): Promise<Note> {
  const body = bodyOf(bodyParts(request.raw), headers, signed, algorithm)
  const digest = gateway.digests.begin(body.algorithms, body.size ?? 0)
  try {
    await file.receive(body.stream, (block) => digest.update(block))
    const sums = await digest.end()
    const checksum = body.check(file.size, sums)
    return { etag: sums.md5!.toString('hex'), ...(checksum && { checksum }) }
  } finally {
    digest.giveUp()
  }
}

async function annotate(file: NewFile, note: Note): Promise<Note> {
  const whole = { ...note, size: file.size, mtimeMs: Date.now() }
  await file.setMtime(whole.mtimeMs)
  await file.setXattr(NOTE, encodeNote(whole))
  return whole
}

function placeObject({ gateway, headers, reply }: Call, file: NewFile, note: Note): Promise<Placed> {
  const { path } = file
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
  return holdPaths(drive, [path], { isConditional: hasConditions, client: reply.raw }, async () => {
    try {
      // With a quorum, 'create' also fails if an unconditional writer on another device came first.
      const placed = await file.place(headers['if-none-match'] === '*' ? 'create' : 'replace', check)
      await stamp(drive, placed.stats.ino, note)
      return placed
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

/** Saves the client from sending a body in vain. Skipped if this device may lag behind others. */
export function checkConditionsEarly({ gateway, headers }: Pick<Call, 'gateway' | 'headers'>, path: Buffer): void {
  const drive = treeOf(gateway)
  if (isConditional(headers) && !sharedLockOf(drive)) checkConditions(headers, objectAt(drive, path, false))
}
