/**
 * The operations of a drive, as data. Everything that changes the shared tree is
 * one of these; a log entry carries a batch of them.
 *
 * In memory an op names inodes by their local number (a safe integer); on the
 * wire by (incarnation, counter). Names are plain bytes here and sealed with the
 * rest of the entry's ops.
 *
 * Each op carries what it saw, so that a replica that applies it later, after
 * concurrent ops, can tell: `ino` under a name, `base` version of a content.
 */
import type { Time } from '../clock.js'
import { fail } from '../errors.js'
import {
  MAX_ASIDE_LOGS, MAX_BESIDE, MAX_BLOCK_BYTES, MAX_CHUNK_BYTES, MAX_CREATE_XATTRS, MAX_DEVICE_NAME_BYTES, MAX_FILE_BYTES, MAX_NAME_BYTES, MAX_ORIGIN, MAX_PIECES, MAX_RECORD_NAME_BYTES,
  MAX_SYMLINK_BYTES, MAX_VOTERS, MAX_XATTR_NAME_BYTES, MAX_XATTR_VALUE_BYTES, RECORD_BYTES,
} from '../limits.js'
import { Reader, Writer } from '../util/codec.js'
import { decodeBasis, DIGEST_BYTES, encodeBasis, type Basis } from './basis.js'
import { decodeFacts, encodeFacts, type Factual } from './facts.js'
import { isMode, MAX_U32, nameFault } from './fields.js'
import type { Mark } from './intents/unflushed-changes.js'
import { decodeRules, encodeRules, FORMER_MODE, type Rules } from './rules.js'

/** An op that may state its basis, and is then merged by the rules `saves`. */
export interface Based extends Factual { basis?: Basis | undefined; rules?: Rules | undefined }

export type { Rules }

/** Makes a name and, unless it is a hard link, an inode. */
export interface CreateOp extends Based {
  type: 'create'
  parent: number
  name: Buffer
  ino: number
  /** As st_mode, with the file type. */
  mode: number
  uid: number
  gid: number
  rdev: number
  time: Time
  /** Of a symlink. */
  target?: Buffer
  /** Inherited ACLs. */
  xattrs?: [name: Buffer, value: Buffer][]
}

export interface LinkOp extends Based { type: 'link'; ino: number; parent: number; name: Buffer; time: Time }

/**
 * With a chain, what a device saw in a file does not follow from the order: a block may put another of several contents there. `version`: of
 * the content. `beside`: the copies that stood beside the file, if lines were appended to it: several contents may end in one line then.
 */
export interface SeenContent { version?: number; beside?: number[] | undefined }

/** Takes a name away: unlink and rmdir. `ino` is what it named, and the content that it saw goes with it. */
export interface UnlinkOp extends SeenContent, Based { type: 'unlink'; parent: number; name: Buffer; ino: number; dir: boolean; time: Time }

/**
 * `over` is the inode under the new name at the time, 0 if none, or WHATEVER: what the name stands for when the op is applied, if anything.
 * With `exchange` the two trade names. What it saw is that of `over`.
 */
export interface RenameOp extends SeenContent, Based {
  type: 'rename'
  parent: number
  name: Buffer
  ino: number
  newParent: number
  newName: Buffer
  over: number
  exchange: boolean
  time: Time
}

/** Under the rules `merge-3`, a change of permissions has the bits that its device saw (lib/tree/merge/permission-changes.ts). */
export interface SeenMode {
  formerMode?: number | undefined
  /** With `formerMode`: the digest of the ACL that its device saw, if there was one. */
  formerAcl?: number | undefined
  /** With `formerMode`, under the rules `merge-4`. */
  rules?: Rules | undefined
}

/** Only fields that are present change. */
export interface SetAttrOp extends SeenMode, Factual {
  type: 'setattr'
  ino: number
  /** Permission bits, without the type. */
  mode?: number
  uid?: number
  gid?: number
  atime?: Time
  mtime?: Time
  ctime: Time
}

