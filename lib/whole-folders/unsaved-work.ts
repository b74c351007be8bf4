/** Finds the changes that are in none of the copies of a checkout. Restoring a version leaves them alone. */
import { slicer } from '../clock.js'
import { INO_HIGH, type Op } from '../log/ops.js'
import { logOf, orderOf } from '../replica/concurrency.js'
import type { Inode } from '../tree/inode.js'
import type { Place } from '../tree/writer/tree-writer.js'
import { savedContents, type LaterWork } from './checkout-files.js'
import type { CheckoutSaverHost } from './checkout-saver.js'
import { includesOp, isByDfs, type CheckoutVersion } from './checkout-versions.js'
import { nextOpOf, recentOp } from './version-edits.js'

/** A mixture counts only for the ops of the `absent` devices. Those of others are in no version, so they stay. */
export async function unsavedWork(
  host: CheckoutSaverHost,
  copies: readonly CheckoutVersion[],
  absent: readonly Buffer[],
): Promise<LaterWork & { catchUp(): void }> {
  const { tree, replica } = host
  const { journal, engine } = replica
  const [names, inos, pause] = [new Set<string>(), new Set<number>(), slicer()]
  const keyOf = ({ parent, name }: Place): string => `${tree.rows.resolve(parent)}/${name.toString('latin1')}`
  const isAbsent = (id: number): boolean => absent.some((key) => key.equals(replica.log.deviceOf(logOf(id))))
  const isSaved = (id: number): boolean =>
    copies.some((one) => includesOp(tree, one.note, id) && (!one.note.checkout.isMixture || isAbsent(id)))
  const note = (op: Op): void => {
    if ('parent' in op) names.add(keyOf(op))
    if (op.type === 'rename') names.add(keyOf({ parent: op.newParent, name: op.newName }))
    if ('ino' in op) inos.add(op.ino)
  }
  const next = new Map<number, number>()
  /** Returns false if there is more to read. */
  const read = (inc: number, limit: number): boolean => {
    const end = nextOpOf(replica, inc)
    const from = next.get(inc) ?? orderOf(replica)!.timeline.first(inc)?.first ?? engine.nextOp(inc)
    next.set(inc, Math.min(end, from + limit))
    for (let id = inc * INO_HIGH + from; id < inc * INO_HIGH + next.get(inc)!; id++) {
      const op = isSaved(id) ? undefined : recentOp(replica, id)
      if (op && !isByDfs(op)) note(op)
    }
    return next.get(inc) === end
  }
  const hasCopy = await savedContents(
    tree,
    copies.map(({ inode }) => inode),
  )
  const isUnsaved = (file: Inode): boolean => {
    const op = file.version === 0 ? undefined : recentOp(replica, file.version)
    return op !== undefined && !isByDfs(op) && !hasCopy(file)
  }
  const logs = (): number[] => [journal.incarnation, ...orderOf(replica)!.timeline.incarnations()]
  for (const inc of logs()) while (!read(inc, 256)) await pause()
  return {
    hasName: (place) => names.has(keyOf(place)),
    hasFile: (ino) => inos.has(ino),
    isUnsaved,
    catchUp: () => logs().forEach((inc) => read(inc, Infinity)),
  }
}
