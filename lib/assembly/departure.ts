/** Hands over to the other devices when a drive closes, and closes it to reopen with new metadata or a new identity. */
import { join } from 'node:path'
import { fail } from '../errors.js'
import { Resync } from '../join/resync.js'
import { becomeAnother } from '../keys/another-device.js'
import type { Device } from '../keys/device.js'
import type { Linked } from '../swarm/snapshots/download.js'
import { Signal } from '../util/signal.js'
import type { Parts } from './assemble.js'
import type { Restarts } from './swarm-host.js'

/** Longest wait for entries of this device that peers are sending back. */
const MAX_HELD_MS = 10_000

export class Departure implements Restarts {
  /** The drive must be closed and reopened, to continue with new metadata or as another device. */
  readonly reopenNeeded = new Signal()
  /** The identity with which the store opens next. */
  device: Device
  readonly #parts: Parts
  #resync: Resync | undefined
  #isAnother = false

  /** Adds its steps to the lifetime of the parts. */
  constructor(parts: Parts) {
    this.#parts = parts
    this.device = parts.device
    const {
      life,
      dir,
      connection,
      journal,
      files,
      replica: { localLog },
    } = parts
    const isDirty = (): boolean => files.dirtyBytes > 0
    // The next index reapplies all changes written from now on. Peers that already had them would get them twice.
    const isReplaced = (): boolean => this.#isAnother || this.#resync?.isReady === true
    const hasPeers = (): boolean => connection.network !== null && !isReplaced() && !journal.stopped
    life.inTurn('handOver', [
      () => this.#resync?.end(),
      () =>
        isReplaced() ? connection.network?.close() : (journal.stopped ?? localLog.settled(isDirty(), MAX_HELD_MS)),
      () => journal.stopped ?? localLog.end(isReplaced() || isDirty()),
      () => hasPeers() && parts.posix.sync(),
      () => hasPeers() && parts.leaving.end(),
      () => hasPeers() && parts.order.voter?.retire(),
    ])
    life.defer('network', () => isReplaced() || connection.network?.close())
    life.inTurn('release', [
      (isSound) => this.#resync?.close(isSound),
      async (isSound) => {
        if (this.#isAnother && isSound) this.device = await becomeAnother(join(dir, 'keys'), parts.device)
      },
    ])
  }

  /** Downloads a peer's metadata into a second index, while the drive stays in use. */
  beginResync(links: Linked, onNotice: (text: string) => void): void {
    const { life, log, journal, order, membership } = this.#parts
    if (this.#resync || life.isClosing) return
    const checkHistory = order.historyCheck()
    this.#resync = Resync.begin(this.#parts, {
      links,
      onNotice,
      check: (taken) => {
        if (this.#parts.db.getMeta('anew') === 1 && !journal.isHeld)
          throw fail(
            'EBUSY',
            'the changes from before the last resync have not been reapplied; restart dfs to try again',
          )
        checkHistory?.(taken)
        membership.isolation.resynced(taken)
      },
      incarnation: log.incarnationId(journal.incarnation),
      onReady: () => this.reopenNeeded.emit(),
    })
  }

  /** The device of this store also runs elsewhere, so this store gets a new identity. */
  becomeAnother(why: string): void {
    const { life, tiering, notices } = this.#parts
    if (this.#isAnother || life.isClosing) return
    this.#isAnother = true
    tiering.disown()
    notices.emit(why)
    this.reopenNeeded.emit()
  }
}
