/**
 * Works out which files the late ops of a removed device have written, and what they contain. The ops are laid over the
 * present tree in memory, without the merge rules, so nothing that a thief has signed can change the tree. The same serves
 * for the ops that a restored store has left in a mailbox.
 */
import type { Time } from '../clock.js'
import { writtenAt, type ChunkRef, type ContentOp, type Op, type RenameOp } from '../log/ops.js'
import { ROOT_INO, S_IFMT, S_IFREG, type Inode } from '../tree/inode.js'
import type { Extent } from '../tree/rows.js'
import type { Tree } from '../tree/tree.js'
import { xattrsOf, type Xattr } from '../tree/writer/original.js'

export interface Run {
  off: number
  len: number
  chunk: ChunkRef
  coff: number
}

interface Place {
  parent: number
  name: Buffer
}

export interface LateFile {
  ino: number
  /** Undefined if neither the tree nor the ops have a name for it. Empty if it was deleted. */
  places: Place[] | undefined
  /** The number of its hard links. `places` has more if the ops and other devices have both renamed it. */
  links: number
  /** By name in Latin-1. */
  xattrs: Map<string, Buffer>
  mode: number
  uid: number
  gid: number
  mtime?: Time
  target?: Buffer | undefined
  /** Set once an op has written to it. The runs are sorted, and do not overlap. */
  content?: { size: number; runs: Run[] }
  /** The ops have changed only a part of it, and the version that they changed is no longer in the tree. */
  isMixed?: boolean
  /** The id of the last op that has written to it, if the caller gives ids. */
  version?: number | undefined
}

/** Describes ops from another history of a log, in which the same numbers may stand for other files and versions. */
export interface Fork {
  /** Whether an inode number or a version may come from an op that is missing. */
  isAmbiguous(id: number): boolean
  /** Undefined if this device no longer has that version. */
  contentAt(inode: Inode, version: number): { size: number; extents: Extent[] } | undefined
}

export class LateFiles {
  readonly #tree: Tree
  readonly #fork: Fork | undefined
  readonly #files = new Map<number, LateFile>()

  constructor(tree: Tree, fork?: Fork) {
    this.#tree = tree
    this.#fork = fork
  }

  /** The files with content and the symlinks that the ops have written, and have not deleted again. */
  get written(): LateFile[] {
    return [...this.#files.values()].filter(
      ({ places, mode, content, target }) =>
        places?.length !== 0 && (target !== undefined || ((mode & S_IFMT) === S_IFREG && (content?.size ?? 0) > 0)),
    )
  }

  /**
   * The name of one hard link of a file, and the folders above it. It ends below the root, at a folder that is not known, or
   * where a thief has made the folders contain each other.
   */
  *upwards(file: LateFile, link = 0): Generator<{ ino: number; name: Buffer }> {
    const passed = new Set([ROOT_INO])
    for (let at = file; !passed.has(at.ino);) {
      const place = at.places?.[at === file ? link : 0]
      yield { ino: at.ino, name: place?.name ?? Buffer.from(`unnamed-${at.ino}`) }
      passed.add(at.ino)
      if (place) at = this.#file(place.parent)
    }
  }

  pathOf(file: LateFile): string {
    return [...this.upwards(file)].reduce((path, { name }) => `/${name.toString()}${path}`, '')
  }

  /** The ops of a fork need their `id`. */
  apply(op: Op, id?: number): void {
    switch (op.type) {
      case 'create': {
        const { ino, parent, name, mode, uid, gid, target, time } = op
        const places = [{ parent, name: Buffer.from(name) }]
        const attributes = { mode, uid, gid, mtime: time, xattrs: byName(op.xattrs ?? []) }
        this.#files.set(ino, { ino, places, links: 1, ...attributes, target, content: { size: 0, runs: [] } })
        return
      }
      case 'link':
        this.#file(op.ino).links++
        return this.#name(op.ino, op)
      case 'unlink':
        this.#file(op.ino).links--
        return this.#unname(op.ino, op)
      case 'rename':
        return this.#rename(op)
      case 'content':
        return this.#write(this.#file(op.ino), op, id)
      case 'setattr': {
        const file = this.#file(op.ino)
        if (op.mode !== undefined) file.mode = (file.mode & S_IFMT) | op.mode
        if (op.mtime) file.mtime = op.mtime
        file.uid = op.uid ?? file.uid
        file.gid = op.gid ?? file.gid
        return
      }
      case 'xattr': {
        const file = this.#file(op.ino)
        if (op.mode !== undefined) file.mode = (file.mode & S_IFMT) | op.mode
        if (op.value) file.xattrs.set(op.name.toString('latin1'), Buffer.from(op.value))
        else file.xattrs.delete(op.name.toString('latin1'))
      }
    }
  }

