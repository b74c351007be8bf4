/** Builds a device that can read its drive, from the lowest layer to the highest (docs/internals/architecture.md). */
import { servicesOf } from '../order-services/services-of.js'
import type { OrderOptions, OrderServices } from '../order-services/order-services.js'
import { Alarm } from '../util/alarm.js'
import { openContent, type Content, type ContentOptions } from './content.js'
import type { Disk } from './disk.js'
import { openMetadata, startMetadata, type Metadata, type MetadataOptions } from './metadata.js'
import { recover } from './recover.js'
import { openUpkeep, type Upkeep, type UpkeepOptions } from './upkeep.js'

/** Retry interval while the order engine defers upkeep. */
const DEFERRED_MS = 5000

export type AssemblyOptions = MetadataOptions & ContentOptions & OrderOptions & UpkeepOptions

export interface Parts extends Disk, Metadata, Content, Upkeep {
  readonly order: OrderServices
}

/** If this throws, close the parts that exist with the disk's lifetime. */
export function assemble(disk: Disk, options: AssemblyOptions): Parts {
  const metadata = { ...disk, ...openMetadata(disk, options) }
  const content = { ...metadata, ...openContent(metadata, options) }
  const ordered = { ...content, order: servicesOf(content, options) }
  return { ...ordered, ...openUpkeep(ordered, options) }
}

/** Recovers from a crash, and starts the background work. Call it in the same event loop turn as `assemble`. */
export function start(parts: Parts): void {
  const { replaced, tree, posix, order, tiering, placement, former, collector } = parts
  const replay = recover(parts)
  tiering.start(replaced !== undefined)
  startMetadata(parts)
  replay?.resume()
  placement.start()
  former.start()
  order.start()
  parts.backupJobs.start()
  parts.afterMerge.start()
  // Unlinked files were held open by programs of the previous session.
  for (const ino of tree.rows.orphans()) posix.forget(ino)
  collector.start()
  parts.pendingRepacks.start()
  parts.repacker.start()
  const retry = parts.life.own('intake', new Alarm(parts.timers))
  parts.unfinished.abandoned.on(() => retry.after(DEFERRED_MS, () => clearLeftovers(parts, retry)))
  clearLeftovers(parts, retry)
}

function clearLeftovers(parts: Parts, retry: Alarm): void {
  const lacksQuorum = !parts.engine.answersSoon && parts.unfinished.left().length > 0
  if (parts.engine.defersUpkeep || lacksQuorum) return void retry.after(DEFERRED_MS, () => clearLeftovers(parts, retry))
  parts.clearLeftovers().catch((error: Error) => {
    if (!parts.journal.stopped)
      process.emitWarning(`cannot remove the temporary files of an interrupted copy: ${error.message}`)
  })
}
