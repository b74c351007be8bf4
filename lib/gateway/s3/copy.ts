/** CopyObject, and the source of UploadPartCopy. A copy shares the extents of its source. */
import type { FastifyReply } from 'fastify'
import { percentDecode } from '../../util/percent.js'
import { Confirmation } from '../confirmation.js'
import { conditionOf } from '../content.js'
import type { NewFile } from '../new-file.js'
import { element } from '../xml.js'
import { checkFolder, checkVersion, isCancelled, sendXml, timeText, type Call } from './call.js'
import { algorithmIn, checksumElements, checksumOfFile } from './checksums.js'
import { preconditionFailed, quoted } from './conditions.js'
import { S3Error } from './errors.js'
import { findObject } from './get-object.js'
import { pathOf, split } from './names.js'
import { ENCRYPTION, FOLDER_ETAG, headersToKeep, type Described, type Note } from './notes.js'
import { PART_TABLE } from './part-table.js'
import { folderWithContent, putFolder } from './put-object.js'
import { storeObject, type Fill } from './store.js'
import { objectAt, treeOf } from './walk.js'

export type Source = Described & { path: Buffer }

export const SOURCE_CONDITIONS = ['if-match', 'if-none-match', 'if-modified-since', 'if-unmodified-since']

/** The object that x-amz-copy-source names, if the conditions on it hold. */
export function sourceOf(call: Call): Source {
  const { headers } = call
  const [text, version] = String(headers['x-amz-copy-source']).split('?versionId=')
  checkVersion(version)
  let source: Source
  try {
    source = findEncoded(call, text.replaceAll('+', ' '))
  } catch (error) {
    // To AWS a plus is a space, but some clients leave the plus signs of a key unencoded.
    if (!(error instanceof S3Error) || !text.includes('+')) throw error
    source = findEncoded(call, text)
  }
  const conditions = Object.fromEntries(
    SOURCE_CONDITIONS.map((name) => {
      const value = headers[`x-amz-copy-source-${name}`]?.toString()
      return [name, value !== undefined && name.endsWith('match') ? quoted(value) : value]
    }),
  )
  if (conditionOf(conditions, `"${source.etag}"`, source.stats.mtimeMs, true)) {
    throw preconditionFailed('x-amz-copy-source-if')
  }
  return source
}

function findEncoded(call: Call, text: string): Source {
  // Header values are latin1, and bytes that were not percent-encoded must stay as they are.
  const encoded = text.replace(/^\//, '').replace(/[\x80-\xff]/g, (char) => `%${char.charCodeAt(0).toString(16)}`)
  const bytes = percentDecode(encoded)
  const { bucket, key } = bytes ? split(bytes.toString('latin1')) : {}
  if (bucket === undefined || key === undefined) {
    throw new S3Error('InvalidArgument', 'x-amz-copy-source must have the form /BUCKET/KEY')
  }
  return findObject(call, bucket, key)
}

/** Throws SlowDown, which makes clients retry, if the source was changed or replaced since it was looked up. */
function checkUnchanged(call: Call, { path, inode, etag }: Source): void {
  const now = objectAt(treeOf(call.gateway), path, inode.isDir)
  if (now?.inode.ino !== inode.ino || now.etag !== etag) {
    throw new S3Error('SlowDown', 'the source changed while it was being copied; try again')
  }
}

export async function copyObject(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { headers, gateway } = call
  const path = pathOf(bucket, key)
  checkFolder(call.signed.token, path)
  const source = sourceOf(call)
  const algorithm = algorithmIn(headers, 'x-amz-checksum-algorithm')
  const isReplaced = String(headers['x-amz-metadata-directive']).toUpperCase() === 'REPLACE'
  const kept = headersToKeep(isReplaced ? headers : { ...source.note.headers, [ENCRYPTION]: headers[ENCRYPTION] ?? '' })
  if (!isReplaced && !algorithm && source.path.equals(path)) {
    throw new S3Error('InvalidRequest', 'an object can be copied to itself only with new metadata or a new checksum')
  }
  const answer = (mtimeMs: number, { etag, checksum }: Note): FastifyReply =>
    sendXml(
      call,
      'CopyObjectResult',
      element('LastModified', timeText(mtimeMs)) + element('ETag', `"${etag}"`) + checksumElements(checksum),
    )
  if (key.endsWith('/')) {
    if (!source.inode.isDir) throw folderWithContent()
    await putFolder(call, bucket, key, kept)
    return answer(Date.now(), { etag: FOLDER_ETAG })
  }
  const tree = treeOf(gateway)
  const confirmation = new Confirmation(tree)
  const { inode, stats } = source
  const table = source.note.hasParts && !algorithm ? tree.tree.getXattr(inode, PART_TABLE) : undefined
  const checksum =
    algorithm && inode.isFile
      ? await checksumOfFile(tree, source.path, algorithm, () => isCancelled(call))
      : source.note.checksum
  const note: Note = { headers: kept, etag: source.etag, ...(checksum && { checksum }) }
  if (table) note.hasParts = true
  const fill: Fill = async (file) => {
    if (table) await file.setXattr(PART_TABLE, table)
    if (inode.isFile) await cloneSource(call, source, file, 0, stats.size)
    return note
  }
  const placed = await storeObject(call, bucket, key, fill, {
    copyOf: inode.isFile ? source.path : undefined,
    confirmation,
  })
  await confirmation.wait([placed], call.reply.raw)
  return answer(placed.stats.mtimeMs, note)
}

export async function cloneSource(
  call: Call,
  source: Source,
  file: NewFile,
  offset: number,
  length: number,
): Promise<void> {
  checkUnchanged(call, source)
  await file.append(source.path, offset, length)
  checkUnchanged(call, source)
}
