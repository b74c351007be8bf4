import type { RoomUse } from '../store/room.js'
import { Arrivals, type ArrivalsHost } from '../swarm/chunks/received-chunks.js'
import type { SealedReplica } from './sealed-replica.js'

/** A storage peer cannot read the op that states a chunk's length, so it takes the length from the verified bytes. */
export class SealedArrivals extends Arrivals {
  readonly #replica: Pick<SealedReplica, 'learn'>

  constructor(host: ArrivalsHost, replica: Pick<SealedReplica, 'learn'>) {
    super(host)
    this.#replica = replica
  }

  override keep(num: number, sealed: Buffer, use?: RoomUse): Promise<boolean> {
    return this.#replica.learn(num, sealed.length) ? super.keep(num, sealed, use) : Promise.resolve(false)
  }
}
