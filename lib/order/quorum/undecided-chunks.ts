/**
 * Protects the chunks of calls that have no place yet. Their data is in the store, but no file refers to it. If this
 * device lost power and the call took effect anyway, other devices would see a file that nobody can read. So an unnamed
 * file holds the chunks meanwhile.
 *
 * When a store is opened, unnamed files are kept until the device has caught up (QuorumEngine.mayReap).
 */
import type { LocalChunk, Op } from '../../log/ops.js'
import { S_IFREG } from '../../log/fields.js'
import type { Inode } from '../../tree/inode.js'
import type { Tree } from '../../tree/tree.js'

export interface UndecidedHost {
  readonly tree: Tree
  newIno(): number
  chunkNumber(chunk: LocalChunk): number
}

export class UndecidedChunks {
  readonly #p: UndecidedHost
  #inode: Inode | undefined
  #endOffset = 0

  constructor(host: UndecidedHost) {
    this.#p = host
  }

  /** The inode number of the file that holds the chunks, or 0 if there is none. */
  get ino(): number {
    return this.#inode?.ino ?? 0
  }

  /**
   * Holds the ops' chunks, durably from the next commit on. Returns a function to call when the ops have an outcome, or
   * undefined if all chunks travel in the call itself.
   */
  keep(ops: Op[]): (() => void) | undefined {
    const named = ops.flatMap((op) => (op.type === 'content' ? (op.chunks as LocalChunk[]).filter((c) => !c.data) : []))
    if (named.length === 0) return undefined
    const { tree } = this.#p
    const inode = (this.#inode ??= this.#make())
    const from = this.#endOffset
    tree.rows.touch(inode)
    for (const chunk of named) {
      tree.rows.addExtent(inode, this.#endOffset, chunk.len, this.#p.chunkNumber(chunk), 0)
      this.#endOffset += chunk.len
    }
    const to = (inode.size = this.#endOffset)
    return () => {
      tree.rows.touch(inode)
      tree.rows.dropExtents(inode, from, to)
    }
  }

  #make(): Inode {
    const inode = this.#p.tree.createUnlinked({
      ino: this.#p.newIno(),
      mode: S_IFREG | 0o600,
      uid: 0,
      gid: 0,
      rdev: 0,
      time: { sec: 0, nsec: 0 },
    })
    // Pinned for as long as the store is open.
    inode.pins++
    return inode
  }
}