/** A chunk as the op names it: `id` to fetch and check it, `h` to open it. */
export interface ChunkRef { id: Buffer; h: Buffer; len: number }

/** A chunk that came with an op: in a segment, inline (its sealed bytes), or (neither) known to the index already. */
export interface PlacedChunk extends ChunkRef { seg: number; off: number; data?: Buffer }

/** The same of a program's write: it gets its number when the first op that names it is applied. */
export interface LocalChunk extends PlacedChunk { num: number }

/** A run of the file. `chunk` is an index into the op's chunks, -1 for a hole. */
export interface Piece { off: number; len: number; chunk: number; coff: number }

/**
 * The content of a file changes: first everything from `cut` on is dropped (cut
 * = Infinity: nothing is), then the pieces are laid over, then the size is set.
 */
export interface ContentOp extends Pick<SeenContent, 'beside'>, Based {
  type: 'content'
  ino: number
  /** Version (op id) that this extends. */
  base: number
  cut: number
  size: number
  chunks: ChunkRef[]
  pieces: Piece[]
  mtime: Time
  ctime: Time
  /** The file had lost its last name when this was written: not a reason to bring it back. */
  unnamed?: boolean
  /** `size` bytes go to the end that the file has at the op's place in the order, where the pieces begin at 0. Nothing is cut. */
  appends?: boolean
  /** Identifies the append that this one reapplies (origin.ts), or before `merge-4`, the lines that it moves (`movedOrigin`). */
  again?: number
  /** The append moves these lines here from another file. Their lengths add up to `size`. */
  moved?: readonly Lines[]
  /** Not in the log. It has what was written to the file up to this record of the redo file (journaled-writes.ts). */
  covers?: number
  /** Not in the log. It has these changes of the intent ring (intents/unflushed-changes.ts). */
  mark?: Mark | undefined
  /** Not in the log, except through the basis. A program appended these bytes, but they are not lines of text. */
  isRaw?: boolean
  /** Not in the log. Programs on this device can read these writes already. */
  isFlush?: boolean
}

/** The bytes that one op has appended, and its origin, or 0 if that is no longer known. */
export interface Lines { origin: number; len: number }

/**
 * Before `merge-4`: the origin of an append that moves lines to another file, given the origin of the first of them. The two differ,
 * because a device may have the lines and lack the move.
 */
export function movedOrigin(origin: number): number {
  return MAX_ORIGIN - origin
}

/** The same of an op that appends, to a file of `end` bytes, as one that writes there. */
export function writtenAt(op: ContentOp, end: number): ContentOp {
  const { appends, again: _, moved: __, ...rest } = op
  return appends ? { ...rest, size: end + op.size, pieces: op.pieces.map((p) => ({ ...p, off: p.off + end })) } : op
}

/** Moves the bytes of a file's extents in [from, to) into one new chunk (lib/tree/repack.ts). */
export interface RepackOp {
  type: 'repack'
  ino: number
  from: number
  to: number
  /** Of those extents. If the file has other ones, the op has no effect. */
  digest: Buffer
  chunk: ChunkRef
  /** See lib/vfs/content-identity.ts. Empty if the file kept changing. */
  identity: Buffer
}

export const IDENTITY_BYTES = 64

/** The chunks that an op adds to a file. */
export function chunksOf(op: Op): readonly ChunkRef[] {
  return op.type === 'content' ? op.chunks : op.type === 'repack' ? [op.chunk] : NO_CHUNKS
}

const NO_CHUNKS: readonly ChunkRef[] = []

/** The last writer has closed a file, and had nothing left to write that could have carried `Facts.isClosed`. It changes nothing. */
export interface CloseOp { type: 'close'; ino: number }

/** The name of the device that writes this log; the first op of each. */
export interface AuthorOp { type: 'author'; name: Buffer }

