/** After an undo, gives the conflicts that it has brought back their authors and their common ancestors. */
import { nameOf } from '../../git/directories.js'
import { plainName } from '../../tree/conflict-name.js'
import { authorOp, restoredAuthorOf } from '../../tree/restored-author.js'
import { posixWriter } from '../../vfs/posix-writer.js'
import { authorOf } from './read-ops.js'
import type { UndoHost } from './undo-plan.js'

/** The file `ino` stands for the former file `formerIno`, which may be itself. */
export interface Revived {
  ino: number
  formerIno: number
}

export interface BaseKeeper {
  readonly conflictBases: { carryOver(former: number, copy: number): void }
}

export async function reopenConflicts(host: UndoHost & BaseKeeper, revived: readonly Revived[]): Promise<void> {
  const { tree, replica, clock, conflictBases } = host
  const formerOf = new Map(revived.map(({ ino, formerIno }) => [ino, formerIno]))
  const copies = revived.flatMap(({ ino }) => (tree.rows.conflicts.has(ino) && tree.get(ino)) || [])
  for (const copy of copies.filter(({ isFile, nlink }) => isFile && nlink === 1)) {
    conflictBases.carryOver(formerOf.get(copy.ino)!, copy.ino)
    const name = plainName(Buffer.from(nameOf(tree, copy), 'latin1'))
    for (const ino of [copy.ino, tree.lookup(tree.get(copy.parent)!, name)]) {
      const [side, former] = [tree.get(ino), tree.get(formerOf.get(ino) ?? 0)]
      if (!side?.isFile || !former || former.ino === ino) continue
      const log = authorOf(former.version || former.ino)
      const device = log > 0 ? replica.log.deviceOf(log) : undefined
      const author = restoredAuthorOf(tree, former) ?? (device && { device, name: tree.rows.author(log) })
      if (author) await posixWriter(host, 'restore').submit(authorOp(side, author, clock.now()))
    }
  }
}
