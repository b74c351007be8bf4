/**
 * Lowers the kernel's read-ahead for single files. With 4 MiB, a program that reads the first 64 KiB of a file makes
 * the kernel ask for ten times as much, which is costly if it comes from another device. The limit belongs to the whole
 * mount, but the kernel copies it into each file when the reply to its OPEN arrives (fs/open.c, do_dentry_open).
 */
import { writeFileSync } from 'node:fs'

/** The kernel's default, which is all that mounts of ordinary users get. */
const SHORT_KIB = 128

export class Readahead {
  readonly #path: string
  readonly #usualKib: number
  #isShort = false

  /** `device` is the mount's major:minor. Requires root. */
  constructor(device: string, usualKib: number) {
    this.#path = `/sys/class/bdi/${device}/read_ahead_kb`
    this.#usualKib = usualKib
  }

  /** Call it before answering an OPEN. If two opens overlap, one may get the other's limit, which only costs time. */
  setShort(isShort: boolean): void {
    if (isShort === this.#isShort || this.#usualKib <= SHORT_KIB) return
    this.#isShort = isShort
    try {
      writeFileSync(this.#path, String(isShort ? SHORT_KIB : this.#usualKib))
    } catch {
      // sysfs is read-only in most containers, so the limit was never raised.
    }
  }
}