/** A log as far as it is known: the id of its incarnation. */
export interface NamedLog { id: Buffer; seq: number }

/**
 * A device whose incarnations end here (fencing.ts). `logs`: those that are known, and how much the writer has of each; `voters`:
 * the devices that say what they have. `isBack`: the device begins anew, and is waited for; else nobody waits for it.
 */
export interface AsideOp { type: 'aside'; device: Buffer; isBack: boolean; round: number; logs: NamedLog[]; voters: Buffer[] }

/**
 * Begins each entry of a log that all devices share (lib/order/quorum/): the ops behind it are a call of `session`, a number space of
 * `device`, where it was the call `number`. `place`: where the quorum has put it.
 */
export interface CallOp { type: 'call'; session: number; number: number; place: number; device: Buffer }

/**
 * In a shared log: a program wants a lock on a file, or lets go of it. `owner`: whom it belongs to, as the kernel numbers
 * processes and open files; `ask`: numbers the requests of a session, so that one which waits can be withdrawn.
 */
export interface LockOp {
  type: 'lock'
  ino: number
  owner: string
  isFlock: boolean
  mode: 'read' | 'write' | 'none' | 'withdraw'
  waits: boolean
  start: number
  /** Infinity: whatever the length of the file. */
  end: number
  pid: number
  ask: number
}

/** In a shared log: no call of a session counts from here on, and its locks are free. */
export interface EndOp { type: 'end'; session: number }

/** On a drive with a chain: a block that this device has found (lib/order/chain/block.ts). */
export interface BlockOp { type: 'block'; bytes: Buffer }

/** A salted hash of what a version of a file holds (lib/order/chain/stamps.ts). */
export interface StampOp { type: 'stamp'; ino: number; version: number; stamp: Buffer }

/** A change of the record files (lib/order/chain/records.ts). `data`: a record, of `append` alone. */
export interface RecordOp { type: 'record'; action: 'create' | 'append' | 'delete'; name: Buffer; data: Buffer }

/** value null: removed. */
export interface XattrOp extends SeenMode, Factual { type: 'xattr'; ino: number; name: Buffer; value: Buffer | null; mode?: number; ctime: Time }

export type Op = CreateOp | LinkOp | UnlinkOp | RenameOp | SetAttrOp | ContentOp | XattrOp | AuthorOp | AsideOp | CallOp | LockOp | EndOp | BlockOp | StampOp | RecordOp | RepackOp | CloseOp

export type BasedOp = CreateOp | LinkOp | UnlinkOp | RenameOp | ContentOp

export type FactualOp = BasedOp | SetAttrOp | XattrOp

/** Whether the op changes a file or folder, and so may have facts. */
export function isFactual(op: Op): op is FactualOp {
  return isBased(op) || op.type === 'setattr' || op.type === 'xattr'
}

export function isBased(op: Op): op is BasedOp {
  return op.type === 'content' || op.type === 'create' || op.type === 'rename' || op.type === 'unlink' || op.type === 'link'
}

const TYPE: Record<Op['type'], number> = { create: 1, link: 2, unlink: 3, rename: 4, setattr: 5, content: 6, xattr: 7, author: 8, aside: 9, call: 11, lock: 12, end: 13, block: 14, stamp: 15, record: 16, repack: 19, close: 21 }
/** A content op that appends: of a type of its own, for who does not know it must not take it for one that writes. */
const APPEND = 10
/** Not an op of its own: a basis, followed by the op that it belongs to. */
const BASIS = 17
/** The same for the rules, which precede the basis. Their flags are a uint, so later rules have room. */
const RULES = 18
/** The same for the facts, which precede the rules. */
const FACTS = 20
const BASED_TYPES = [TYPE.create, TYPE.link, TYPE.unlink, TYPE.rename, TYPE.content, APPEND]

