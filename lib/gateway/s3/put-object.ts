/** PutObject: a file, or a folder where the key ends with a slash. */
import type { FastifyReply } from 'fastify'
import { isDfsError } from '../../errors.js'
import { Confirmation } from '../confirmation.js'
import { despiteRemovals } from '../new-file.js'
import { holdPaths } from '../path-locks.js'
import { checkFolder, driveFor, type Call } from './call.js'
import { checksumHeaders } from './checksums.js'
import { checkConditions, isConditional } from './conditions.js'
import { S3Error } from './errors.js'
import { pathOf } from './names.js'
import { encodeNote, FOLDER_ETAG, headersToKeep, NOTE } from './notes.js'
import { smallBody } from './small-body.js'
import { checkConditionsEarly, receiveBody, storeObject, type Fill } from './store.js'
import { objectAt, treeOf } from './walk.js'
import { onTheWay } from './ways.js'

export async function putObject(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { headers, reply } = call
  const path = pathOf(bucket, key)
  checkFolder(call.signed.token, path)
  const note = { headers: headersToKeep(headers) }
  if (key.endsWith('/')) {
    if ((await smallBody(call)).length > 0) throw folderWithContent()
    await putFolder(call, bucket, key, note.headers)
    return reply.header('etag', `"${FOLDER_ETAG}"`).send()
  }
  checkConditionsEarly(call, path)
  const confirmation = new Confirmation(call.gateway.host.drive)
  const fill: Fill = async (file) => ({ ...note, ...(await receiveBody(call, file)) })
  const placed = await storeObject(call, bucket, key, fill, { confirmation })
  await confirmation.wait([placed], reply.raw)
  const { etag, checksum } = placed.note
  if (checksum) reply.headers(checksumHeaders(checksum))
  return reply.header('etag', `"${etag}"`).send()
}

/** `kept`: the headers to store with the folder. */
export async function putFolder(call: Call, bucket: string, key: string, kept: Record<string, string>): Promise<void> {
  const { gateway, headers } = call
  const path = pathOf(bucket, key)
  const drive = driveFor(call, bucket, path)
  const tree = treeOf(gateway)
  const confirmation = new Confirmation(tree)
  const make = (): Promise<void> =>
    holdPaths(tree, [path], { isConditional: isConditional(headers), client: call.reply.raw }, async () => {
      const there = objectAt(tree, path, true)
      checkConditions(headers, there)
      try {
        if (!there) await drive.mkdir(path)
      } catch (error) {
        if (!isDfsError(error, 'EEXIST')) throw error
        if (!objectAt(tree, path, true))
          throw new S3Error(
            'InvalidRequest',
            'cannot create the folder, because an object with this name already exists',
          )
      }
      // A folder that was created on a mount does not become one that S3 may remove.
      const isOwn = !there || there.note.folder !== undefined
      await drive.setXattr(path, NOTE, encodeNote({ ...(isOwn && { folder: 'object' }), headers: kept }))
    })
  await onTheWay(tree, drive, bucket, key, (makeFolder) => despiteRemovals(makeFolder, make))
  await confirmation.waitForNames(call.reply.raw)
}

export function folderWithContent(): S3Error {
  return new S3Error('InvalidArgument', 'a key that ends with a slash is a folder, and cannot have content')
}
