/** Bytes in a back end that cannot be had now, and may be another time: nothing is wrong with them. */
import { DfsError } from '../../errors.js'

export class Unreachable extends DfsError {}

export function isUnreachable(error: unknown): boolean {
  return error instanceof Unreachable
}
