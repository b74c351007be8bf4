/**
 * Remembers the block counts that were reported for files with unflushed bytes. They are estimates, and the kernel
 * caches them. If the count differs after the flush, the cache must be invalidated, or `cp` mistakes a sparse file for
 * a dense one.
 */
import type { Inode } from '../lib/tree/inode.js'

export class ToldBlocks {
  /** Block counts in units of 512 bytes, by inode. Only for files with unflushed bytes. */
  readonly #told = new Map<number, number>()

  /** Records that the attributes of a file were sent in a reply. */
  answered(inode: Inode): void {
    if (inode.pending) this.#told.set(inode.ino, inode.blocks)
  }

  /** Call this once the file is fully flushed. Returns whether the kernel has cached a different block count. */
  isOutdated(inode: Inode): boolean {
    if (this.#told.size === 0) return false
    const told = this.#told.get(inode.ino)
    this.#told.delete(inode.ino)
    return told !== undefined && told !== inode.blocks
  }

  forget(ino: number): void {
    if (this.#told.size > 0) this.#told.delete(ino)
  }
}
