/**
 * Detects that another device runs with this device's key, as a copied store or a cloned machine does. Other devices
 * treat the twins as one, and keep a link to only one of them at a time. One of the two becomes a separate device.
 *
 * The evidence is either of:
 *   written   since this device started, our key has signed an entry that this device did not write
 *   met       a connection led to our own key, but not to this process (Net.onTwin)
 *
 * It is no evidence that other devices replace our links with newer ones: that also happens on unstable connections.
 * Twins that write nothing are identical.
 */
import { entryHash, headerOf } from '../../log/entry.js'
import type { SwarmHost } from '../host.js'
import type { SignedEntry } from '../messages.js'
import type { LogName } from '../../log/log.js'

/**
 * A larger jump means that the clock was set, or the running machine was rolled back. Entries from before the jump
 * count as those of an earlier run.
 */
const JUMP_MS = 10_000
/** A twin's new log that appears so soon after ours is its answer to ours. */
const RENEWED_MS = 120_000

export interface TwinWatchParts {
  drive: Pick<SwarmHost, 'timers' | 'device' | 'log' | 'journal' | 'becomeAnother'> & {
    readonly replica: SwarmHost['replica']
  }
}

export class TwinWatch {
  readonly #p: TwinWatchParts
  /** Wall-clock time since which this device has run without interruption. */
  #sinceMs: number
  #last: { wallMs: number; steadyMs: number }
  /** The log that this device writes, and when it began if that was during this run. */
  #own: { inc: number; beganMs: number }

  constructor(parts: TwinWatchParts) {
    this.#p = parts
    this.#last = this.#now()
    this.#own = { inc: parts.drive.journal.incarnation, beganMs: -Infinity }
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
    const inc = this.#p.drive.journal.incarnation
    if (inc !== this.#own.inc) this.#own = { inc, beganMs: now.steadyMs }
  }

  /** Checks entries of a log that a peer has sent. Returns true if a twin wrote them. */
  shown(name: LogName, entries: readonly SignedEntry[]): boolean {
    const { drive } = this.#p
    const { log, journal, device } = drive
    if (!name.device.equals(device.publicKey) || !drive.replica.localLog) return false
    // A log that began after ours belongs to a twin that has noticed a problem itself. If we have just done the same,
    // the two would go on taking each other's new logs for lost entries.
    this.tick()
    const inc = log.find(name.incarnation)
    if ((inc < 0 || inc > journal.incarnation) && this.#last.steadyMs - this.#own.beganMs > RENEWED_MS) return false
    const isLive = entries.some(({ signed }) => {
      const header = headerOf(signed)
      if (!header || header.clockMs <= this.#sinceMs || header.clockMs > this.#last.wallMs + JUMP_MS) return false
      return !log.hashAt(inc, header.seq)?.equals(entryHash(signed)) && log.isSignedBy(signed, device.publicKey)
    })
    if (isLive) this.#become('another device is writing with the same device key')
    return isLive
  }

  /** Call when a connection led to a twin. The twin keeps the key. */
  met(): void {
    this.#become('another device has the same device key')
  }

  #become(why: string): void {
    this.#p.drive.becomeAnother?.(`this store is a copy, or has been copied: ${why}`)
  }
}
