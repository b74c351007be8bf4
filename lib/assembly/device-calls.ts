/** The API calls that are the same on every kind of device. `Drive` and `StoragePeer` add their own. */
import type { MendReport, OnProgress, PeerStatus, ScrubReport, SetBackendOptions } from '../api.js'
import type { FollowOptions, FollowPlan, MemberName } from '../api/members.js'
import type { TrafficLimits, TrafficStatus } from '../api/traffic.js'
import { followDevice, planFollow } from '../membership/follow-plan.js'
import { listKeys } from '../membership/member-keys.js'
import type { DriveNetwork } from '../swarm/host.js'
import { addPeers, forgetPeer } from '../swarm/known-peers.js'
import type { Parts } from './assemble.js'

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- TypeScript requires this signature for a mixin.
type Class = abstract new (...args: any[]) => object

/** Returns a subclass of `Base` with these calls. The final class has to assign the declared parts. */
// eslint-disable-next-line @typescript-eslint/explicit-module-boundary-types -- The type is that of the class below.
export function withDeviceCalls<T extends Class>(Base: T) {
  abstract class DeviceCalls extends Base {
    declare readonly life: Parts['life']
    declare readonly db: Parts['db']
    declare readonly journal: Parts['journal']
    declare readonly connection: Parts['connection']
    declare readonly membership: Parts['membership']
    declare readonly trafficRules: Parts['trafficRules']
    declare readonly tasks: Parts['tasks']
    declare readonly tiering: Parts['tiering']
    declare readonly repair: Parts['repair']
    /** Called once if the store has to stop, for example after a failed sync. Every later call fails. */
    onStop: (error: Error) => void = () => {}
    /** Called when the store has to be closed and opened again, to go on with another index or as another device. */
    onResync: () => void = () => {}
    /** Receives messages for the user. */
    onNotice: (text: string) => void = () => {}

    /** Set by the code that connects the device to others. It is closed with the device. */
    get network(): DriveNetwork | null {
      return this.connection.network
    }

    set network(network: DriveNetwork | null) {
      this.connection.network = network
    }

    /** Makes everything durable, and releases the store. May be called twice. */
    close(): Promise<void> {
      return this.life.close()
    }

    async peers(): Promise<PeerStatus[]> {
      return this.network?.peers() ?? []
    }

    async addPeers(addresses: string[]): Promise<void> {
      addPeers(this, addresses)
    }

    async forgetPeer(address: string): Promise<boolean> {
      return forgetPeer(this, address)
    }

    async memberKeys(): Promise<MemberName[]> {
      return listKeys(this.membership)
    }

    async planFollow(id: string): Promise<FollowPlan> {
      return planFollow(this.membership, id)
    }

    async followDevice(id: string, options?: FollowOptions): Promise<void> {
      followDevice(this.membership, id, options)
      await this.journal.durable()
    }

    traffic(): Promise<TrafficStatus> {
      return this.trafficRules.traffic()
    }

    pause(options?: { forMs?: number }): Promise<TrafficStatus> {
      return this.trafficRules.pause(options)
    }

    resume(): Promise<TrafficStatus> {
      this.tasks.log.retry()
      return this.trafficRules.resume()
    }

    setLimits(limits: Partial<TrafficLimits>): Promise<TrafficStatus> {
      return this.trafficRules.setLimits(limits)
    }

    setBackend(options: SetBackendOptions): Promise<void> {
      return this.tiering.set(options)
    }

    scrub(options: { restart?: boolean } = {}, onProgress?: OnProgress): Promise<ScrubReport> {
      return this.repair.scrub(options, onProgress)
    }

    setScrubRate(bytesPerS: number): Promise<void> {
      return this.repair.scrubber.setRate(bytesPerS)
    }

    mend(onProgress?: OnProgress): Promise<MendReport> {
      return this.repair.mend(onProgress)
    }
  }
  return DeviceCalls
}
