/** Buckets are the top-level folders of the drive. Clients can also read the settings of unsupported features. */
import type { FastifyReply } from 'fastify'
import { isDfsError } from '../../errors.js'
import { ROOT_INO, type Inode } from '../../tree/inode.js'
import { statsOf } from '../../vfs/path-api.js'
import { Confirmation } from '../confirmation.js'
import { element } from '../xml.js'
import { checkBucket, checkFolder, fromToken, numberIn, sendXml, timeText, toToken, type Call } from './call.js'
import { S3Error, type S3Code } from './errors.js'
import { inodeOf } from './folders.js'
import { checkNewBucket, latin1Of, pathOf, textOf } from './names.js'
import { encodeNote, NOTE, noteAt } from './notes.js'
import { checkNames, xmlBody } from './small-body.js'
import { folderAt, treeOf } from './walk.js'

/** Settings that no bucket has, and the errors that say so. */
const NONE: Record<string, S3Code> = {
  policy: 'NoSuchBucketPolicy',
  policyStatus: 'NoSuchBucketPolicy',
  lifecycle: 'NoSuchLifecycleConfiguration',
  website: 'NoSuchWebsiteConfiguration',
  tagging: 'NoSuchTagSet',
  replication: 'ReplicationConfigurationNotFoundError',
  encryption: 'ServerSideEncryptionConfigurationNotFoundError',
  'object-lock': 'ObjectLockConfigurationNotFoundError',
  publicAccessBlock: 'NoSuchPublicAccessBlockConfiguration',
  ownershipControls: 'OwnershipControlsNotFoundError',
}

export const OWNER_ID = 'dfs'
const USER = `<ID>${OWNER_ID}</ID><DisplayName>${OWNER_ID}</DisplayName>`
export const OWNER = `<Owner>${USER}</Owner>`
export const INITIATOR = `<Initiator>${USER}</Initiator>`
export const ACL =
  `${OWNER}<AccessControlList><Grant>` +
  `<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser">${USER}</Grantee>` +
  '<Permission>FULL_CONTROL</Permission></Grant></AccessControlList>'

/** Settings that are the same for all buckets. */
const FIXED: Record<string, [root: string, content: string]> = {
  location: ['LocationConstraint', ''],
  versioning: ['VersioningConfiguration', ''],
  logging: ['BucketLoggingStatus', ''],
  notification: ['NotificationConfiguration', ''],
  accelerate: ['AccelerateConfiguration', ''],
  acl: ['AccessControlPolicy', ACL],
  requestPayment: ['RequestPaymentConfiguration', '<Payer>BucketOwner</Payer>'],
}
export const SETTINGS = [...Object.keys(NONE), ...Object.keys(FIXED)]

/** A bucket is in every region, so `bucket-region` filters nothing out. */
export async function listBuckets(call: Call): Promise<FastifyReply> {
  const { gateway, query, signed } = call
  const drive = treeOf(gateway)
  const prefix = query.get('prefix') ?? ''
  const after = fromToken(query.get('continuation-token') ?? '')
  const limit = numberIn(query, 'max-buckets', Infinity)
  if (limit === 0) throw new S3Error('InvalidArgument', 'max-buckets must be at least 1')
  const { names, inos } = await gateway.folders.of(drive, drive.tree.get(ROOT_INO)!)
  const [, own] = latin1Of(signed.token.folder).split('/')
  const buckets = names
    .filter((name) => !name.startsWith('.') && (own === '' || name === own) && name.startsWith(prefix) && name > after)
    .sort()
    .flatMap((name) => {
      const inode = inodeOf(drive, inos.get(name))
      return inode?.isDir ? [{ name, created: timeText(statsOf(inode).mtimeMs) }] : []
    })
  const page = buckets
    .slice(0, limit)
    .map(({ name, created }) => `<Bucket>${element('Name', textOf(name))}${element('CreationDate', created)}</Bucket>`)
  return sendXml(
    call,
    'ListAllMyBucketsResult',
    `${OWNER}<Buckets>${page.join('')}</Buckets>` +
      (buckets.length > limit ? element('ContinuationToken', toToken(buckets[limit - 1].name)) : '') +
      (prefix === '' ? '' : element('Prefix', textOf(prefix))),
  )
}

/** `name` is one of SETTINGS. */
export function getBucketSetting(call: Call, bucket: string, name: string): FastifyReply {
  checkIsThere(call, bucket)
  if (Object.hasOwn(FIXED, name)) return sendXml(call, ...FIXED[name])
  throw new S3Error(NONE[name], `the bucket has no ${name} configuration`, { BucketName: textOf(bucket) })
}

export function headBucket(call: Call, bucket: string): FastifyReply {
  checkIsThere(call, bucket)
  return call.reply.header('x-amz-bucket-region', 'us-east-1').send()
}

/** Returns the bucket's folder. Throws AccessDenied or NoSuchBucket. */
export function checkIsThere(call: Call, bucket: string): Inode {
  checkBucket(call.signed.token, bucket)
  const dir = folderAt(treeOf(call.gateway), [bucket])
  if (!dir) throw new S3Error('NoSuchBucket', 'the bucket does not exist', { BucketName: textOf(bucket) })
  return dir
}

/** A key for a folder inside the bucket may do this, too: clients such as rclone try it before they upload. */
export async function createBucket(call: Call, bucket: string): Promise<FastifyReply> {
  const drive = treeOf(call.gateway)
  checkBucket(call.signed.token, bucket)
  checkNames(await xmlBody(call, 'CreateBucketConfiguration'), ['LocationConstraint'])
  // A folder that was created on a mount is a bucket, whatever its name is.
  if (!folderAt(drive, [bucket])) checkNewBucket(bucket)
  const path = pathOf(bucket)
  const confirmation = new Confirmation(drive)
  try {
    const mkdir = (): Promise<void> => drive.mkdir(path)
    await (call.gateway.tokenFolders.of(call.signed.token)?.making(path, mkdir) ?? mkdir())
  } catch (error) {
    if (!isDfsError(error, 'EEXIST')) throw error
    const fields = { BucketName: textOf(bucket) }
    if (folderAt(drive, [bucket])) throw new S3Error('BucketAlreadyOwnedByYou', 'the bucket already exists', fields)
    throw new S3Error(
      'BucketAlreadyExists',
      'a file or symlink with this name already exists in the root of the drive',
      fields,
    )
  }
  await drive.setXattr(path, NOTE, encodeNote({ folder: 'bucket' }))
  await confirmation.waitForNames(call.reply.raw)
  return call.reply.header('location', `/${bucket}`).send()
}

export async function deleteBucket(call: Call, bucket: string): Promise<FastifyReply> {
  const dir = checkIsThere(call, bucket)
  const drive = treeOf(call.gateway)
  const path = pathOf(bucket)
  checkFolder(call.signed.token, path)
  if (noteAt(drive, dir).folder === undefined) throw notMadeByS3()
  const confirmation = new Confirmation(drive)
  try {
    await drive.rm(path, { isEmptyDirectory: true })
  } catch (error) {
    if (!isDfsError(error, 'ENOTEMPTY')) throw error
    throw new S3Error('BucketNotEmpty', 'the bucket is not empty', { BucketName: textOf(bucket) })
  }
  await confirmation.waitForNames(call.reply.raw)
  return call.reply.code(204).send()
}

export function notMadeByS3(): S3Error {
  return new S3Error(
    'AccessDenied',
    'this folder was not created through S3, so it cannot be deleted through S3; delete it in a mount or with dfs rm',
  )
}
