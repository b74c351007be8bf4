/**
 * Puts a copy of a whole folder in the folder's place. If two devices do so, the merge leaves the path to the earlier
 * copy, and gives the later one a conflict name.
 */
import type { RenameOp } from '../log/ops.js'
import { logOf } from '../replica/concurrency.js'
import type { Replica } from '../replica/replica.js'
import { isConflictName, markedName, plainName } from '../tree/conflict-name.js'
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { folderId, isPutAside, liesIn, MIXED_MARK, versionNoteOp } from '../tree/whole-folders.js'
import type { Place } from '../tree/writer/tree-writer.js'
import { FolderCopy, must, type EntryFilter } from './folder-copy.js'
import { ownEntries } from './own-entries.js'
import { placeProvisional } from './provisional-versions.js'
import type { SaveVersionHost } from './save-version-host.js'
import { placeForCopies, placeOf } from './version-edits.js'

/** A note has to fit into an extended attribute. */
const MAX_NOTED_LOGS = 500

export interface Rival {
  /** The device whose change is waiting. */
  readonly device: Buffer
  /** Whether the change would be mixed with changes of this device. If not, the version is provisional. */
  wouldMix(): boolean
}

/** Programs that are using the folder go on in the copy. Throws as `VersionEdits.copy`. */
export async function saveVersion(host: SaveVersionHost, folder: Inode, rival: Rival): Promise<void> {
  const { tree, clock, replica, edits } = host
  const filter = ownEntries(
    tree,
    (copy) => isOwnRecent(host, copy),
    (file) => isForeignRecent(host, file),
  )
  await withCopy(host, folder, filter, (copy, temporary) => {
    const original = tree.get(folder.ino)
    if (!original?.nlink) return
    // A folder that gives way to a view is shown under a name that no second view could take.
    if (!rival.wouldMix() && !host.folderViews.isDisplaced(original.ino))
      return replica.journal.together(() =>
        edits.apply(() => placeProvisional(host, original, copy, temporary, rival.device)),
      )
    const place = placeOf(tree, original)
    const note = { mixed: folderId(tree, original), rival: rival.device.toString('hex'), includes: appliedOps(replica) }
    // Neither a crash nor another device may see the path without a folder.
    replica.journal.together(() =>
      edits.apply(() => {
        must(edits.writer.submit(versionNoteOp(copy.ino, clock, note)))
        putAside(host, original)
        must(edits.writer.move(copy.ino, temporary, place, []))
        host.fileViews?.handOver(copy.pairs())
        host.folderViews.passed(original, tree.get(copy.ino)!)
      }),
    )
  })
}

/** Copies a folder to a temporary name beside it. The copy is removed unless `finish` moves it. */
export async function withCopy(
  host: SaveVersionHost,
  folder: Inode,
  filter: EntryFilter,
  finish: (copy: FolderCopy, temporary: Place) => void,
): Promise<void> {
  const { tree, edits, unfinished } = host
  const { parent } = placeForCopies(tree, folder)
  const temporary = { parent, name: unfinished.begin(parent) }
  const isInside = (file: Inode): boolean => liesIn(tree, file, tree.get(folder.ino) ?? file)
  try {
    const begin = (): FolderCopy => new FolderCopy(tree, edits.writer, filter, folder, temporary)
    await edits.copy(begin, isInside, (copy) => finish(copy, temporary))
  } finally {
    await edits.remove(temporary, 'folder-version')
    if (!edits.isClosed) unfinished.ended(temporary.name)
  }
}

/** A user of another device has moved a folder without knowing of its version. The move passes to the version. */
export function followMove(host: SaveVersionHost, version: Inode, mixture: Inode, op: RenameOp): void {
  const { tree, edits, replica, clock } = host
  if (op.facts?.reason || op.exchange || isPutAside(op.name) || !mixture.nlink) return
  const [from, to] = [placeOf(tree, version), { parent: tree.rows.resolve(op.newParent), name: op.newName }]
  edits.apply(() => {
    if (!isPutAside(placeOf(tree, mixture).name)) putAside(host, mixture)
    if (from.parent !== tree.rows.resolve(op.parent) || !plainName(from.name).equals(op.name)) return
    const place = isConflictName(from.name) ? 'conflictPlace' : 'freePlace'
    // The version stays where it is if the other folder has gone.
    edits.writer.move(
      version.ino,
      from,
      edits.writer[place](to, replica.deviceName, clock.now().sec),
      foldersFrom(tree, from.parent),
    )
  })
}

function putAside({ tree, edits }: SaveVersionHost, folder: Inode): void {
  const from = placeOf(tree, folder)
  const name = markedName(from.name, MIXED_MARK, (one) => tree.lookup(tree.get(from.parent)!, one) !== 0)
  must(edits.writer.move(folder.ino, from, { parent: from.parent, name }, []))
}

/** See `VersionNote.includes`. */
export function appliedOps({ engine, journal, log }: Replica): Record<string, number> {
  const others = [...engine.has().keys()].filter((inc) => inc !== journal.incarnation).sort((a, b) => a - b)
  const counters = new Map(others.slice(-MAX_NOTED_LOGS).map((inc) => [inc, engine.nextOp(inc)]))
  counters.set(journal.incarnation, journal.nextOpCounter)
  return Object.fromEntries([...counters].map(([inc, next]) => [log.incarnationId(inc).toString('hex'), next]))
}

function isOwnRecent({ tree, replica, device }: SaveVersionHost, { ino, version }: Inode): boolean {
  const op = tree.rows.conflicts.get(ino)?.op
  const isRecent = op !== undefined && !replica.applier.order.to.unsettled.isFinal(op)
  return isRecent && replica.log.deviceOf(logOf(version || ino)).equals(device.publicKey)
}

/** Whether another device has recently created a file that no program here has open. */
function isForeignRecent({ tree, replica, files, device }: SaveVersionHost, file: Inode): boolean {
  const op = Math.abs(tree.rows.findName(file.parent, file.ino)?.op ?? 0)
  const isRecent = op !== 0 && !replica.applier.order.to.unsettled.isFinal(op)
  return isRecent && !files.find(file.ino) && !replica.log.deviceOf(logOf(op)).equals(device.publicKey)
}
