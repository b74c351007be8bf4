/**
 * Distinguishes an append from a positioned write on a handle that was opened with O_APPEND.
 *
 * A WRITE request carries the flags of the open file, not those of the call, so pwritev2(2) with RWF_NOAPPEND looks
 * like any other write (fs/fuse/file.c, fuse_write_args_fill). Only the offset differs: for an append, it is the size
 * that the kernel believes the file to have. That is the true size unless something other than this mount has changed
 * it.
 */

/** The kernel ignores attributes that a notification overtakes, and notifications are repeated for up to 2 s. */
const NOTIFIED_MS = 3000

export class BelievedEnds {
  /** For files that were resized behind the kernel's back: the smallest size that the kernel may believe. */
  readonly #resized = new Map<number, { leastBytes: number; atMs: number }>()

  /** Something other than this mount has resized a file that the kernel knows. It was never shorter than `size`. */
  resized(ino: number, size: number): void {
    const leastBytes = Math.min(size, this.#resized.get(ino)?.leastBytes ?? Infinity)
    this.#resized.set(ino, { leastBytes, atMs: performance.now() })
  }

  /**
   * Whether a write at `offset` to a file of `size` bytes is an append. True if in doubt, so nothing is overwritten.
   */
  isAppend(ino: number, offset: number, size: number): boolean {
    if (offset !== size) return offset >= (this.#resized.get(ino)?.leastBytes ?? Infinity)
    this.forget(ino)
    return true
  }

  /** The kernel has asked for the attributes of a file that no program can be writing to. */
  refreshed(ino: number): void {
    const resized = this.#resized.size > 0 ? this.#resized.get(ino) : undefined
    if (resized && performance.now() - resized.atMs > NOTIFIED_MS) this.forget(ino)
  }

  /** The kernel has the true size, or no longer knows the file. */
  forget(ino: number): void {
    if (this.#resized.size > 0) this.#resized.delete(ino)
  }
}
