/** Tells whether a program on this device is in the middle of changing a whole folder. */
import type { Files } from '../file/files.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { kindOf } from '../tree/whole-folders.js'
import { MinorFiles } from '../tree/minor-files.js'

/** Part of the name of every lock in the table. */
const LOCK = Buffer.from('lock')

export interface TransactionsHost {
  readonly tree: Tree
  readonly files: Pick<Files, 'openForWriting'>
}

export class Transactions {
  /**
   * The files that may be locks, among those created here since the drive was opened. An older lock has lost its
   * program, and the removal of another device's lock may be among the entries that wait.
   */
  readonly #created = new Set<number>()

  constructor(private readonly host: TransactionsHost) {
    host.tree.accepted.on((op) => {
      if (op.type === 'create' && op.name.includes(LOCK)) this.#created.add(op.ino)
      else if (op.type === 'unlink' || op.type === 'rename') this.#created.delete(op.ino)
    })
  }

  isRunningIn(folder: Inode): boolean {
    const { tree, files } = this.host
    const minor = new MinorFiles(tree)
    const isInside = (file: Inode): boolean => tree.isWithin(tree.get(file.parent)!, folder)
    for (const ino of this.#created) {
      const file = tree.get(ino)
      if (!file?.nlink || minor.roleOf(file) !== 'lock') this.#created.delete(ino)
      else if (isInside(file)) return true
    }
    return [...files.openForWriting()].some(({ inode }) => {
      const parent = inode.nlink > 0 ? tree.get(inode.parent) : undefined
      const name = parent && kindOf(tree, parent)?.openWhileBusy
      return name !== undefined && tree.lookup(parent!, Buffer.from(name)) === inode.ino && isInside(inode)
    })
  }
}