const RECORD_ACTIONS = ['create', 'append', 'delete'] as const
const LOCK_MODES = ['none', 'read', 'write', 'withdraw'] as const
/** The root directory, which no name stands for. */
export const WHATEVER = 1

/** A device name as commit c1b247c took it from its environment, of which the beginning counts. */
const MAX_ENVIRONMENT_BYTES = 1 << 17

/** Translates inode numbers to what means the same on every device, and back. */
export interface InodeCodec {
  /** Index of the incarnation in the entry's table. */
  outgoing(incarnation: number): number
  incoming(index: number): number
}

/** The local index of an incarnation is the high part of an inode number or an op's id. */
export const INO_HIGH = 4294967296

function putIno(w: Writer, ino: number, codec: InodeCodec): void {
  w.uint(codec.outgoing(Math.floor(ino / INO_HIGH)))
  w.uint(ino >>> 0)
}

function getIno(r: Reader, codec: InodeCodec): number {
  const idx = codec.incoming(r.uint())
  const counter = r.uint()
  if (counter >= INO_HIGH) throw fail('EIO', 'log entry: an inode counter is out of range')
  return idx * INO_HIGH + counter
}

function putTime(w: Writer, t: Time): void {
  w.int(t.sec)
  w.uint(t.nsec)
}

function getTime(r: Reader): Time {
  const sec = r.nearestInt()
  const nsec = r.uint()
  if (nsec > 999_999_999) throw fail('EIO', 'log entry: a time is out of range')
  return { sec, nsec }
}

const HAS_VERSION = 2
const HAS_BESIDE = 4
const HAS_MOVED = 8

/** `flags`: of the op itself, below these two. */
function putFlags(w: Writer, flags: number, { version, beside }: SeenContent, codec: InodeCodec): void {
  w.byte(flags | (version === undefined ? 0 : HAS_VERSION) | (beside ? HAS_BESIDE : 0))
  if (version !== undefined) putIno(w, version, codec)
  if (beside) putBeside(w, beside, codec)
}

function getFlags(r: Reader, codec: InodeCodec): { flag: boolean; seen: SeenContent } {
  const bits = r.byte()
  const version = bits & HAS_VERSION ? { version: getIno(r, codec) } : {}
  return { flag: (bits & 1) === 1, seen: { ...version, ...(bits & HAS_BESIDE ? { beside: getBeside(r, codec) } : {}) } }
}

function putBeside(w: Writer, beside: readonly number[], codec: InodeCodec): void {
  w.uint(beside.length)
  for (const ino of beside) putIno(w, ino, codec)
}

function getBeside(r: Reader, codec: InodeCodec): number[] {
  return Array.from({ length: r.count(MAX_BESIDE) }, () => getIno(r, codec))
}

function putMoved(w: Writer, moved: readonly Lines[]): void {
  w.uint(moved.length)
  for (const { origin, len } of moved) { w.uint(origin); w.uint(len) }
}

function getMoved(r: Reader): Lines[] {
  return Array.from({ length: r.count(MAX_PIECES) }, () => ({ origin: r.uint(), len: r.uint() }))
}

/** Whether these can be the moved lines of an append of `size` bytes. */
export function areLinesOf(moved: readonly Lines[], size: number): boolean {
  return moved.every(({ origin, len }) => origin <= MAX_ORIGIN && len > 0) && moved.reduce((sum, { len }) => sum + len, 0) === size
}

