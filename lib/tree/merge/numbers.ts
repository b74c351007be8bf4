/** The numbers of the inodes that a merge creates. They derive from ops, so they are the same on all devices. */
import { INO_HIGH } from '../../log/ops.js'

/**
 * An inode that a merge creates is numbered by the op whose content it holds, plus this offset, which is above any
 * device's counter.
 */
export const COPY_INO = 2 ** 31

/** The number of the conflict copy that holds the content of `version`. */
export function copyOf(version: number): number {
  return version + COPY_INO
}

/** The number for an inode that the op `id` has to create, and that corresponds to no version. */
export function spareOf(id: number): number {
  const counter = id % INO_HIGH
  return id - counter + COPY_INO + ((counter + COPY_INO / 2) % COPY_INO)
}

export function opOfSpare(ino: number): number {
  return spareOf(ino - COPY_INO) - COPY_INO
}

export function isCopyNumber(ino: number): boolean {
  return ino % INO_HIGH >= COPY_INO
}

/** The number for a copy of `version` that the op `id` makes. Release 1.0 let its counters grow too large for `copyOf`. */
export function copyNumber(version: number, id: number): number {
  return isCopyNumber(version) ? spareOf(id) : copyOf(version)
}
