/** A side of a conflict that dfs restores or copies is a new file of that device. A mark names the device that had written it. */
import type { Time } from '../clock.js'
import type { XattrOp } from '../log/ops.js'
import { orElse } from '../util/processes.js'
import type { Inode } from './inode.js'
import type { Tree } from './tree.js'

const NAME = Buffer.from('dfs.author')
const KEY_BYTES = 32

export interface Author {
  device: Buffer
  name: string
}

/** A write changes the file's time, which ends the mark. */
const stateOf = ({ size, mtime, mtimeNs }: Inode): string => `${size} ${mtime} ${mtimeNs}`

export function authorOp(file: Inode, { device, name }: Author, ctime: Time): XattrOp {
  const value = Buffer.from(JSON.stringify([stateOf(file), device.toString('hex'), name]))
  return { type: 'xattr', ino: file.ino, name: NAME, value, ctime }
}

export function restoredAuthorOf(tree: Tree, file: Inode): Author | undefined {
  const value = file.isFile ? tree.getXattr(file, NAME) : undefined
  const fields = value && orElse<unknown>(undefined, () => JSON.parse(value.toString()))
  const [state, hex, name] = Array.isArray(fields) ? (fields as unknown[]) : []
  if (state !== stateOf(file) || typeof hex !== 'string' || typeof name !== 'string') return undefined
  const device = Buffer.from(hex, 'hex')
  return device.length === KEY_BYTES ? { device, name } : undefined
}
