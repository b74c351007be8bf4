/** CompleteMultipartUpload: verifies the parts, and joins their extents into the object. */
import type { FastifyReply } from 'fastify'
import type { IncomingHttpHeaders } from 'node:http'
import { percentEncode } from '../../util/percent.js'
import { Confirmation } from '../confirmation.js'
import { element } from '../xml.js'
import { checkFolder, isCancelled, sendXml, type Call } from './call.js'
import {
  algorithmIn,
  checksumElements,
  checksumOfFile,
  checksumTypeOf,
  joinChecksums,
  planFor,
  type ChecksumPlan,
  type StoredChecksum,
} from './checksums.js'
import { S3Error } from './errors.js'
import { CHECKSUMS, type Checksum } from './hashers.js'
import { pathOf, textOf } from './names.js'
import { ENCRYPTION, type Note } from './notes.js'
import { encodePartTable, PART_TABLE } from './part-table.js'
import { checkNames, textIn, xmlBody } from './small-body.js'
import { storeObject, type Fill } from './store.js'
import { joinedEtag, type Completed, type Part, type Upload } from './uploads.js'
import { objectAt, treeOf } from './walk.js'

/** A part as the request names it. */
interface WantedPart {
  number: number
  etag: string
  checksums: StoredChecksum[]
}

const elementFor = (algorithm: Checksum): string => `Checksum${algorithm.toUpperCase()}`
/** Some clients send the parts back as ListParts returned them. */
const PART_FIELDS = ['PartNumber', 'ETag', 'Size', 'LastModified', ...CHECKSUMS.map(elementFor)]

export async function completeUpload(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { gateway, query } = call
  const { uploads } = gateway
  const path = pathOf(bucket, key)
  checkFolder(call.signed.token, path)
  const confirmation = new Confirmation(gateway.host.drive)
  const id = query.get('uploadId') ?? ''
  const wanted = await partsIn(call)
  const { etag, checksum, placed } =
    uploads.completed(id, bucket, key) ??
    (await uploads.complete(id, bucket, key, (upload) => join(call, upload, wanted, confirmation)))
  await confirmation.wait([placed], call.reply.raw)
  const location = gateway.site.urlFor(call.request) + percentEncode(path, true)
  return sendXml(
    call,
    'CompleteMultipartUploadResult',
    element('Location', location) +
      element('Bucket', textOf(bucket)) +
      element('Key', textOf(key)) +
      element('ETag', `"${etag}"`) +
      checksumElements(checksum),
  )
}

async function partsIn(call: Call): Promise<WantedPart[]> {
  // The checksums in the headers of this request are those of the object, not of the body.
  const ofBody = Object.entries(call.headers).filter(([name]) => !name.startsWith('x-amz-checksum-'))
  const elements = await xmlBody({ ...call, headers: Object.fromEntries(ofBody) }, 'CompleteMultipartUpload')
  checkNames(elements, ['Part'])
  const parts = elements.map(({ children }): WantedPart => {
    checkNames(children, PART_FIELDS)
    const text = (name: string): string => textIn(children, name)?.trim() ?? ''
    const checksums = CHECKSUMS.map((algorithm) => ({ algorithm, value: text(elementFor(algorithm)) }))
    return {
      number: Number(text('PartNumber')),
      etag: text('ETag').replace(/^"|"$/g, ''),
      checksums: checksums.filter(({ value }) => value !== ''),
    }
  })
  if (parts.length === 0 || parts.some(({ number }) => !Number.isInteger(number))) {
    throw new S3Error('MalformedXML', 'CompleteMultipartUpload must contain at least one Part with a PartNumber')
  }
  if (parts.some(({ number }, i) => i > 0 && parts[i - 1].number >= number)) {
    throw new S3Error('InvalidPartOrder', 'the parts must be listed in ascending order of part number')
  }
  return parts
}

