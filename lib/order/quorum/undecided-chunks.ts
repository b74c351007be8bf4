/**
 * Chunks that a call names which has no place yet. Their bytes are in the store, and no file has them: should this
 * device lose its power now, and the call count all the same, others would see a file that nobody can read. So a file
 * without a name has them meanwhile.
 *
 * Files without a name stay when a store is opened, until what was decided before is here (QuorumEngine.mayReap).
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

  /** Number of the file that has them; 0: there is none. */
  get ino(): number {
    return this.#inode?.ino ?? 0
  }

  /**
   * Undefined: all that the ops name travels with them. Else what to call when they have an outcome; durable with the
   * next commit.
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
    // It is held for as long as the store is open.
    inode.pins++
    return inode
  }
}
