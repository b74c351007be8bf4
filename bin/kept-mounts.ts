/** Decides which of a drive's mounts can outlive the daemon, and which of the previous daemon's it can continue. */
import type { MountRequest } from '../lib/client/mounting.js'
import type { Drive } from '../lib/drive.js'
import { orElse } from '../lib/util/processes.js'
import { KeptMount } from '../mount/kept/kept-mount.js'
import { mountKeeper } from '../mount/kept/mount-keeper.js'

export class KeptMounts {
  readonly #drive: Drive
  readonly #inherited = new Map<MountRequest, KeptMount>()

  constructor(drive: Drive) {
    this.#drive = drive
  }

  /**
   * Calls `serve` for each waiting connection whose kernel knows the drive as it is, and ends the others. Call it once,
   * before the drive has any other mount.
   */
  async inherit(serve: (requests: MountRequest[]) => Promise<unknown>): Promise<void> {
    const keeper = mountKeeper()
    const drive = this.#drive
    for (const connection of keeper?.waiting() ?? []) {
      const kept = orElse(undefined, () => new KeptMount(keeper!, connection))
      if (kept?.mayContinueOn(drive)) this.#inherited.set(connection.note.request, kept)
      else if (kept) kept.close()
      else keeper!.drop(connection)
    }
    await serve([...this.#inherited.keys()])
    for (const kept of this.#inherited.values()) kept.close()
    this.#inherited.clear()
    for (const side of [drive, drive.local.opened?.local]) side?.order.interim?.end()
  }

  /** The caller closes the result. Undefined for a mount that ends with this process. */
  take(request: MountRequest): KeptMount | undefined {
    const inherited = this.#inherited.get(request)
    if (this.#inherited.delete(request)) return inherited
    const keeper = request.driver === 'kernel' && this.#drive.order.interim ? mountKeeper() : undefined
    return keeper && orElse(undefined, () => new KeptMount(keeper))
  }
}
