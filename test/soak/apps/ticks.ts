/**
 * Tracks which saves have reached a device. A writer creates a numbered directory before and after each save. Changes
 * arrive in order, so the highest number that a device has shows how far it has followed that writer.
 */
import type { DriveApi, PeerStatus } from '../../../lib/api.js'
import type { Member } from '../../helpers/member.js'
import { ask } from './household.js'
import type { Clock, Span } from './ledger.js'

export const TICKS = '/ticks'

export class Ticks {
  readonly #latest = new Map<string, number>()
  readonly #restores = new Map<Member, number>()

  /** A restored store counts as a new writer, because its ticks say nothing about the changes that it has lost. */
  restored(member: Member): void {
    this.#restores.set(member, (this.#restores.get(member) ?? 0) + 1)
  }

  /** Runs a save between two ticks. Throws, without running it, if the daemon does not answer. */
  async around<T>(member: Member, save: () => Promise<T>): Promise<[T, Span]> {
    const writer = `${member.name}.${this.#restores.get(member) ?? 0}`
    const [tick, clockBefore, peers] = await ask(member, async (drive) => {
      // The first tick closes this writer's previous save, in case a kill has lost the tick that followed it.
      await this.#tick(drive, writer)
      const clock = await clockOf(drive)
      return [await this.#tick(drive, writer), clock, await drive.peers()] as const
    })
    const result = await save()
    let before = clockBefore
    // If the daemon has died, assume that every save begun so far may have reached it.
    const after = await ask(member, async (drive) => {
      const clock = await clockOf(drive)
      // A device that has just connected brings the contents of earlier saves, which the program may not have seen.
      const isNew = ({ device }: PeerStatus): boolean => !peers.some((known) => known.device === device)
      if ((await drive.peers()).some(isNew)) before = new Map()
      await this.#tick(drive, writer)
      return clock
    }).catch(() => new Map(this.#latest))
    // A writer's later saves cannot arrive during this one.
    return [result, { writer, tick, before, after: new Map(after).set(writer, tick) }]
  }

  async #tick(drive: DriveApi, writer: string): Promise<number> {
    const tick = (this.#latest.get(writer) ?? 0) + 1
    this.#latest.set(writer, tick)
    await drive.mkdir(`${TICKS}/${writer}-${tick}`)
    return tick
  }
}

async function clockOf(drive: DriveApi): Promise<Clock> {
  const clock = new Map<string, number>()
  for await (const { name } of drive.opendir(TICKS)) {
    const [writer, tick] = name.toString().split('-')
    clock.set(writer, Math.max(clock.get(writer) ?? 0, parseInt(tick)))
  }
  return clock
}