/** Appends `op` to the batch that `w` holds. */
export function encodeOp(w: Writer, op: Op, codec: InodeCodec): void {
  if ('facts' in op && op.facts) {
    w.byte(FACTS)
    encodeFacts(w, op.facts, (id) => putIno(w, id, codec))
  }
  if ('formerMode' in op && op.formerMode !== undefined) {
    w.byte(RULES)
    encodeRules(w, op.rules ?? {}, (id) => putIno(w, id, codec), FORMER_MODE)
    w.uint(op.formerMode)
    w.uint(op.formerAcl ?? 0)
  } else if (isBased(op) && op.rules) {
    w.byte(RULES)
    encodeRules(w, op.rules, (id) => putIno(w, id, codec))
  }
  if ('basis' in op && op.basis) {
    w.byte(BASIS)
    encodeBasis(w, op.basis, (id) => putIno(w, id, codec))
  }
  w.byte(op.type === 'content' && op.appends ? APPEND : TYPE[op.type])
  switch (op.type) {
    case 'create':
      putIno(w, op.parent, codec)
      w.bytes(op.name)
      putIno(w, op.ino, codec)
      w.uint(op.mode); w.uint(op.uid); w.uint(op.gid); w.uint(op.rdev)
      putTime(w, op.time)
      w.bytes(op.target ?? EMPTY)
      w.uint(op.xattrs?.length ?? 0)
      for (const [name, value] of op.xattrs ?? []) { w.bytes(name); w.bytes(value) }
      return
    case 'link':
      putIno(w, op.ino, codec); putIno(w, op.parent, codec); w.bytes(op.name); putTime(w, op.time)
      return
    case 'unlink':
      putIno(w, op.parent, codec); w.bytes(op.name); putIno(w, op.ino, codec)
      putFlags(w, op.dir ? 1 : 0, op, codec)
      putTime(w, op.time)
      return
    case 'rename':
      putIno(w, op.parent, codec); w.bytes(op.name); putIno(w, op.ino, codec)
      putIno(w, op.newParent, codec); w.bytes(op.newName); putIno(w, op.over, codec)
      putFlags(w, op.exchange ? 1 : 0, op, codec)
      putTime(w, op.time)
      return
    case 'setattr': {
      putIno(w, op.ino, codec)
      w.byte((op.mode !== undefined ? 1 : 0) | (op.uid !== undefined ? 2 : 0) | (op.gid !== undefined ? 4 : 0) |
        (op.atime ? 8 : 0) | (op.mtime ? 16 : 0))
      if (op.mode !== undefined) w.uint(op.mode)
      if (op.uid !== undefined) w.uint(op.uid)
      if (op.gid !== undefined) w.uint(op.gid)
      if (op.atime) putTime(w, op.atime)
      if (op.mtime) putTime(w, op.mtime)
      putTime(w, op.ctime)
      return
    }
    case 'content': {
      putIno(w, op.ino, codec); putIno(w, op.base, codec)
      if (!op.appends) w.uint(op.cut === Infinity ? 0 : op.cut + 1)
      w.byte((op.unnamed ? 1 : 0) | (op.again ? 2 : 0) | (op.beside ? HAS_BESIDE : 0) | (op.moved ? HAS_MOVED : 0))
      if (op.again) w.uint(op.again)
      if (op.moved) putMoved(w, op.moved)
      if (op.beside) putBeside(w, op.beside, codec)
      w.uint(op.size)
      w.uint(op.chunks.length)
      for (const c of op.chunks) { w.fixed(c.id); w.fixed(c.h); w.uint(c.len) }
      w.uint(op.pieces.length)
      let at = 0
      for (const p of op.pieces) { w.int(p.off - at); w.uint(p.len); w.int(p.chunk); w.uint(p.coff); at = p.off + p.len }
      putTime(w, op.mtime); putTime(w, op.ctime)
      return
    }
    case 'xattr':
      putIno(w, op.ino, codec); w.bytes(op.name)
      w.byte((op.value ? 1 : 0) | (op.mode !== undefined ? 2 : 0))
      if (op.value) w.bytes(op.value)
      if (op.mode !== undefined) w.uint(op.mode)
      putTime(w, op.ctime)
      return
    case 'repack':
      putIno(w, op.ino, codec); w.uint(op.from); w.uint(op.to); w.fixed(op.digest)
      w.fixed(op.chunk.id); w.fixed(op.chunk.h); w.uint(op.chunk.len); w.bytes(op.identity)
      return
    case 'close': putIno(w, op.ino, codec); return
    case 'author': w.bytes(op.name); return
    case 'aside': encodeAside(w, op); return
    case 'call': w.uint(codec.outgoing(op.session)); w.uint(op.number); w.uint(op.place); w.fixed(op.device); return
    case 'end': w.uint(codec.outgoing(op.session)); return
    case 'block': w.bytes(op.bytes); return
    case 'stamp': putIno(w, op.ino, codec); putIno(w, op.version, codec); w.fixed(op.stamp); return
    case 'record': w.byte(RECORD_ACTIONS.indexOf(op.action)); w.bytes(op.name); w.bytes(op.data); return
    case 'lock':
      putIno(w, op.ino, codec)
      w.fixed(Buffer.from(op.owner, 'hex'))
      w.byte(LOCK_MODES.indexOf(op.mode) | (op.isFlock ? 4 : 0) | (op.waits ? 8 : 0))
      w.uint(op.start); w.uint(op.end === Infinity ? 0 : op.end); w.uint(op.pid); w.uint(op.ask)
      return
  }
}

