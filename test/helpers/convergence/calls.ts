/**
 * Single system calls, as the ops that lib/vfs/posix.ts makes of them. A call returns false if the kernel would refuse
 * it. A file is a path, the index of a conflict copy in the root, `tmp` for the device's own temporary name, or `@` for
 * the file that the device has open. A write takes the number of its text.
 */
import type { Time } from '../../../lib/clock.js'
import type { ContentOp, Op } from '../../../lib/log/ops.js'
import { ACL_ACCESS } from '../../../lib/tree/acl.js'
import { isConflictName } from '../../../lib/tree/conflict-name.js'
import { NEVER_LINKED, ROOT_INO, S_IFDIR, S_IFREG, type Inode } from '../../../lib/tree/inode.js'
import { opsIntroducing } from '../../../lib/tree/introduce.js'
import type { Device } from './device.js'
import { repackOf } from './repacks.js'

export const LINE_BYTES = 10
export const ATTRIBUTE = Buffer.from('user.a')

type Call = (d: Device, file: string, argument: string) => boolean

interface Found {
  place?: { parent: number; name: Buffer }
  inode?: Inode | undefined
}

export const timeOf = (d: Device): Time => ({ sec: Math.floor(d.clockMs / 1000), nsec: 0 })
const attributes = (d: Device, mode: number) => ({ ino: d.newIno(), mode, uid: 0, gid: 0, rdev: 0, time: timeOf(d) })

export function find(d: Device, file: string): Found {
  const { tree } = d
  let inode = tree.get(file === '@' ? d.handle : ROOT_INO)
  if (file === '@') return { inode }
  if (/^\d/.test(file)) {
    const copies: string[] = []
    tree.list(inode!, 0, (name) => !isConflictName(name) || copies.push(name.toString()) > 0)
    return Number(file) < copies.length ? find(d, copies.sort()[Number(file)]) : {}
  }
  let place
  for (const name of file.split('/')) {
    if (!inode?.isDir) return {}
    place = { parent: inode.ino, name: Buffer.from(name === 'tmp' ? `tmp${d.id}` : name) }
    inode = tree.get(tree.lookup(inode, place.name))
  }
  return { place, inode }
}

function succeeded(outcome: string): true {
  if (outcome !== '') throw new Error(`a valid call was refused with ${outcome}`)
  return true
}

function submit(d: Device, op: Op, inode?: Inode): true {
  d.saves.add(d.tree, op)
  const isLocal = inode && inode.flags & NEVER_LINKED
  return succeeded(isLocal ? d.applier.apply(op, d.nextId, d.chunkNumber) : d.engine.submitNow(op))
}

function making(mode: number): Call {
  return (d, file) => {
    const { place, inode } = find(d, file)
    return !!place && !inode && submit(d, { type: 'create', ...place, ...attributes(d, mode) })
  }
}

function writing(fields: (size: number) => Partial<ContentOp>): Call {
  return (d, file, text) => {
    const { place, inode } = find(d, file)
    if (!inode?.isFile) return false
    // A released build notes no names.
    if (place) d.applier.notes.found?.(inode, place.parent, place.name)
    const h = Buffer.alloc(32, Number(text))
    const op: ContentOp = {
      type: 'content',
      ino: inode.ino,
      base: inode.version,
      cut: Infinity,
      size: LINE_BYTES,
      chunks: [{ id: h, h, len: LINE_BYTES }],
      pieces: lineAt(0),
      mtime: timeOf(d),
      ctime: timeOf(d),
      unnamed: inode.nlink === 0 && !d.tree.isPutAway(inode),
      ...fields(inode.size),
    }
    const size = op.size + (op.appends ? inode.size : 0)
    submit(d, op, inode)
    if (d.tree.get(op.ino)?.size !== size) throw new Error('a write has not reached its file')
    return true
  }
}

function lineAt(off: number): ContentOp['pieces'] {
  return [{ off, len: LINE_BYTES, chunk: 0, coff: 0 }]
}

function renaming(exchange: boolean): Call {
  return (d, file, target) => {
    const { tree } = d
    const [{ place, inode }, { place: to, inode: over }] = [find(d, file), find(d, target)]
    if (!place || !to || !inode || inode === over || tree.isWithin(tree.get(to.parent)!, inode)) return false
    if (exchange && (!over || tree.isWithin(tree.get(place.parent)!, over))) return false
    if (!exchange && over && (over.isDir !== inode.isDir || !tree.rows.isEmptyDir(over.ino))) return false
    const names = { ...place, newParent: to.parent, newName: to.name }
    return submit(d, { type: 'rename', ...names, ino: inode.ino, over: over?.ino ?? 0, exchange, time: timeOf(d) })
  }
}

