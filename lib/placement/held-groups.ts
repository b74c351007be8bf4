/**
 * The placement groups of which another device is known to hold every chunk. Its last report says which groups were
 * complete then; a group stops counting when a later log entry names a chunk in it.
 */
import { slicer } from '../clock.js'
import { knob } from '../knobs.js'
import { PLACEMENT_GROUPS } from '../limits.js'
import { headerIn } from '../log/entry.js'
import type { Log } from '../log/log.js'
import { groupOf } from './placement.js'
import type { Plan } from './plan.js'
import { isTold, NO_PLAN, type Report } from './report.js'

/** Log entries read at a time. */
const SLICE_BYTES = knob('held-groups.SLICE_BYTES', 1 << 20, 256)

export function groupCountOf(plan: Plan | null): number {
  return plan?.groupCount ?? PLACEMENT_GROUPS
}

export function groupIn(plan: Plan | null, id: Buffer): number {
  return plan?.groupOf(id) ?? groupOf(id)
}

/** A bitmap of the groups that a report lists as complete, and that mean the same in `plan`. */
export function wholeGroups(report: Report, plan: Plan | null): Uint8Array {
  const count = groupCountOf(plan)
  const known = isTold(report, count - 1, plan ?? { digest: NO_PLAN }) ? count : PLACEMENT_GROUPS
  const bitmap = new Uint8Array(count / 8)
  bitmap.set(report.whole.subarray(0, known / 8))
  return bitmap
}

export function hasGroup(bitmap: Uint8Array, group: number): boolean {
  return (bitmap[group >> 3] & (1 << (group & 7))) !== 0
}

export class HeldGroups {
  readonly report: Report
  readonly plan: Plan | null
  /** 1 for each group that the device holds. */
  readonly groups: Uint8Array
  /** The last entry of each log that has been processed, by local index. */
  readonly #read = new Map<number, number>()

  constructor(report: Report, plan: Plan | null) {
    this.report = report
    this.plan = plan
    const whole = wholeGroups(report, plan)
    const groups = new Uint8Array(whole.length * 8)
    for (let group = 0; group < groups.length; group++) groups[group] = (whole[group >> 3] >> (group & 7)) & 1
    this.groups = groups
  }

  /** Processes the entries that have arrived since the last call. */
  async update(log: Log): Promise<void> {
    if (!this.groups.includes(1)) return
    const pause = slicer()
    for (const [inc, last] of [...log.heads()]) {
      // A device has the content that it wrote itself.
      if (log.deviceOf(inc).equals(this.report.device)) continue
      let read = this.#read.get(inc) ?? this.report.logs.get(log.incarnationId(inc).toString('latin1')) ?? 0
      while (read < last) {
        const entries = read + 1 < log.head(inc).first ? [] : log.stored(inc, read + 1, SLICE_BYTES.value)
        // The entries have been dropped, and may have named any chunk.
        if (entries.length === 0) return void this.groups.fill(0)
        for (const { signed } of entries) {
          for (const id of headerIn(signed).chunks) this.groups[groupIn(this.plan, id)] = 0
        }
        read += entries.length
        this.#read.set(inc, read)
        await pause()
      }
    }
  }
}
