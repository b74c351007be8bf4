/**
 * The read-only operations on the folders in `.dfs/at` (docs/reference/history.md#past-folders).
 *
 * The past changes when a device that was away brings older changes. The kernel therefore keeps names, attributes and
 * listings for only a second, and pages only while a file is open.
 */
import type { Drive } from '../lib/drive.js'
import { fail, isDfsError, type DfsError } from '../lib/errors.js'
import { Reading } from '../lib/file/reading.js'
import { ROOT_INO, S_IFDIR, type Inode } from '../lib/tree/inode.js'
import type { ContentThen } from '../lib/tree/past.js'
import { Alarm } from '../lib/util/alarm.js'
import { BoundedMap } from '../lib/util/bounded-map.js'
import { parseTime } from '../lib/util/parse-time.js'
import { firstEndingAfter } from '../lib/util/search.js'
import * as E from './errno.js'
import type { Attr, DirSink, Errno, Interrupt, Notifier, Opened, Reply } from './operations.js'
import { PastNodes, type View } from './past-nodes.js'

export const TTL_SECONDS = 1
/** A name such as `3d` keeps its meaning until it has been unused for this long, so that one command sees one time. */
const UNUSED_MS = 2000
const MAX_VIEWS = 1024
const SEEK_DATA = 3
const SEEK_HOLE = 4
const DOT = Buffer.from('.')
const DOTDOT = Buffer.from('..')
/** As in filesystem.ts: the cookies 1 and 2 follow '.' and '..'. */
const COOKIE_BASE = 2

export type PastDrive = Pick<Drive, 'tree' | 'pastFolders' | 'reader' | 'clock' | 'timers'>

export class PastFiles {
  notifier: Notifier | undefined
  readonly #drive: PastDrive
  readonly #waitMs: number | undefined
  readonly #nodes: PastNodes
  readonly #views = new BoundedMap<string, View>(MAX_VIEWS)
  readonly #handles = new Map<number, { view: View; content: ContentThen }>()
  #nextHandle: number
  /** The directories whose listings the kernel has cached. */
  readonly #listed = new Set<number>()
  readonly #expiry: Alarm

  /** `waitMs`: how long a read waits for content from other devices. The kernel may still have nodes and handles of each earlier `generation`. */
  constructor(drive: PastDrive, waitMs: number | undefined, generation = 0) {
    this.#nodes = new PastNodes(generation)
    this.#nextHandle = generation * 2 ** 32 + 1
    this.#drive = drive
    this.#waitMs = waitMs
    this.#expiry = new Alarm(drive.timers)
  }

  close(): void {
    this.#expiry.close()
  }

  /** Looks up a name in `.dfs/at`. Fails with ENOENT if it is not a time, and with ENODATA if history does not have it. */
  async lookupTime(name: string): Promise<Attr | Errno> {
    const { clock, timers, pastFolders, tree } = this.#drive
    let view = this.#views.touch(name)
    if (!view || (view.openFiles === 0 && timers.nowMs() - view.usedMs > UNUSED_MS)) {
      const atMs = timeOf(name, Math.floor(clock.nowMs()))
      if (view?.atMs !== atMs) view = { atMs, slots: new Map(), usedMs: 0, openFiles: 0 }
      view.usedMs = timers.nowMs()
      this.#views.set(name, view)
    }
    try {
      await pastFolders.prepare(view.atMs)
    } catch (error) {
      this.#views.delete(name)
      if (isDfsError(error, 'ENOENT') || isDfsError(error, 'EINVAL')) return E.ENODATA
      throw error
    }
    view.usedMs = timers.nowMs()
    return this.#attr(view, tree.get(ROOT_INO)!, ROOT_INO)
  }

