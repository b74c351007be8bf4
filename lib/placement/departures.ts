/**
 * Acts on the reports of devices that are being discarded (docs/internals/membership.md). A read-only or storage device
 * cannot change the drive, so every device announces its departure in its signed report, and the devices with the full
 * key do the rest:
 *
 *   leaving   drain it
 *   left      also set it aside, and take its vote away
 *   staying   undo the drain: the discard was refused or interrupted, or a copy of the store has come back
 */
import { isDfsError } from '../errors.js'
import { decodeZ32, encodeZ32 } from '../keys/zbase32.js'
import type { Replica } from '../replica/replica.js'
import type { Fleet } from './fleet.js'
import type { Report } from './report.js'
import type { Reports } from './reports.js'

/** Pause after a failed change of the voters. */
const RETRY_MS = 5000

export interface DeparturesHost {
  readonly device: { readonly publicKey: Buffer }
  readonly timers: { nowMs(): number }
  readonly replica: Pick<Replica, 'settings' | 'members' | 'roster' | 'fencing' | 'engine' | 'log'>
  /** See order-services/order-services.ts. */
  readonly order?: {
    readonly voter: { readonly view: { ids: string[]; learners: string[] }; look(): Promise<void> } | undefined
    setVoters(devices: string[]): Promise<void>
  }
  onNotice(text: string): void
}

interface PlacementParts {
  readonly reports: Reports
  readonly fleet: Pick<Fleet, 'canSpeak'>
}

export class Departures {
  readonly #host: DeparturesHost
  readonly #placement: PlacementParts
  /** Infinity while a change of the voters is running. */
  #votersAtMs = 0
  #lastFailure = ''

  constructor(host: DeparturesHost, placement: PlacementParts) {
    this.#host = host
    this.#placement = placement
  }

  /** Call every few seconds. */
  tick(): void {
    if (!this.#placement.fleet.canSpeak) return
    this.record()
    for (const report of this.#reports()) if (report.stage === 'left' && !this.#isSelf(report)) this.#setAside(report)
    if (this.#host.timers.nowMs() >= this.#votersAtMs && this.#voters().some((id) => this.#hasLeft(id)))
      void this.#removeVoters()
  }

  /** Brings the settings in line with the reports. The clock in a setting keeps an older report from undoing it. */
  record(): void {
    if (!this.#placement.fleet.canSpeak) return
    const { settings } = this.#host.replica
    for (const report of this.#reports()) {
      const { device, clockMs, stage = 'staying' } = report
      const [recorded, recordedMs, mark] = (settings.ofDevice(device, 'discard') ?? 'staying 0').split(' ')
      if (stage === recorded || clockMs <= Number(recordedMs)) continue
      // The last report of a device names the end of its log, so it must not write another change.
      if (stage === 'left' && this.#isSelf(report)) continue
      // A drain that the user had asked for outlasts a canceled discard.
      const wasDrained =
        recorded === 'staying' ? settings.ofDevice(device, 'drained') !== undefined : mark !== undefined
      settings.setOfDevice(device, 'discard', `${stage} ${clockMs}${wasDrained ? ' drained' : ''}`)
      if (!wasDrained) settings.setOfDevice(device, 'drained', stage === 'staying' ? null : 'yes')
    }
  }

  #reports(): Report[] {
    const { reports } = this.#placement
    return this.#host.replica.members.all().flatMap(({ device }) => reports.of(device.toString('hex')) ?? [])
  }

  #isSelf({ device }: Report): boolean {
    return device.equals(this.#host.device.publicKey)
  }

  #setAside({ device, logs }: Report): void {
    const { members, roster, fencing, engine, log } = this.#host.replica
    if (!engine.ownLog || members.get(device)?.role !== 'full' || fencing.isAway(device)) return
    // The report may have overtaken the last entries of the device, and setting it aside ends its log.
    for (const [incarnation, seq] of logs) {
      const inc = log.find(Buffer.from(incarnation, 'latin1'))
      if (seq > 0 && (inc < 0 || engine.applied(inc) < Math.min(seq, fencing.cap(inc)))) return
    }
    try {
      roster.setAside(device)
    } catch (error) {
      // The device was connected a moment ago. A later tick tries again.
      if (!isDfsError(error, 'EBUSY')) throw error
    }
  }

  #voters(): string[] {
    const view = this.#host.order?.voter?.view
    return view ? [...view.ids, ...view.learners] : []
  }

  #hasLeft(id: string): boolean {
    const key = decodeZ32(id)
    return !key.equals(this.#host.device.publicKey) && this.#placement.reports.stageOf(key.toString('hex')) === 'left'
  }

  async #removeVoters(): Promise<void> {
    const { order, device, timers } = this.#host
    this.#votersAtMs = Infinity
    try {
      await order!.voter!.look()
      if (!this.#voters().some((id) => this.#hasLeft(id))) return
      const staying = order!.voter!.view.ids.filter((id) => !this.#hasLeft(id))
      await order!.setVoters(staying.length > 0 ? staying : [encodeZ32(device.publicKey)])
    } catch (error) {
      const { message } = error as Error
      if (message !== this.#lastFailure)
        this.#host.onNotice(`cannot remove a discarded device from the voters: ${message}`)
      this.#lastFailure = message
    } finally {
      this.#votersAtMs = timers.nowMs() + RETRY_MS
    }
  }
}
