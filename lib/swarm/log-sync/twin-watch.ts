/**
 * Notices that another device runs as this one: a store that was copied, or a machine that was cloned, keeps the device's key.
 * Others take the two for one, and have a link with one of them at a time. One of the two becomes a device of its own.
 *
 * Signs of it:
 *   written   our key has signed what this device has not written, since it runs
 *   met       a connection led to our own key, and not to this process (Net.onTwin)
 * That others end our links for newer ones is none: so they do where connections come and go. Twins that write nothing are equal.
 */
import { entryHash, headerOf } from '../../log/entry.js'
import type { SwarmHost } from '../host.js'
import type { SignedEntry } from '../messages.js'
import type { LogName } from '../../log/log.js'

/** The clock was set, or the machine was put back while it ran: what was written before is of another life. */
const JUMP_MS = 10_000

export interface TwinWatchParts {
  drive: Pick<SwarmHost, 'timers' | 'device' | 'log' | 'journal' | 'becomeAnother'> & {
    readonly replica: SwarmHost['replica']
  }
}

export class TwinWatch {
  readonly #p: TwinWatchParts
  /** By the wall clock: since when this device runs without a break. */
  #sinceMs: number
  #last: { wallMs: number; steadyMs: number }

  constructor(parts: TwinWatchParts) {
    this.#p = parts
    this.#last = this.#now()
    this.#sinceMs = this.#last.wallMs
  }

  #now(): { wallMs: number; steadyMs: number } {
    const steadyMs = this.#p.drive.timers.nowMs()
    return { wallMs: this.#p.drive.replica.clock?.nowMs() ?? steadyMs, steadyMs }
  }

  tick(): void {
    const now = this.#now()
    if (Math.abs(now.wallMs - this.#last.wallMs - (now.steadyMs - this.#last.steadyMs)) > JUMP_MS)
      this.#sinceMs = now.wallMs
    this.#last = now
  }

  /** Somebody has shown entries of a log. True: a twin has written them. */
  shown(name: LogName, entries: readonly SignedEntry[]): boolean {
    const { drive } = this.#p
    const { log, journal, device } = drive
    if (!name.device.equals(device.publicKey) || !drive.replica.localLog) return false
    // A log that began later is of a twin that has noticed something itself.
    const inc = log.find(name.incarnation)
    if (inc < 0 || inc > journal.incarnation) return false
    this.tick()
    const isLive = entries.some(({ signed }) => {
      const header = headerOf(signed)
      if (!header || header.clockMs <= this.#sinceMs || header.clockMs > this.#last.wallMs + JUMP_MS) return false
      return !log.hashAt(inc, header.seq)?.equals(entryHash(signed)) && log.isSignedBy(signed, device.publicKey)
    })
    if (isLive) this.#become('another device writes with its key')
    return isLive
  }

  /** A connection led to a twin, which keeps the key. */
  met(): void {
    this.#become('another device has its key')
  }

  #become(why: string): void {
    this.#p.drive.becomeAnother?.(`this store is a copy, or was copied: ${why}`)
  }
}
