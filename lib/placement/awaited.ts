/**
 * Who is still waited for until all that some logs name is where it is to be, while others go on writing: by then a device may
 * lack what is newer than that, at every moment. So each of its groups is waited for until it was whole once, in a report of a
 * time when the device knew of the logs; one that the plan has given to it since then begins anew.
 */
import type { OwnShare } from './own-share.js'
import { isStoring, isToldApart, isWhole, NO_PLAN, type Lack, type LackOfAll, type Report } from './report.js'
import type { Reports } from './reports.js'

export interface AwaitedParts {
  ownShare: Pick<OwnShare, 'plan' | 'isLaid' | 'size' | 'missing'>
  reports: Pick<Reports, 'of' | 'knows'>
  /** Of this device, in hex. */
  self: string
  /** Other devices that are waited for although no plan gives them a share, in hex; without a plan, what this one lacks of everything, if it is to keep that. */
  others(): string[]
  lacksOfAll(): LackOfAll | undefined
  isStorageDevice(peer: string): boolean
}

/** Groups that were not whole yet in any report by this plan. */
interface Left { plan: Buffer; groups: readonly number[] }

type Lost = ReadonlyMap<number, number>

export class Awaited {
  readonly #p: AwaitedParts
  readonly #logs: ReadonlyMap<string, number>
  readonly #left = new Map<string, Left>()

  /** `logs`: the last entry of each, by its incarnation (as latin1). */
  constructor(parts: AwaitedParts, logs: ReadonlyMap<string, number>) {
    this.#p = parts
    this.#logs = logs
  }

  /** Devices (in hex) as of now; to be asked again and again, until it is empty. `lost`: chunks that no device has, by group. */
  devices(lost: Lost = new Map()): string[] {
    const { ownShare, others, lacksOfAll, self } = this.#p
    const { plan } = ownShare
    const holders = plan?.peers.filter((_, i) => plan.placement.shares[i]! > 0) ?? []
    const unplanned = others().filter((peer) => !holders.includes(peer) && this.#isOwing(peer, undefined, lost))
    if (!plan) {
      const here = lacksOfAll()
      const isOwingHere = here && (here.isExact ? this.#lacks(self, NO_PLAN, here.byGroup, lost) : lacksMore(here.byGroup, lost))
      return [...(isOwingHere ? [self] : []), ...unplanned]
    }
    return [...holders.filter((peer) => (peer === self ? this.#isOwingHere(plan.digest, lost) : this.#isOwing(peer, plan.digest, lost))), ...unplanned]
  }

  #isOwingHere(plan: Buffer, lost: Lost): boolean {
    const { ownShare, self } = this.#p
    if (!ownShare.isLaid) return true
    return this.#lacks(self, plan, ownShare.size > 0 ? ownShare.missing() : new Map(), lost)
  }

  #isOwing(peer: string, plan: Buffer | undefined, lost: Lost): boolean {
    const { reports } = this.#p
    const report = reports.of(peer)
    if (!report || !reports.knows(peer, this.#logs) || (plan && !report.plan.equals(plan))) return true
    // A storage device reports nothing as missing until it has read a snapshot's list of chunks.
    if (report.plan.equals(NO_PLAN) && !isStoring(report) && this.#p.isStorageDevice(peer)) return true
    if (isToldApart(report)) return this.#lacks(peer, report.plan, report.lacks, lost)
    return report.plan.equals(NO_PLAN) ? lacksMore(report.lacks, lost) : this.#lacksOtherGroups(peer, report, lost)
  }

  /** Of a report that could not list all groups that it lacks. */
  #lacksOtherGroups(peer: string, report: Report, lost: Lost): boolean {
    const { plan } = this.#p.ownShare
    if (!plan || !report.plan.equals(plan.digest)) return true
    if ([...report.lacks].some(([group, { chunks }]) => chunks > (lost.get(group) ?? 0))) return true
    return plan.groupsOf(plan.peers.indexOf(peer)).some((group) => !lost.has(group) && !isWhole(report, group, plan))
  }

  #lacks(device: string, plan: Buffer, lacks: ReadonlyMap<number, Lack>, lost: Lost): boolean {
    const before = this.#left.get(device)
    const groups = before?.plan.equals(plan) ? before.groups.filter((group) => lacks.has(group)) : [...lacks.keys()]
    this.#left.set(device, { plan, groups })
    return groups.some((group) => lacks.get(group)!.chunks > (lost.get(group) ?? 0))
  }
}

/** Whether more chunks are lacked than are lost, where they are too many to be told apart by group. */
function lacksMore(lacks: ReadonlyMap<number, Lack>, lost: Lost): boolean {
  return [...lacks.values()].reduce((n, { chunks }) => n + chunks, 0) > [...lost.values()].reduce((n, chunks) => n + chunks, 0)
}
