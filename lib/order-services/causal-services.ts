/** Locks and views of open files, for a drive whose changes are merged (docs/reference/locks.md). */
import { Places } from '../offline-work/places.js'
import type { Inode } from '../tree/inode.js'
import { Interim } from '../vfs/interim.js'
import { DeviceLocks } from '../vfs/locks/device-locks.js'
import type { Delegations } from '../vfs/locks/delegations.js'
import type { MountLocks } from '../vfs/locks/mount-locks.js'
import { RedundantCopies } from '../vfs/redundant-copies.js'
import { FileViews } from '../vfs/views/file-views.js'
import type { CausalEngine } from '../order/causal/engine.js'
import { OrderServices, type OrderHost } from './order-services.js'

export class CausalServices extends OrderServices {
  override readonly views: FileViews
  override readonly delegations: Delegations
  override readonly deviceLocks: DeviceLocks
  override readonly interim: Interim

  constructor(host: OrderHost, engine: CausalEngine) {
    super(host)
    this.views = new FileViews(host, engine, (device) => this.deviceLocks.mayBeUsing(device))
    this.deviceLocks = new DeviceLocks(host, this.views)
    this.delegations = this.deviceLocks.delegations
    this.interim = new Interim(host)
    host.posix.views.bind(this.views)
    // Equal items that were trashed under one name came from different paths.
    const isNamesake = (copy: Inode): boolean => new Places(host.replica.tree).isNamesakeInCan(copy)
    host.posix.redundant.bind(new RedundantCopies(host, isNamesake))
  }

  override start(): void {
    this.interim.start()
    this.views.start(this.interim.isUnbroken)
  }

  override exclusively<T>(folder: Inode, change: () => T): T | Promise<Awaited<T>> {
    return this.deviceLocks.exclusively(folder, change)
  }

  override get heldNames(): DeviceLocks['names'] {
    return this.deviceLocks.names
  }

  override locksForMount(): MountLocks {
    return this.deviceLocks.forMount()
  }
}
