/** Removes devices from a drive with strong order: first from its voters, and then from its members. */
import type { RemoveOptions } from '../api.js'
import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import { decodeZ32, encodeZ32 } from '../keys/zbase32.js'
import type { Membership } from '../membership/membership.js'
import type { Replica } from '../replica/replica.js'
import { Alarm } from '../util/alarm.js'
import type { RaftQuorum } from '../order/quorum/member/raft.js'
import type { Quorum } from './quorum.js'

/** Interval between attempts to take devices off the voters that were removed while there was no majority. */
const TIDY_MS = 5000

const KEEPS_ACCESS =
  "The device still has the etcd cluster's password or certificate, or can reach it without one. It cannot read or " +
  'change files that way, but it can disrupt the drive by deleting keys. Revoke its access to the cluster; ' +
  '`dfs quorum move` switches to new credentials.'

export interface QuorumRemovalHost {
  readonly timers: Timers
  readonly membership: Membership
  readonly replica: Pick<Replica, 'members'>
}

export interface RemovalOrder {
  readonly follower: Quorum
  readonly voter: RaftQuorum | undefined
  setVoters(devices: string[]): Promise<void>
}

export class QuorumRemoval {
  readonly #p: QuorumRemovalHost
  readonly #order: RemovalOrder
  readonly #tidying: Alarm
  #isTidying = false

  constructor(host: QuorumRemovalHost, order: RemovalOrder) {
    this.#p = host
    this.#order = order
    this.#tidying = new Alarm(host.timers)
    if (order.voter) this.#tidying.every(TIDY_MS, () => void this.#tidy())
  }

  /** See OrderServices.checkRemoval. */
  async check(devices: readonly Buffer[], options: RemoveOptions): Promise<string[]> {
    const { voter } = this.#order
    const isAvailable = await this.#staysAvailable(devices, options)
    const voters = voter?.votersWithout(isOneOf(devices))
    return [
      ...(isAvailable ? [] : [`The drive will be ${this.#readOnly}.`]),
      ...(voters && isAvailable ? [`The device stops voting. The voters will be: ${this.#names(voters)}.`] : []),
      ...(!voter && devices.length > 0 ? [KEEPS_ACCESS] : []),
    ]
  }

  /** See OrderServices.remove. If forced, it may return before the removal has its place. */
  async remove(devices: readonly Buffer[], sign: () => void, options: RemoveOptions): Promise<void> {
    if (!(await this.#staysAvailable(devices, options))) return sign()
    const voters = this.#order.voter?.votersWithout(isOneOf(devices))
    try {
      if (voters) await this.#order.setVoters(voters)
    } catch (error) {
      // A stolen voter need not cooperate.
      if (options.isForced) return sign()
      const { message } = error as Error
      throw fail(
        'EIO',
        `the device was not removed, because it still votes: ${message}. To remove it anyway, use --force`,
        error,
      )
    }
    sign()
    if (!(await this.#order.follower.keysChanged()))
      throw fail(
        'EIO',
        'the device was removed, but the quorum has not confirmed that yet. It will when it responds again; see `dfs status`',
      )
  }

  /** May be called twice. */
  close(): void {
    this.#tidying.close()
  }

  get #readOnly(): string {
    const rebuild = this.#order.voter ? ', or until you run `dfs quorum rebuild --force`' : ''
    return `read-only until its quorum works again${rebuild}`
  }

  /** Whether the quorum works, and will without these devices. Throws EBUSY instead of returning false, unless forced. */
  async #staysAvailable(devices: readonly Buffer[], { isForced }: RemoveOptions): Promise<boolean> {
    const obstacle = await this.#obstacle(devices)
    if (obstacle && !isForced)
      throw fail('EBUSY', `${obstacle}. With --force, the device is removed anyway, and the drive is ${this.#readOnly}`)
    return obstacle === undefined
  }

  /** Says why the drive would not be writable after the removal, and what to do. */
  async #obstacle(devices: readonly Buffer[]): Promise<string | undefined> {
    const { follower, voter } = this.#order
    try {
      await follower.caughtUp()
    } catch {
      const { state } = follower
      return `a removal requires the drive's quorum, which is not available${state.isUp ? '' : `: ${state.why}`}`
    }
    await voter?.look()
    const staying = voter?.votersWithout(isOneOf(devices))
    if (!voter || !staying) return undefined
    if (staying.length === 0) return 'no voter would be left; choose other voters first with `dfs quorum DEVICE...`'
    const absent = staying.filter((id) => !voter.isConnected(id))
    if (absent.length < staying.length / 2) return undefined
    return `the remaining voters would have no majority; connect ${this.#names(absent)} first, or choose other voters with \`dfs quorum DEVICE...\``
  }

  async #tidy(): Promise<void> {
    const { membership } = this.#p
    const { follower, voter } = this.#order
    if (this.#isTidying || !membership.digest || membership.isRemoved || !follower.state.isUp) return
    const voters = voter!.votersWithout((id) => membership.standing.removalOf(decodeZ32(id)) !== undefined)
    if (!voters?.length) return
    this.#isTidying = true
    await Promise.allSettled([this.#order.setVoters(voters)])
    this.#isTidying = false
  }

  #names(ids: string[]): string {
    return ids.map((id) => this.#p.replica.members.get(decodeZ32(id))?.name ?? id).join(', ')
  }
}

function isOneOf(devices: readonly Buffer[]): (id: string) => boolean {
  const ids = devices.map((device) => encodeZ32(device))
  return (id) => ids.includes(id)
}
