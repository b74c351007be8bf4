/** DeleteObject, and DeleteObjects for many keys in one request. */
import type { FastifyReply } from 'fastify'
import type { IncomingHttpHeaders } from 'node:http'
import type { DriveApi } from '../../api.js'
import { slicer } from '../../clock.js'
import { ifThere, isDfsError } from '../../errors.js'
import { Confirmation } from '../confirmation.js'
import { element, type Element } from '../xml.js'
import { holdPaths } from '../path-locks.js'
import { checkIsThere, notMadeByS3 } from './buckets.js'
import { checkVersion, driveFor, sendXml, type Call } from './call.js'
import { checkConditions, isConditional, quoted } from './conditions.js'
import { S3Error, s3ErrorOf } from './errors.js'
import { latin1Of, pathOf } from './names.js'
import { encodeNote, NOTE, type Note } from './notes.js'
import { checkNames, textIn, xmlBody } from './small-body.js'
import { objectAt, treeOf } from './walk.js'
import { prune } from './ways.js'

const MAX_KEYS = 1000
/** The elements that are conditions, and the headers that mean the same. */
const CONDITION_ELEMENTS = {
  ETag: 'if-match',
  Size: 'x-amz-if-match-size',
  LastModifiedTime: 'x-amz-if-match-last-modified-time',
}

export async function deleteObject(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  checkIsThere(call, bucket)
  const confirmation = new Confirmation(call.gateway.host.drive)
  await remove(call, bucket, key, call.headers)
  await confirmation.waitForNames(call.reply.raw)
  return call.reply.code(204).send()
}

export async function deleteObjects(call: Call, bucket: string): Promise<FastifyReply> {
  checkIsThere(call, bucket)
  const children = await xmlBody(call, 'Delete')
  checkNames(children, ['Quiet', 'Object'])
  const isQuiet = textIn(children, 'Quiet')?.trim() === 'true'
  const objects = children.filter(({ name }) => name === 'Object').map((object) => object.children)
  if (objects.length === 0 || objects.length > MAX_KEYS) {
    throw new S3Error('MalformedXML', `Delete must contain 1 to ${MAX_KEYS} Object elements`)
  }
  for (const fields of objects) checkNames(fields, ['Key', 'VersionId', ...Object.keys(CONDITION_ELEMENTS)])
  const confirmation = new Confirmation(call.gateway.host.drive)
  const pause = slicer()
  let answer = ''
  for (const fields of objects) {
    const key = textIn(fields, 'Key') ?? ''
    const version = textIn(fields, 'VersionId')?.trim()
    const named = element('Key', key) + (version ? element('VersionId', version) : '')
    try {
      if (key === '') throw new S3Error('InvalidArgument', 'the key is missing')
      checkVersion(version)
      await remove(call, bucket, latin1Of(key), conditionsIn(fields))
      if (!isQuiet) answer += `<Deleted>${named}</Deleted>`
    } catch (error) {
      const known = s3ErrorOf(error, call.gateway.host.drive)
      if (!known) throw error
      answer += `<Error>${named}${element('Code', known.code)}${element('Message', known.message)}</Error>`
    }
    await pause()
  }
  await confirmation.waitForNames(call.reply.raw)
  return sendXml(call, 'DeleteResult', answer)
}

function conditionsIn(fields: readonly Element[]): IncomingHttpHeaders {
  return Object.fromEntries(
    Object.entries(CONDITION_ELEMENTS).map(([name, header]) => {
      const value = textIn(fields, name)?.trim()
      return [header, name === 'ETag' && value !== undefined ? quoted(value) : value]
    }),
  )
}

/** Deleting a key that does not exist succeeds, whatever the conditions are. */
async function remove(call: Call, bucket: string, key: string, conditions: IncomingHttpHeaders): Promise<void> {
  const path = pathOf(bucket, key)
  const drive = driveFor(call, bucket, path)
  const tree = treeOf(call.gateway)
  const writer = { isConditional: isConditional(conditions), client: call.reply.raw }
  const wasThere = await holdPaths(tree, [path], writer, async () => {
    const object = objectAt(tree, path, key.endsWith('/'))
    if (!object) return false
    checkConditions(conditions, object)
    // With strong order, another device may remove it first.
    await ifThere(object.inode.isFile ? drive.rm(path) : removeFolder(drive, path, object.note))
    return true
  })
  // A token does not open a folder that somebody else creates in the place of its own.
  if (wasThere) await prune(tree, drive, bucket, key, { isNeeded: (at) => call.gateway.tokenFolders.isNeeded(at) })
}

async function removeFolder(drive: DriveApi, path: Buffer, { folder }: Note): Promise<void> {
  if (folder === undefined) throw notMadeByS3()
  try {
    await drive.rm(path, { isEmptyDirectory: true })
  } catch (error) {
    if (!isDfsError(error, 'ENOTEMPTY')) throw error
    // The folder stays for its content, but is no longer an object itself.
    await drive.setXattr(path, NOTE, encodeNote({ folder: 'way' }))
  }
}