  #file(ino: number): LateFile {
    const known = this.#files.get(ino)
    if (known) return known
    const tree = this.#tree
    const inode = this.#inode(ino)
    const { mode, uid, gid } = inode ?? { ...tree.get(ROOT_INO)!, mode: S_IFREG | 0o600 }
    // The history keeps the last name of a file that has been deleted or replaced since.
    const entries = inode ? (inode.nlink > 0 ? tree.rows.namesOf(inode) : [tree.rows.orphan(ino)]) : []
    const places = entries.flatMap((entry) =>
      entry?.name.length ? { parent: entry.parent, name: tree.openName(entry.key, entry.name) } : [],
    )
    const [links, xattrs] = [places.length, byName(inode ? xattrsOf(tree, inode) : [])]
    const file: LateFile = { ino, places: links > 0 ? places : undefined, links, xattrs, mode, uid, gid }
    this.#files.set(ino, file)
    return file
  }

  #inode(ino: number): Inode | undefined {
    return this.#fork?.isAmbiguous(ino) ? undefined : this.#tree.get(ino)
  }

  #name(ino: number, { parent, name }: Place): void {
    const file = this.#file(ino)
    file.places = [{ parent, name: Buffer.from(name) }, ...(file.places ?? [])]
  }

  #unname(ino: number, { parent, name }: Place): void {
    const file = this.#file(ino)
    file.places = file.places?.filter((place) => place.parent !== parent || !place.name.equals(name)) ?? []
  }

  #rename(op: RenameOp): void {
    const to = { parent: op.newParent, name: op.newName }
    this.#unname(op.ino, op)
    this.#name(op.ino, to)
    if (op.over <= ROOT_INO) return
    this.#unname(op.over, to)
    if (op.exchange) this.#name(op.over, op)
    else this.#file(op.over).links--
  }

  #write(file: LateFile, given: ContentOp, id: number | undefined): void {
    // A missing op, or one by another device, may have changed the file in between.
    if (this.#fork && file.content && given.base !== (file.version ?? 0)) file.isMixed = true
    const content = (file.content ??= this.#baseOf(file, given))
    if (this.#fork && (given.basis?.file?.size ?? content.size) !== content.size) file.isMixed = true
    file.version = id
    const op = writtenAt(given, content.size)
    const { runs } = content
    if (op.cut === 0) file.isMixed = false
    replace(runs, op.cut, Infinity)
    for (const { off, len, chunk, coff } of op.pieces)
      replace(runs, off, off + len, chunk >= 0 ? { off, len, chunk: op.chunks[chunk], coff } : undefined)
    replace(runs, op.size, Infinity)
    content.size = op.size
    file.mtime = op.mtime
  }

  #baseOf(file: LateFile, op: ContentOp): { size: number; runs: Run[] } {
    const { rows } = this.#tree
    const inode = this.#fork?.isAmbiguous(op.base) ? undefined : this.#inode(file.ino)
    file.isMixed = inode?.version !== op.base
    if (!inode?.isFile || op.cut === 0) return { size: 0, runs: [] }
    const earlier = file.isMixed ? this.#fork?.contentAt(inode, op.base) : undefined
    if (earlier) file.isMixed = false
    const { size, extents } = earlier ?? { size: inode.size, extents: rows.allExtents(inode.ino) }
    return { size, runs: extents.map((extent) => ({ ...extent, chunk: rows.chunks.identity(extent.chunk)! })) }
  }
}

function byName(xattrs: readonly Xattr[]): Map<string, Buffer> {
  return new Map(xattrs.map(([name, value]) => [name.toString('latin1'), Buffer.from(value)]))
}

/** Removes the bytes from `from` to `to`, and puts `run` there. */
function replace(runs: Run[], from: number, to: number, run?: Run): void {
  let [start, high] = [0, runs.length]
  while (start < high) {
    const middle = (start + high) >>> 1
    if (runs[middle].off + runs[middle].len <= from) start = middle + 1
    else high = middle
  }
  let end = start
  while (end < runs.length && runs[end].off < to) end++
  const kept = run ? [run] : []
  if (end > start) {
    const [first, last] = [runs[start], runs[end - 1]]
    const skipped = to - last.off
    if (first.off < from) kept.unshift({ ...first, len: from - first.off })
    if (skipped < last.len) kept.push({ ...last, off: to, len: last.len - skipped, coff: last.coff + skipped })
  }
  runs.splice(start, end - start, ...kept)
}
