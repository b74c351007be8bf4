/** S3 error responses: https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html */
import type { DriveApi } from '../../api.js'
import { understood, type DfsErrorCode } from '../../errors.js'
import { isForLackOfMajority } from '../writable.js'
import { element, XML_HEAD } from '../xml.js'

const STATUS = {
  AccessForbidden: 403,
  BadRequest: 400,
  BucketAlreadyExists: 409,
  AccessDenied: 403,
  AuthorizationHeaderMalformed: 400,
  AuthorizationQueryParametersError: 400,
  BadDigest: 400,
  BucketAlreadyOwnedByYou: 409,
  BucketNotEmpty: 409,
  EntityTooLarge: 400,
  EntityTooSmall: 400,
  IncompleteBody: 400,
  InternalError: 500,
  InvalidAccessKeyId: 403,
  InvalidArgument: 400,
  InvalidBucketName: 400,
  InvalidDigest: 400,
  InvalidPart: 400,
  InvalidPartOrder: 400,
  InvalidRange: 416,
  InvalidRequest: 400,
  InvalidURI: 400,
  KeyTooLongError: 400,
  MalformedXML: 400,
  MetadataTooLarge: 400,
  MethodNotAllowed: 405,
  MissingContentLength: 411,
  NoSuchBucket: 404,
  NoSuchBucketPolicy: 404,
  NoSuchCORSConfiguration: 404,
  NoSuchKey: 404,
  NoSuchLifecycleConfiguration: 404,
  NoSuchPublicAccessBlockConfiguration: 404,
  NoSuchTagSet: 404,
  NoSuchUpload: 404,
  NoSuchWebsiteConfiguration: 404,
  NotImplemented: 501,
  ObjectLockConfigurationNotFoundError: 404,
  OwnershipControlsNotFoundError: 404,
  PreconditionFailed: 412,
  ReplicationConfigurationNotFoundError: 404,
  RequestTimeTooSkewed: 403,
  ServerSideEncryptionConfigurationNotFoundError: 404,
  ServiceUnavailable: 503,
  SignatureDoesNotMatch: 403,
  SlowDown: 503,
  XAmzContentSHA256Mismatch: 400,
} as const

export type S3Code = keyof typeof STATUS

export class S3Error extends Error {
  readonly code: S3Code
  readonly fields: Readonly<Record<string, string>>

  /** `fields` are additional elements of the error response. */
  constructor(code: S3Code, message: string, fields: Record<string, string> = {}) {
    super(message)
    this.code = code
    this.fields = fields
  }

  get status(): number {
    return STATUS[this.code]
  }

  /** `resource` is the path that was requested. */
  xml(resource: string, requestId: string): string {
    const more = Object.entries(this.fields)
      .map(([name, value]) => element(name, value))
      .join('')
    return `${XML_HEAD}<Error>${element('Code', this.code)}${element('Message', this.message)}${more}${element('Resource', resource)}${element('RequestId', requestId)}</Error>`
  }
}

const CODES: Partial<Record<DfsErrorCode, S3Code>> = {
  USAGE: 'InvalidRequest',
  EINVAL: 'InvalidArgument',
  ENAMETOOLONG: 'KeyTooLongError',
  E2BIG: 'EntityTooLarge',
  EFBIG: 'EntityTooLarge',
  EACCES: 'AccessDenied',
  EPERM: 'AccessDenied',
  EROFS: 'AccessDenied',
  KEY_KIND: 'AccessDenied',
  ENOENT: 'NoSuchKey',
  ENOTDIR: 'InvalidRequest',
  EISDIR: 'InvalidRequest',
  EEXIST: 'InvalidRequest',
  ELOOP: 'InvalidRequest',
  EOPNOTSUPP: 'NotImplemented',
  EBUSY: 'SlowDown',
  EAGAIN: 'ServiceUnavailable',
  ENOLCK: 'ServiceUnavailable',
  DAEMON_UNREACHABLE: 'ServiceUnavailable',
  STORE_JOINING: 'ServiceUnavailable',
  STORE_STOPPED: 'ServiceUnavailable',
  // Clients retry later, and by then other devices may be able to supply the missing data.
  EIO: 'ServiceUnavailable',
  ENOSPC: 'ServiceUnavailable',
}

/** Returns undefined for an unexpected error, which is a bug in dfs. */
export function s3ErrorOf(error: unknown, drive: DriveApi): S3Error | undefined {
  if (error instanceof S3Error) return error
  const known = understood(error)
  if (!known) return undefined
  const code = isForLackOfMajority(known, drive) ? 'ServiceUnavailable' : CODES[known.code]
  return new S3Error(code ?? 'InternalError', known.message)
}
