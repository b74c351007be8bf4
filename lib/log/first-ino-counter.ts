import { ROLLOVER_AT } from '../limits.js'

/**
 * The counter from which a log numbers its inodes. A log of an older version skips ahead to it.
 *
 * Some programs, such as KDE's search, keep only the lower 32 bits of an inode number, which are the counter. If all logs
 * counted from 1, these programs would confuse the files of different devices. Each log therefore starts at a point
 * that follows from its random id. The point lies in the first quarter of the range, so that the log still lasts, and
 * the top four bits remain free for the fuse-native driver, which puts the log's index there.
 */
export function firstInoCounter(logId: Buffer, rolloverAt: number): number {
  const fraction = logId.readUInt32LE(logId.length - 4) / 2 ** 32
  return Math.floor((fraction * Math.min(rolloverAt, ROLLOVER_AT)) / 4)
}