async function join(
  call: Call,
  upload: Upload,
  wanted: readonly WantedPart[],
  confirmation: Confirmation,
): Promise<Completed> {
  const { gateway, headers } = call
  const drive = treeOf(gateway)
  const plan = planOf(upload, headers)
  const parts = await verifiedParts(call, upload, wanted, plan)
  const size = String(parts.reduce((sum, part) => sum + part.size, 0))
  if ((headers['x-amz-mp-object-size'] ?? size) !== size) {
    throw new S3Error('InvalidRequest', `x-amz-mp-object-size does not match: the parts have ${size} bytes`)
  }
  const checksum =
    plan &&
    (await joinChecksums(
      plan,
      parts.map((part) => ({ size: part.size, sum: part.sum! })),
    ))
  // Clients send a composite checksum with or without the number of parts.
  const given = checksum && headers[`x-amz-checksum-${checksum.algorithm}`]?.toString()
  if (checksum && given !== undefined && ![given, `${given}-${parts.length}`].includes(checksum.value)) {
    throw new S3Error('BadDigest', `the checksum of the object does not match: it is ${checksum.value}`)
  }
  const etag = joinedEtag(parts)
  const note: Note = { headers: upload.headers, etag, hasParts: true, ...(checksum && { checksum }) }
  const fill: Fill = async (file) => {
    await file.setXattr(PART_TABLE, encodePartTable(parts))
    for (const part of parts) {
      // The client may have uploaded the part again since it was verified.
      if (objectAt(drive, part.path, false)?.etag !== part.etag) throw invalidPart(part.number)
      await file.append(part.path, 0, part.size)
    }
    return note
  }
  const conditional = { ...call, headers: { ...upload.conditions, ...headers } }
  const copyOf = parts.find(({ isCopy }) => isCopy)?.path
  const { path, stats } = await storeObject(conditional, upload.bucket, upload.key, fill, { copyOf, confirmation })
  if (upload.headers[ENCRYPTION]) call.reply.header(ENCRYPTION, 'AES256')
  return { etag, checksum, placed: { path, stats } }
}

/** The checksum that was chosen when the upload began, or else the one that this request names. */
function planOf({ checksum: chosen }: Upload, headers: IncomingHttpHeaders): ChecksumPlan | undefined {
  const named = CHECKSUMS.filter((one) => headers[`x-amz-checksum-${one}`] !== undefined)
  const announced = algorithmIn(headers, 'x-amz-checksum-algorithm')
  const type = headers['x-amz-checksum-type']?.toString().toUpperCase()
  const algorithms = new Set([chosen?.algorithm, announced, ...named].filter((one) => one !== undefined))
  if (algorithms.size > 1 || (chosen && (type ?? chosen.type) !== chosen.type)) {
    throw new S3Error(
      'BadDigest',
      'the checksum algorithm or type differs from the one that the upload was started with',
    )
  }
  const [algorithm] = algorithms
  if (chosen || !algorithm) return chosen
  const value = headers[`x-amz-checksum-${algorithm}`]?.toString()
  const isCombinable = value !== undefined && algorithm.startsWith('crc')
  return planFor(algorithm, type ?? (isCombinable ? checksumTypeOf({ algorithm, value }) : undefined))
}

/** With a `plan`, each part has its checksum as `sum`. Checksums that were not stored on upload are computed now. */
async function verifiedParts(
  call: Call,
  { id }: Upload,
  wanted: readonly WantedPart[],
  plan: ChecksumPlan | undefined,
): Promise<(Part & { sum?: Buffer })[]> {
  const there = new Map((await call.gateway.uploads.parts(id)).map((part) => [part.number, part]))
  const parts: (Part & { sum?: Buffer })[] = []
  for (const { number, etag, checksums } of wanted) {
    const part = there.get(number)
    if (part?.etag !== etag) throw invalidPart(number)
    const valueBy = async (algorithm: Checksum): Promise<string> => {
      if (part.checksum?.algorithm === algorithm) return part.checksum.value
      return (await checksumOfFile(treeOf(call.gateway), part.path, algorithm, () => isCancelled(call))).value
    }
    for (const { algorithm, value } of checksums) if ((await valueBy(algorithm)) !== value) throw invalidPart(number)
    parts.push(plan ? { ...part, sum: Buffer.from(await valueBy(plan.algorithm), 'base64') } : part)
  }
  return parts
}

function invalidPart(number: number): S3Error {
  const message = `part ${number} was not uploaded, or its ETag or checksum does not match`
  return new S3Error('InvalidPart', message, { PartNumber: String(number) })
}
