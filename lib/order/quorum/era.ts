/**
 * An era is the time in which one cluster orders a drive. The first begins with the drive and has no record. Each later
 * one begins with `dfs quorum move` (move.ts), and is recorded in the tree, so that all devices learn of it from the
 * log.
 */
import { ROOT_INO } from '../../tree/inode.js'
import type { Tree } from '../../tree/tree.js'

/** An extended attribute of the root directory that holds the era as JSON. */
export const ERA_XATTR = Buffer.from('dfs.cluster')

export interface Era {
  /** 1 after the first move. */
  number: number
  /** In hex. Derived from the log, so two devices that move the drive from the same state begin the same era. */
  id: string
  /** The place of the last call before the era. */
  base: number
  /** In the format of `dfs create --order`. */
  order: string
  /** The id of the cluster. */
  cluster: string
}

export function parseEra(json: unknown): Era | undefined {
  try {
    const era = JSON.parse(String(json)) as Era
    const isEra =
      [era.number, era.base].every(Number.isSafeInteger) &&
      /^[0-9a-f]{16}$/.test(era.id) &&
      typeof era.order === 'string' &&
      typeof era.cluster === 'string'
    return isEra ? era : undefined
  } catch {
    return undefined
  }
}

export function eraIn(tree: Tree): Era | undefined {
  const root = tree.get(ROOT_INO)
  const value = root && tree.getXattr(root, ERA_XATTR)
  return value && parseEra(value)
}
