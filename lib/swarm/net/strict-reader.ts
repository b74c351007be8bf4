/** Reads data from a peer, and throws a DfsError EIO for anything malformed. */
import { fail, type DfsError } from '../../errors.js'
import { Reader } from '../../util/codec.js'

/** Accepts only the canonical form of each value, so a message has exactly one encoding. */
export class Strict extends Reader {
  override uint(): number {
    const before = this.left
    const v = super.uint()
    const took = before - this.left
    if (took > 1 && v < 128 ** (took - 1)) throw wrong('a number is not in its shortest form')
    return v
  }

  within(min: number, max: number): number {
    const v = this.uint()
    if (v < min || v > max) throw wrong('a number is out of range')
    return v
  }

  atLeast(min: number): number {
    return this.within(min, Number.MAX_SAFE_INTEGER)
  }

  flag(): boolean {
    const v = this.byte()
    if (v > 1) throw wrong('a flag is neither 0 nor 1')
    return v === 1
  }

  oneOf<T>(values: readonly T[]): T {
    const v = values[this.byte()]
    if (v === undefined) throw wrong('a value is unknown')
    return v
  }

  string(min: number, max: number): Buffer {
    return this.fixed(this.within(min, max))
  }

  /** `eachBytes` is the minimum size of an item, so that a count cannot ask for more data than there is. */
  list<T>(min: number, max: number, eachBytes: number, read: () => T): T[] {
    const n = this.within(min, max)
    if (n * eachBytes > this.left) throw wrong('it is truncated')
    const out: T[] = []
    for (let i = 0; i < n; i++) out.push(read())
    return out
  }
}

export function wrong(why: string): DfsError {
  return fail('EIO', `invalid message from another device: ${why}`)
}