  lookup(parent: number, name: Buffer): Reply<Attr> {
    return this.#with(parent, async (view, dir, dirIno) => {
      if (!dir.isDir) return E.ENOTDIR
      const ino = await this.#drive.pastFolders.lookup(view.atMs, dirIno, name)
      const inode = this.#drive.tree.get(ino)
      if (!inode) throw notFound()
      return this.#attr(view, inode, ino)
    })
  }

  getattr(node: number): Reply<Attr> {
    return this.#with(node, async (view, inode, ino) => ({ ...(await this.#attr(view, inode, ino)), ino: node }))
  }

  /** Runs `use` with the present inode of a node, for what has no history. */
  withInode<T>(node: number, use: (inode: Inode) => Reply<T>): Reply<T> {
    return this.#with(node, (_view, inode) => use(inode))
  }

  /** The kernel checks the access ACL instead of the mode. */
  acl(node: number): Reply<Buffer> {
    return this.#with(
      node,
      async ({ atMs }, inode) => (await this.#drive.pastFolders.permissions(atMs, inode)).acl ?? E.ENODATA,
    )
  }

  /** `above`: the node of `.dfs/at`. */
  readdir(node: number, cookie: number, sink: DirSink, above: number): Reply<0> {
    return this.#with<0>(node, async (view, dir, dirIno): Promise<Errno> => {
      if (!dir.isDir) return E.ENOTDIR
      const { tree, pastFolders } = this.#drive
      const entries = await pastFolders.list(view.atMs, dirIno, Math.max(0, cookie - COOKIE_BASE))
      this.#expireListing(node)
      if (!addDots(sink, cookie, node, dir.ino === ROOT_INO ? above : this.#nodes.nodeOf(view, dir.parent))) return 0
      for (const { name, ino, cookie: next } of entries) {
        const inode = tree.get(ino)
        if (!inode && !pastFolders.reaches(view.atMs)) return E.ESTALE
        if (inode && !sink.add(name, this.#nodes.nodeOf(view, ino), inode.mode, next + COOKIE_BASE)) break
      }
      return 0
    })
  }

  /** Opens a file for reading. Fails with ENODATA if history does not have that version. */
  open(node: number): Reply<Opened> {
    return this.#with<Opened>(node, async (view, inode) => {
      if (!inode.isFile) return E.EISDIR
      const content = await this.#drive.pastFolders.content(view.atMs, inode.ino)
      if (!content) return E.ENODATA
      view.openFiles++
      this.#handles.set(this.#nextHandle, { view, content })
      return { fh: this.#nextHandle++, endsQuietly: true }
    })
  }

  release(fh: number): 0 {
    const view = this.#handles.get(fh)?.view
    if (!view) return 0
    this.#handles.delete(fh)
    view.openFiles--
    view.usedMs = this.#drive.timers.nowMs()
    return 0
  }

  read(fh: number, offset: number, size: number, signal: Interrupt): Reply<Buffer[]> {
    const handle = this.#handles.get(fh)
    if (!handle) return E.EIO
    if (!this.#drive.pastFolders.reaches(handle.view.atMs)) return E.ESTALE
    const read = this.#drive.reader.startThen(handle.content, offset, size, this.#waitMs)
    if (!(read instanceof Reading)) return read
    signal.onInterrupt(() => read.cancel())
    return read.done
  }

  lseek(fh: number, offset: number, whence: number): Reply<{ offset: number }> {
    const content = this.#handles.get(fh)?.content
    if (!content) return E.EIO
    if (whence !== SEEK_DATA && whence !== SEEK_HOLE) return E.EINVAL
    if (offset < 0 || offset >= content.size) return E.ENXIO
    const { extents } = content
    let i = firstEndingAfter(extents, offset)
    if (whence === SEEK_DATA) return i < extents.length ? { offset: Math.max(offset, extents[i].off) } : E.ENXIO
    let end = offset
    for (; i < extents.length && extents[i].off <= end; i++) end = extents[i].off + extents[i].len
    return { offset: end }
  }

  /**
   * Fails with ESTALE once history no longer reaches the time of the node. `ino` is the number at that time, which
   * differs from `inode.ino` for a directory that has since been merged into another.
   */
  #with<T>(node: number, use: (view: View, inode: Inode, ino: number) => Reply<T>): Reply<T> {
    const { tree, pastFolders, timers } = this.#drive
    const found = this.#nodes.find(node)
    const inode = found && tree.get(found.ino)
    if (!inode || !pastFolders.reaches(found.view.atMs)) return E.ESTALE
    const { view } = found
    view.usedMs = timers.nowMs()
    const reply = use(view, inode, found.ino)
    if (!(reply instanceof Promise)) return reply
    return reply.then((result) => {
      view.usedMs = timers.nowMs()
      return result
    })
  }

  async #attr(view: View, inode: Inode, ino: number): Promise<Attr> {
    const then = await this.#drive.pastFolders.attributes(view.atMs, inode)
    const { mode, uid, gid } = await this.#drive.pastFolders.permissions(view.atMs, inode)
    const { mtime, mtimeNs } = then
    const times = { atime: mtime, atimeNs: mtimeNs, ctime: mtime, ctimeNs: mtimeNs }
    return {
      ino: this.#nodes.nodeOf(view, ino),
      mode,
      uid,
      gid,
      rdev: inode.rdev,
      ...then,
      ...times,
      ttlSeconds: TTL_SECONDS,
    }
  }

  /** The kernel keeps a listing until it is invalidated. */
  #expireListing(node: number): void {
    this.#listed.add(node)
    if (this.#expiry.isSet) return
    this.#expiry.after(TTL_SECONDS * 1000, () => {
      for (const listed of this.#listed) this.notifier?.invalInode(listed, 0, 0)
      this.#listed.clear()
    })
  }
}

/** Adds '.' and '..' if they come after `cookie`. Returns false if the reply is full. */
export function addDots(sink: DirSink, cookie: number, node: number, parent: number): boolean {
  return (cookie >= 1 || sink.add(DOT, node, S_IFDIR, 1)) && (cookie >= 2 || sink.add(DOTDOT, parent, S_IFDIR, 2))
}

/** The kernel would cache an ENOENT that a lookup returns. It does not cache one that is thrown. */
export function notFound(): DfsError {
  return fail('ENOENT', 'no such file or directory')
}

function timeOf(name: string, nowMs: number): number {
  try {
    return Math.floor(parseTime(name, nowMs))
  } catch (error) {
    throw isDfsError(error, 'USAGE') ? notFound() : error
  }
}