export function encodeAside(w: Writer, op: AsideOp): void {
  w.fixed(op.device)
  w.byte(op.isBack ? 1 : 0)
  w.uint(op.round)
  w.uint(op.logs.length)
  for (const { id, seq } of op.logs) { w.fixed(id); w.uint(seq) }
  w.uint(op.voters.length)
  for (const voter of op.voters) w.fixed(voter)
}

export function decodeAside(r: Reader): AsideOp {
  const device = r.fixed(32)
  const isBack = r.byte() === 1
  const round = r.uint()
  const logs: NamedLog[] = []
  for (let n = r.count(MAX_ASIDE_LOGS); n > 0; n--) logs.push({ id: r.fixed(16), seq: r.uint() })
  const voters: Buffer[] = []
  for (let n = r.count(MAX_VOTERS); n > 0; n--) voters.push(r.fixed(32))
  return { type: 'aside', device, isBack, round, logs, voters }
}

/** Reads one op; EIO for anything that no encoder writes. */
export function decodeOp(r: Reader, codec: InodeCodec): Op {
  const type = r.byte()
  if (type !== FACTS) return decodeMarked(type, r, codec)
  const facts = decodeFacts(r, () => getIno(r, codec))
  const op = decodeMarked(r.byte(), r, codec)
  if (!isFactual(op)) throw fail('EIO', `log entry: a ${op.type} op cannot have facts`)
  op.facts = facts
  return op
}

function decodeMarked(type: number, r: Reader, codec: InodeCodec): Op {
  const flags = type === RULES ? r.uint() : undefined
  if (flags !== undefined && flags & FORMER_MODE) return decodeWithFormerMode(flags - FORMER_MODE, r, codec)
  const rules = flags === undefined ? undefined : decodeRules(flags, r, () => getIno(r, codec))
  if (rules) type = r.byte()
  const basis = type === BASIS ? decodeBasis(r, () => getIno(r, codec)) : undefined
  if (basis) type = r.byte()
  if (!rules && !basis) return decodeFields(type, r, codec)
  if (!BASED_TYPES.includes(type)) throw fail('EIO', `log entry: op type ${type} cannot have a basis or merge rules`)
  const op = decodeFields(type, r, codec) as BasedOp
  if (basis) op.basis = basis
  if (rules) op.rules = rules
  return op
}

function decodeWithFormerMode(flags: number, r: Reader, codec: InodeCodec): Op {
  const rules = flags === 0 ? undefined : decodeRules(flags, r, () => getIno(r, codec))
  const [formerMode, formerAcl, type] = [r.uint(), r.uint(), r.byte()]
  if (formerMode > 0o777 || rules?.revives || (type !== TYPE.setattr && type !== TYPE.xattr)) throw fail('EIO', 'log entry: unknown merge rules')
  return { ...decodeFields(type, r, codec) as SetAttrOp | XattrOp, formerMode, ...(formerAcl !== 0 && { formerAcl }), ...(rules && { rules }) }
}

