/** Repacks without bytes: the sources of each new chunk are remembered, so that a file's content can still be told. */
import type { RepackOp } from '../../../lib/log/ops.js'
import { ROOT_INO, type Inode } from '../../../lib/tree/inode.js'
import { endOf, lengthOf, mayRepack } from '../../../lib/tree/repack.js'
import type { Extent } from '../../../lib/tree/rows.js'
import { digestOf } from '../../../lib/tree/extent-digest.js'
import { blake3 } from '../../../lib/util/blake3.js'
import type { Device } from './device.js'

/** By hash. Any other chunk consists of the first byte of its hash. */
const contents = new Map<string, Buffer>()

export function bytesOf(d: Device, extents: readonly Extent[]): Buffer {
  const parts = extents.map(({ chunk, coff, len }) => {
    const { h } = d.store.chunks.identity(chunk)!
    return contents.get(h.toString('hex'))?.subarray(coff, coff + len) ?? Buffer.alloc(len, h[0])
  })
  return Buffer.concat(parts)
}

export function repackOf(d: Device, file: Inode | undefined, count: number): RepackOp | undefined {
  const { rows } = d.tree
  const old = file && mayRepack(rows, file) ? rows.allExtents(file.ino).slice(0, count) : []
  if (old.length < 2) return undefined
  const bytes = bytesOf(d, old)
  const h = blake3(bytes)
  contents.set(h.toString('hex'), bytes)
  const range = { from: old[0].off, to: endOf(old.at(-1)!), digest: digestOf(rows, old) }
  return {
    type: 'repack',
    ino: file!.ino,
    ...range,
    chunk: { id: h, h, len: lengthOf(old) },
    identity: Buffer.alloc(0),
  }
}

/** The names in the root, with the times and bytes that a program sees. */
export function visibleFiles(d: Device): string[] {
  const { tree } = d
  const lines: string[] = []
  tree.list(tree.get(ROOT_INO)!, 0, (name, ino) => {
    const { size, mtime, ctime } = tree.get(ino)!
    return lines.push([name, size, mtime, ctime, bytesOf(d, tree.rows.allExtents(ino)).toString('hex')].join(' ')) > 0
  })
  return lines.sort()
}
