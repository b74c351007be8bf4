/** Recovers what the index has lost in a crash, from the redo file and the intent ring. */
import { fail } from '../errors.js'
import { opOfAppends, opOfWrite } from '../file/lost-writes.js'
import { noteDamage } from '../vfs/skipped-changes.js'
import type { Content } from './content.js'
import type { Disk } from './disk.js'
import type { Metadata } from './metadata.js'
import { Replay } from './replay.js'
import { salvage } from './salvage.js'

/** Call it before any part starts, and `resume` once the log has started. After a ReplayFailure, open the store again. */
export function recover(
  parts: Disk & Metadata & Content,
  mayHaveWritten = parts.keys.canWrite,
): Pick<Replay, 'resume'> | undefined {
  const { platform, life, journal, engine, replica } = parts
  const { redoPath } = platform
  // With strong order, other devices may have taken over the locks under which the changes were made.
  const ring = engine.ownLog && mayHaveWritten ? platform.openRing() : undefined
  if (ring) life.own('release', ring)
  journal.intents.isReplayComplete = !mayHaveWritten
  const replay = ring && new Replay(parts, ring)
  journal.recover({
    path: redoPath,
    apply: (op, id) => replica.redo(op, id),
    written: (write) => opOfWrite(parts, write),
    appended: (write) => {
      const op = opOfAppends(parts, write)
      const outcome = op && engine.ownLog!.submitNow(op)
      if (outcome) throw fail('STORE_DAMAGED', `the redo file ${redoPath} does not match the index (${outcome})`)
    },
    replay,
    reportLoss: () => noteDamage(parts),
    salvage: (damage, writes) => salvage(parts, damage, writes),
  })
  return replay
}
