/**
 * Works out which files the late ops of a removed device have written, and what they contain. The ops are laid over the
 * present tree in memory, without the merge rules, so nothing that a thief has signed can change the tree.
 */
import type { Time } from '../clock.js'
import { writtenAt, type ChunkRef, type ContentOp, type Op, type RenameOp } from '../log/ops.js'
import { ROOT_INO, S_IFMT, S_IFREG } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'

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
  mode: number
  uid: number
  gid: number
  mtime?: Time
  target?: Buffer | undefined
  /** Set once an op has written to it. The runs are sorted, and do not overlap. */
  content?: { size: number; runs: Run[] }
  /** The ops have changed only a part of it, and the version that they changed is no longer in the tree. */
  isMixed?: boolean
}

export class LateFiles {
  readonly #tree: Tree
  readonly #files = new Map<number, LateFile>()

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** The files with content and the symlinks that the ops have written, and have not deleted again. */
  get written(): LateFile[] {
    return [...this.#files.values()].filter(
      ({ places, mode, content, target }) =>
        places?.length !== 0 && (target !== undefined || ((mode & S_IFMT) === S_IFREG && (content?.size ?? 0) > 0)),
    )
  }

  /**
   * The file and the folders above it, each with its name. It ends below the root, at a folder that is not known, or
   * where a thief has made the folders contain each other.
   */
  *upwards(file: LateFile): Generator<{ ino: number; name: Buffer }> {
    const passed = new Set([ROOT_INO])
    for (let at = file; !passed.has(at.ino);) {
      const place = at.places?.[0]
      yield { ino: at.ino, name: place?.name ?? Buffer.from(`unnamed-${at.ino}`) }
      passed.add(at.ino)
      if (place) at = this.#file(place.parent)
    }
  }

  pathOf(file: LateFile): string {
    return [...this.upwards(file)].reduce((path, { name }) => `/${name.toString()}${path}`, '')
  }

  apply(op: Op): void {
    switch (op.type) {
      case 'create': {
        const { ino, parent, name, mode, uid, gid, target, time } = op
        const places = [{ parent, name: Buffer.from(name) }]
        this.#files.set(ino, { ino, places, mode, uid, gid, mtime: time, target, content: { size: 0, runs: [] } })
        return
      }
      case 'link':
        return this.#name(op.ino, op)
      case 'unlink':
        return this.#unname(op.ino, op)
      case 'rename':
        return this.#rename(op)
      case 'content':
        return this.#write(this.#file(op.ino), op)
      case 'setattr': {
        const file = this.#file(op.ino)
        if (op.mode !== undefined) file.mode = (file.mode & S_IFMT) | op.mode
        if (op.mtime) file.mtime = op.mtime
      }
    }
  }

  #file(ino: number): LateFile {
    const known = this.#files.get(ino)
    if (known) return known
    const tree = this.#tree
    const inode = tree.get(ino)
    const { mode, uid, gid } = inode ?? { ...tree.get(ROOT_INO)!, mode: S_IFREG | 0o600 }
    // The history keeps the last name of a file that has been deleted or replaced since.
    const entry = inode && (inode.nlink > 0 ? tree.rows.findName(inode.parent, ino) : tree.rows.orphan(ino))
    const places = entry?.name.length
      ? [{ parent: entry.parent, name: tree.openName(entry.key, entry.name) }]
      : undefined
    const file: LateFile = { ino, places, mode, uid, gid }
    this.#files.set(ino, file)
    return file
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
  }

  #write(file: LateFile, given: ContentOp): void {
    const content = (file.content ??= this.#baseOf(file, given))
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
    const inode = this.#tree.get(file.ino)
    file.isMixed = inode?.version !== op.base
    if (!inode?.isFile || op.cut === 0) return { size: 0, runs: [] }
    const runs = rows.allExtents(inode.ino).map((extent) => ({ ...extent, chunk: rows.chunks.identity(extent.chunk)! }))
    return { size: inode.size, runs }
  }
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