function decodeFields(type: number, r: Reader, codec: InodeCodec): Op {
  switch (type) {
    case 1: {
      const parent = getIno(r, codec)
      const name = getName(r)
      const ino = getIno(r, codec)
      const mode = getMode(r), uid = getU32(r), gid = getU32(r), rdev = getU32(r)
      const time = getTime(r)
      const target = r.bytes(MAX_SYMLINK_BYTES)
      const count = r.count(MAX_CREATE_XATTRS)
      const xattrs: [Buffer, Buffer][] = []
      for (let i = 0; i < count; i++) xattrs.push([r.bytes(MAX_XATTR_NAME_BYTES), r.bytes(MAX_XATTR_VALUE_BYTES)])
      return { type: 'create', parent, name, ino, mode, uid, gid, rdev, time, ...(target.length ? { target } : {}), ...(count ? { xattrs } : {}) }
    }
    case 2: return { type: 'link', ino: getIno(r, codec), parent: getIno(r, codec), name: getName(r), time: getTime(r) }
    case 3: {
      const parent = getIno(r, codec), name = getName(r), ino = getIno(r, codec)
      const { flag: dir, seen } = getFlags(r, codec)
      return { type: 'unlink', parent, name, ino, dir, time: getTime(r), ...seen }
    }
    case 4: {
      const parent = getIno(r, codec), name = getName(r), ino = getIno(r, codec)
      const newParent = getIno(r, codec), newName = getName(r), over = getIno(r, codec)
      const { flag: exchange, seen } = getFlags(r, codec)
      return { type: 'rename', parent, name, ino, newParent, newName, over, exchange, time: getTime(r), ...seen }
    }
    case 5: {
      const ino = getIno(r, codec)
      const mask = r.byte()
      const op: SetAttrOp = { type: 'setattr', ino, ctime: { sec: 0, nsec: 0 } }
      if (mask & 1) op.mode = getPermissions(r)
      if (mask & 2) op.uid = getU32(r)
      if (mask & 4) op.gid = getU32(r)
      if (mask & 8) op.atime = getTime(r)
      if (mask & 16) op.mtime = getTime(r)
      op.ctime = getTime(r)
      return op
    }
    case 6: case APPEND: {
      const ino = getIno(r, codec), base = getIno(r, codec)
      const appends = type === APPEND
      const cut = appends ? 0 : r.uint()
      const flags = r.byte()
      const unnamed = (flags & 1) !== 0
      const again = appends && flags & 2 ? r.uint() : 0
      if (again > MAX_ORIGIN) throw fail('EIO', 'log entry: the origin of a reapplied operation is out of range')
      const moved = appends && flags & HAS_MOVED ? getMoved(r) : undefined
      const beside = flags & HAS_BESIDE ? { beside: getBeside(r, codec) } : {}
      const size = r.uint()
      if (size > MAX_FILE_BYTES) throw fail('EIO', 'log entry: a file size is out of range')
      if (moved && !areLinesOf(moved, size)) throw fail('EIO', 'log entry: the moved lines do not match their append')
      const chunks: ChunkRef[] = []
      for (let n = r.count(MAX_PIECES); n > 0; n--) chunks.push({ id: r.fixed(32), h: r.fixed(32), len: chunkLength(r) })
      const pieces: Piece[] = []
      let at = 0
      for (let n = r.count(MAX_PIECES); n > 0; n--) {
        const off = at + r.int(), len = r.uint(), chunk = r.int(), coff = r.uint()
        if (off < (appends ? at : 0) || len === 0 || chunk < -1 || chunk >= chunks.length) throw fail('EIO', 'log entry: a piece is out of range')
        if (chunk >= 0 && coff + len > chunks[chunk]!.len) throw fail('EIO', 'log entry: a piece lies outside its chunk')
        pieces.push({ off, len, chunk, coff })
        at = off + len
      }
      return { type: 'content', ino, base, cut: cut === 0 ? Infinity : cut - 1, size, chunks, pieces, mtime: getTime(r), ctime: getTime(r), ...(unnamed ? { unnamed } : {}), ...(appends ? { appends } : {}), ...(again ? { again } : {}), ...(moved && { moved }), ...beside }
    }
    case 7: {
      const ino = getIno(r, codec), name = r.bytes(MAX_XATTR_NAME_BYTES)
      const mask = r.byte()
      const value = mask & 1 ? r.bytes(MAX_XATTR_VALUE_BYTES) : null
      const mode = mask & 2 ? getPermissions(r) : undefined
      return { type: 'xattr', ino, name, value, ...(mode !== undefined ? { mode } : {}), ctime: getTime(r) }
    }
    case 8: return { type: 'author', name: r.bytes(MAX_ENVIRONMENT_BYTES).subarray(0, MAX_DEVICE_NAME_BYTES) }
    case 9: return decodeAside(r)
    case 11: return { type: 'call', session: codec.incoming(r.uint()), number: r.uint(), place: r.uint(), device: r.fixed(32) }
    case 12: {
      const ino = getIno(r, codec), owner = r.fixed(8).toString('hex'), bits = r.byte()
      const start = r.uint(), end = r.uint(), pid = r.uint(), ask = r.uint()
      return {
        type: 'lock', ino, owner, isFlock: (bits & 4) !== 0, mode: LOCK_MODES[bits & 3]!, waits: (bits & 8) !== 0,
        start, end: end === 0 ? Infinity : end, pid, ask,
      }
    }
    case 13: return { type: 'end', session: codec.incoming(r.uint()) }
    case 14: return { type: 'block', bytes: r.bytes(MAX_BLOCK_BYTES) }
    case 15: return { type: 'stamp', ino: getIno(r, codec), version: getIno(r, codec), stamp: r.fixed(32) }
    case 16: {
      const action = RECORD_ACTIONS[r.byte()]
      if (!action) throw fail('EIO', 'log entry: unknown record action')
      return { type: 'record', action, name: r.bytes(MAX_RECORD_NAME_BYTES), data: r.bytes(RECORD_BYTES) }
    }
    case 19: {
      const ino = getIno(r, codec), from = r.uint(), to = r.uint(), digest = r.fixed(DIGEST_BYTES)
      if (from >= to || to > MAX_FILE_BYTES) throw fail('EIO', 'log entry: a repacked range is invalid')
      return { type: 'repack', ino, from, to, digest, chunk: { id: r.fixed(32), h: r.fixed(32), len: chunkLength(r) }, identity: r.bytes(IDENTITY_BYTES) }
    }
    case 21: return { type: 'close', ino: getIno(r, codec) }
    default: throw fail('EIO', `log entry: unknown op type ${type}`)
  }
}

/** What no program could have given would break whoever shows it. */
function getName(r: Reader): Buffer {
  const name = r.bytes(MAX_NAME_BYTES)
  if (nameFault(name)) throw fail('EIO', 'log entry: invalid name')
  return name
}

function getMode(r: Reader): number {
  const mode = r.uint()
  if (!isMode(mode)) throw fail('EIO', 'log entry: invalid mode')
  return mode
}

/** The API of commit c1b247c took any integer for the following two: read as the nearest that there is. */
function getU32(r: Reader): number { return Math.min(r.uint(), MAX_U32) }

function getPermissions(r: Reader): number { return r.uint() % 0o10000 }

function chunkLength(r: Reader): number {
  const len = r.uint()
  if (len < 1 || len > MAX_CHUNK_BYTES) throw fail('EIO', 'log entry: invalid chunk length')
  return len
}

const EMPTY = Buffer.alloc(0)