function open(d: Device, ino: number | undefined): boolean {
  const former = d.handle
  if (ino === undefined || ino === former) return false
  d.handle = ino
  d.free(former)
  return true
}

export const CALLS: Record<string, Call> = {
  create: making(S_IFREG | 0o644),
  mkdir: making(S_IFDIR | 0o755),
  mkprivate: making(S_IFDIR | 0o700),
  write: writing(() => ({ cut: 0 })),
  patch: writing((size) => ({ size: Math.max(size, LINE_BYTES) })),
  append: writing(() => ({ appends: true })),
  /** Appends something other than lines. */
  download: writing((size) => ({ size: size + LINE_BYTES, pieces: lineAt(size), isRaw: true })),
  empty: writing(() => ({ cut: 0, size: 0, chunks: [], pieces: [] })),
  /** Cuts off the last line. */
  shorten: writing((size) => {
    const cut = Math.max(0, size - LINE_BYTES)
    return { cut, size: cut, chunks: [], pieces: [] }
  }),
  /** Repacks the first extents, up to the given number. */
  repack(d, file, count) {
    const op = repackOf(d, find(d, file).inode, Number(count))
    return !!op && submit(d, op)
  },
  mv: renaming(false),
  swap: renaming(true),
  rm(d, file) {
    const { place, inode } = find(d, file)
    if (!place || !inode || !d.tree.rows.isEmptyDir(inode.ino)) return false
    return submit(d, { type: 'unlink', ...place, ino: inode.ino, dir: inode.isDir, time: timeOf(d) })
  },
  ln(d, file, target) {
    const [{ inode }, { place, inode: there }] = [find(d, file), find(d, target)]
    if (!inode?.isFile || !place || there) return false
    const op: Op = { type: 'link', ino: inode.ino, ...place, time: timeOf(d) }
    if (inode.nlink > 0 || d.tree.isPutAway(inode)) return submit(d, op)
    if (!(inode.flags & NEVER_LINKED)) return false
    d.saves.add(d.tree, op)
    const ops = () => opsIntroducing(d.tree, inode, place.parent, place.name, d.nextId, op.facts)
    return succeeded(d.engine.introduce((id) => d.applier.apply(op, id, d.chunkNumber), ops))
  },
  chmod(d, file, mode) {
    const { inode } = find(d, file)
    return !!inode && submit(d, { type: 'setattr', ino: inode.ino, mode: Number(mode), ctime: timeOf(d) }, inode)
  },
  chown(d, file, uid) {
    const { inode } = find(d, file)
    return !!inode && submit(d, { type: 'setattr', ino: inode.ino, uid: Number(uid), ctime: timeOf(d) }, inode)
  },
  /** Lets only the owner and one other user read the file. */
  share(d, file, uid) {
    const { inode } = find(d, file)
    const entries = [2, 0, 1, 6, 0, 0, 2, 4, Number(uid), 0, 4, 0, 0, 0, 16, 4, 0, 0, 32, 0, 0, 0]
    const acl = { name: ACL_ACCESS, value: Buffer.from(Uint16Array.from(entries).buffer), mode: 0o640 }
    return !!inode && submit(d, { type: 'xattr', ino: inode.ino, ...acl, ctime: timeOf(d) }, inode)
  },
  setxattr(d, file, length) {
    const { inode } = find(d, file)
    const [name, value] = [ATTRIBUTE, Buffer.alloc(Number(length))]
    return !!inode && submit(d, { type: 'xattr', ino: inode.ino, name, value, ctime: timeOf(d) }, inode)
  },
  open: (d, file) => open(d, find(d, file).inode?.ino),
  tmpfile(d) {
    const { ino } = d.tree.createUnlinked(attributes(d, S_IFREG | 0o600))
    d.saves.recorder.created(ino, timeOf(d).sec, d.saves.program)
    return open(d, ino)
  },
  /** The time has passed in which the reuse of a name counts as a save. */
  forget: (d) => (d.saves.recorder.forget(), true),
  /** The following calls come from a program that has opened no file, such as a download. */
  stranger: (d) => (d.saves.switchTo('stranger'), true),
  /** They come from a program that has opened every file, as they do at the start. */
  editor: (d) => (d.saves.switchTo('editor'), true),
  close: (d) => open(d, 0),
}
