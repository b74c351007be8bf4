import * as E from './errno.js'
import type { Errno } from './operations.js'

/** The base of a part of the mount that cannot be changed. Every change fails, and there is nothing to flush. */
export class ReadOnly {
  readonly setattr = refuse
  readonly setxattr = refuse
  readonly removexattr = refuse
  readonly mknod = refuse
  readonly mkdir = refuse
  readonly symlink = refuse
  readonly link = refuse
  readonly unlink = refuse
  readonly rmdir = refuse
  readonly rename = refuse
  readonly create = refuse
  readonly tmpfile = refuse
  readonly write = refuse
  readonly fallocate = refuse
  readonly copyFileRange = refuse

  readonly flush = succeed
  readonly fsync = succeed
  readonly fsyncdir = succeed
}

const refuse = (): Errno => E.EROFS
const succeed = (): 0 => 0
