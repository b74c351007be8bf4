/** The back end cannot be reached now. The data is not damaged, and may be available later. */
import { DfsError } from '../../errors.js'

export class Unreachable extends DfsError {}

export function isUnreachable(error: unknown): boolean {
  return error instanceof Unreachable
}
