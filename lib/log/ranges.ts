/**
 * The valid range of each field of an op. An op that a decoder would reject is refused here, before anything has
 * changed: a value that is written but cannot be read back makes the store unreadable, and stops replication to other
 * devices.
 *
 * Invariant: `faultOf(op) === ''` implies that `decodeOp` returns what `encodeOp` wrote, field by field
 * (test/unit/ranges).
 */
import { isStorableTime, type Time } from '../clock.js'
import {
  MAX_ASIDE_LOGS,
  MAX_BLOCK_BYTES,
  MAX_CHUNK_BYTES,
  MAX_CREATE_XATTRS,
  MAX_DEVICE_NAME_BYTES,
  MAX_FILE_BYTES,
  MAX_ORIGIN,
  MAX_PIECES,
  MAX_RECORD_NAME_BYTES,
  MAX_SYMLINK_BYTES,
  MAX_VOTERS,
  MAX_XATTR_NAME_BYTES,
  MAX_XATTR_VALUE_BYTES,
  RECORD_BYTES,
} from '../limits.js'
import { isMode, isWithin, MAX_U32, nameFault, S_IFLNK, S_IFMT, type Fault } from './fields.js'
import { areLinesOf, IDENTITY_BYTES, type Op } from './ops.js'

const MAX_PERMISSIONS = 0o7777
const NUL = 0

/** Returns '' if every field can be written and read back, and otherwise the error code for the caller. */
export function faultOf(op: Op): Fault {
  switch (op.type) {
    case 'create':
      return (
        nameFault(op.name) ||
        (isMode(op.mode) && isU32(op.uid) && isU32(op.gid) && isU32(op.rdev) && isStorableTime(op.time)
          ? ''
          : 'EINVAL') ||
        targetFault(op.mode, op.target) ||
        inheritedFault(op.xattrs ?? [])
      )
    case 'link':
    case 'unlink':
      return nameFault(op.name) || timeFault(op.time)
    case 'rename':
      return nameFault(op.name) || nameFault(op.newName) || timeFault(op.time)
    case 'setattr': {
      const isGood =
        (op.mode === undefined || isWithin(op.mode, MAX_PERMISSIONS)) && isOptionalU32(op.uid) && isOptionalU32(op.gid)
      return isGood ? timeFault(op.atime, op.mtime, op.ctime) : 'EINVAL'
    }
    case 'content': {
      if (op.size > MAX_FILE_BYTES || op.pieces.length > MAX_PIECES) return 'EFBIG'
      const isGood =
        isWithin(op.size, MAX_FILE_BYTES) &&
        (op.cut === Infinity || (!op.appends && isWithin(op.cut, MAX_FILE_BYTES))) &&
        (op.moved === undefined || (op.appends === true && areLinesOf(op.moved, op.size))) &&
        (op.again === undefined || (op.appends === true && op.again > 0 && isWithin(op.again, MAX_ORIGIN)))
      return isGood ? timeFault(op.mtime, op.ctime, op.facts?.overwritten) : 'EINVAL'
    }
    case 'xattr': {
      const isGood = op.mode === undefined || isWithin(op.mode, MAX_PERMISSIONS)
      return xattrFault(op.name, op.value) || (isGood ? timeFault(op.ctime) : 'EINVAL')
    }
    case 'author':
      return op.name.length <= MAX_DEVICE_NAME_BYTES ? '' : 'EINVAL'
    case 'record': {
      const isGood =
        op.name.length > 0 &&
        op.name.length <= MAX_RECORD_NAME_BYTES &&
        op.data.length === (op.action === 'append' ? RECORD_BYTES : 0)
      return isGood ? '' : 'EINVAL'
    }
    // Only dfs itself creates these ops.
    case 'call':
    case 'close':
    case 'end':
    case 'stamp':
      return ''
    case 'repack': {
      const isRange = isWithin(op.to, MAX_FILE_BYTES) && isWithin(op.from, op.to - 1)
      const isChunk = op.chunk.len > 0 && isWithin(op.chunk.len, MAX_CHUNK_BYTES)
      return isRange && isChunk && op.identity.length <= IDENTITY_BYTES ? '' : 'EINVAL'
    }
    case 'block':
      return op.bytes.length <= MAX_BLOCK_BYTES ? '' : 'EINVAL'
    case 'lock': {
      const isGood =
        [op.start, op.pid, op.ask].every((n) => isWithin(n, Number.MAX_SAFE_INTEGER)) &&
        (op.end === Infinity || isWithin(op.end, Number.MAX_SAFE_INTEGER)) &&
        op.start < op.end
      return isGood ? '' : 'EINVAL'
    }
    case 'aside':
      return isWithin(op.round, Number.MAX_SAFE_INTEGER) &&
        op.logs.length <= MAX_ASIDE_LOGS &&
        op.voters.length <= MAX_VOTERS
        ? ''
        : 'EINVAL'
  }
}

function targetFault(mode: number, target: Buffer | undefined): Fault {
  if ((mode & S_IFMT) !== S_IFLNK) return target === undefined ? '' : 'EINVAL'
  // The same errors as symlink(2).
  if (target === undefined || target.length === 0) return 'ENOENT'
  if (target.length > MAX_SYMLINK_BYTES) return 'ENAMETOOLONG'
  return target.includes(NUL) ? 'EINVAL' : ''
}

function inheritedFault(xattrs: [name: Buffer, value: Buffer][]): Fault {
  if (xattrs.length > MAX_CREATE_XATTRS) return 'EINVAL'
  for (const [name, value] of xattrs) {
    const fault = xattrFault(name, value)
    if (fault) return fault
  }
  return ''
}

function xattrFault(name: Buffer, value: Buffer | null): Fault {
  if (name.length === 0 || name.length > MAX_XATTR_NAME_BYTES) return 'ERANGE'
  if (name.includes(NUL)) return 'EINVAL'
  return value && value.length > MAX_XATTR_VALUE_BYTES ? 'E2BIG' : ''
}

function timeFault(...times: (Time | undefined)[]): Fault {
  for (const time of times) if (time && !isStorableTime(time)) return 'EINVAL'
  return ''
}

function isU32(n: number): boolean {
  return isWithin(n, MAX_U32)
}

function isOptionalU32(n: number | undefined): boolean {
  return n === undefined || isU32(n)
}
