/** Reads from a raw request what a later daemon needs if the request was carried out, but never answered. */
import { IN_HEADER, In, Op, WRITE_CACHE, getU64 } from '../kernel/protocol.js'

/** The requests that change names, with the size of the structure that precedes the first name (linux/fuse.h). */
const NAME_OFFSETS = new Map<number, number>([
  [Op.SYMLINK, 0],
  [Op.MKNOD, 16],
  [Op.MKDIR, 8],
  [Op.UNLINK, 0],
  [Op.RMDIR, 0],
  [Op.RENAME, 8],
  [Op.RENAME2, 16],
  [Op.LINK, 8],
  [Op.CREATE, 16],
])

/** In struct fuse_write_in. */
const WRITE_FLAGS_AT = 20

export function opcodeOf(request: Buffer): number {
  return request.readUInt32LE(4 * In.OPCODE)
}

/** Whether the kernel writes back pages of its cache, which may be done twice. */
export function isWriteback(request: Buffer): boolean {
  return opcodeOf(request) === Op.WRITE && (request.readUInt32LE(IN_HEADER + WRITE_FLAGS_AT) & WRITE_CACHE) !== 0
}

export function opensFile(request: Buffer): boolean {
  return ([Op.OPEN, Op.CREATE, Op.TMPFILE] as number[]).includes(opcodeOf(request))
}

/** The names that a request changes, as KernelNotifier writes them. `request` must be aligned to four bytes. */
export function namesChangedBy(request: Buffer): string[] {
  const opcode = opcodeOf(request)
  const offset = NAME_OFFSETS.get(opcode)
  if (offset === undefined) return []
  const words = new Uint32Array(request.buffer, request.byteOffset, request.length >> 2)
  const [name, newName] = request.toString('latin1', IN_HEADER + offset).split('\0')
  const first = `${getU64(words, In.NODEID)}/${name}`
  return opcode === Op.RENAME || opcode === Op.RENAME2 ? [first, `${getU64(words, In.BODY)}/${newName}`] : [first]
}
