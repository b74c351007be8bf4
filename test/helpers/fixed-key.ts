/** For tests that depend on the root's listing order or on chunk boundaries, which follow from the drive's key. */
import type { Assert } from 'brittle'
import { createHash } from 'node:crypto'
import { DriveKeys } from '../../lib/keys/derive.js'

/** Gives every drive that the test creates the same key. Returns a seeded replacement for `randomBytes`. */
export function fixKey(t: Assert, seed: number): (bytes: number) => Buffer {
  const create = Object.getOwnPropertyDescriptor(DriveKeys, 'create')!
  t.teardown(() => void Object.defineProperty(DriveKeys, 'create', create), { force: true })
  DriveKeys.create = () => DriveKeys.fromRoot(Buffer.alloc(32, seed))
  let calls = 0
  return (outputLength) => createHash('shake128', { outputLength }).update(`${seed} ${calls++}`).digest()
}
