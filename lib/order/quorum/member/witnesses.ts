/**
 * Tracks the connected devices that still count this device as a voter.
 *
 * The only voter of a drive is a majority by itself, so its cluster keeps working even after another device has
 * rebuilt the quorum without it. Only the other devices can tell it that it was replaced.
 */
import { Signal } from '../../../util/signal.js'
import type { DeviceLink } from './link.js'
import { ask } from './request.js'

export class Witnesses {
  /** Emitted when the last witness has disconnected. */
  readonly lost = new Signal()
  readonly #id: string
  readonly #links: ReadonlyMap<string, DeviceLink>
  readonly #agreeing = new Set<string>()
  readonly #rivals = new WeakSet<DeviceLink>()
  /** The links with an unanswered request. Repeating it would use up the streams that a link allows. */
  readonly #asked = new Set<DeviceLink>()

  /** `id` is this device. `links` holds the connected devices by id, and is kept up to date by the caller. */
  constructor(id: string, links: ReadonlyMap<string, DeviceLink>) {
    this.#id = id
    this.#links = links
  }

  get isEmpty(): boolean {
    return this.#agreeing.size === 0
  }

  /** A connected device that leads a quorum without this one, because both have been rebuilt. */
  get rival(): DeviceLink | undefined {
    return [...this.#links.values()].find((link) => this.#rivals.has(link))
  }

  /** Asks the connected devices that have not agreed yet. */
  find(): void {
    for (const link of this.#links.values()) if (!this.#agreeing.has(link.id)) void this.#ask(link)
  }

  down(link: DeviceLink): void {
    if (this.#agreeing.delete(link.id) && this.isEmpty) this.lost.emit()
  }

  async #ask(link: DeviceLink): Promise<void> {
    if (this.#asked.has(link)) return
    this.#asked.add(link)
    const { ids, leader } = (await ask(link, { ask: 'voters' }).catch(() => undefined))?.voters ?? {}
    this.#asked.delete(link)
    if (!Array.isArray(ids) || this.#links.get(link.id) !== link) return
    this.#rivals.delete(link)
    // A device that has just joined knows no voters yet.
    if (ids.length === 0 || ids.includes(this.#id)) this.#agreeing.add(link.id)
    else if (leader === link.id) this.#rivals.add(link)
  }
}
