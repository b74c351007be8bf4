/**
 * Releases the locks of devices that have died. A session with locks sends regular heartbeats. If it is silent for
 * DEAD_MS, any device that notices proposes to end it, and none of its calls after that place takes effect.
 *
 * Clocks are never compared: each device measures for itself how long it has seen no heartbeat. A device gives up its
 * own locks GIVE_UP_MS after it sent its last acknowledged heartbeat, which is before any other device may end its
 * session. Waiting requests are given up after the same time, because they cannot be withdrawn without a majority.
 */
import type { Timers } from '../../clock.js'
import { Alarm } from '../../util/alarm.js'
import type { Sequencer } from './sequencer.js'

const BEAT_MS = 3000
const GIVE_UP_MS = 10_000
const DEAD_MS = 14_000
const LOOK_MS = 2000

export interface SessionWatchHost {
  readonly timers: Timers
  /** Id of this device's session, in hex. */
  own(): string
  /** The name under which the quorum stores a session's heartbeat. */
  beatName(session: string): string
  /** Other sessions that hold locks or wait for them, in hex. */
  others(): string[]
  /** Whether this device's session holds a lock. */
  isHolding(): boolean
  /** Whether this device's session is requesting a lock. */
  isAsking(): boolean
  /** Whether this device's changes are being refused. Heartbeats may still get through. */
  isRefusing(): boolean
  /** A session was silent for too long. */
  dead(session: string): void
  /** Called when other devices may consider this device's session dead. */
  lost(): void
}

export class SessionWatch {
  readonly #p: SessionWatchHost
  readonly #sequencer: Sequencer
  readonly #beats: Alarm
  readonly #looks: Alarm
  /** The session of the last acknowledged heartbeat, and when that heartbeat was sent. */
  #session = ''
  #goodMs = 0
  /** The last time at which no request was waiting, or the quorum was known to work. */
  #askableMs: number
  #beating: Promise<void> | null = null
  #isLooking = false
  /** The last heartbeat of each other session, and when it was first seen. */
  #signs = new Map<string, { sign: number; sinceMs: number }>()

  constructor(host: SessionWatchHost, sequencer: Sequencer) {
    this.#p = host
    this.#sequencer = sequencer
    this.#askableMs = host.timers.nowMs()
    this.#beats = new Alarm(host.timers).every(BEAT_MS, () => this.#keep())
    this.#looks = new Alarm(host.timers).every(LOOK_MS, () => void this.#look())
  }

  /** Ensures a recent heartbeat. Call this before taking a lock. Rejects if the quorum does not answer. */
  async begin(): Promise<void> {
    const ageMs = this.#session === this.#p.own() ? this.#p.timers.nowMs() - this.#goodMs : Infinity
    if (ageMs < BEAT_MS) return
    const said = this.#beat()
    // Wait for the heartbeat only if the previous one is close to expiring.
    if (ageMs >= GIVE_UP_MS / 2) return said
    said.catch(() => {
      /* the next one may get through */
    })
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#beats.close()
    this.#looks.close()
    const session = this.#session
    this.#session = ''
    if (session !== '')
      await this.#sequencer.silence(this.#p.beatName(session)).catch(() => {
        /* the device that finds the session dead deletes it */
      })
  }

  #beat(): Promise<void> {
    return (this.#beating ??= (async () => {
      const session = this.#p.own()
      const sentMs = this.#p.timers.nowMs()
      await this.#sequencer.beat(this.#p.beatName(session))
      this.#session = session
      this.#goodMs = sentMs
    })().finally(() => {
      this.#beating = null
    }))
  }

  #keep(): void {
    const [isHolding, isAsking, nowMs] = [this.#p.isHolding(), this.#p.isAsking(), this.#p.timers.nowMs()]
    if (!isAsking) this.#askableMs = nowMs
    else if (!this.#p.isRefusing()) this.#askableMs = Math.max(this.#askableMs, this.#goodMs)
    if (!isHolding && !isAsking) return
    if (nowMs - Math.min(this.#askableMs, isHolding ? this.#goodMs : nowMs) >= GIVE_UP_MS) this.#p.lost()
    this.#beat().catch(() => {
      /* the next one may get through */
    })
  }

  async #look(): Promise<void> {
    const others = this.#p.others()
    if (others.length === 0 || this.#isLooking) return
    this.#isLooking = true
    try {
      const askedMs = this.#p.timers.nowMs()
      const signs = await this.#sequencer.beats()
      const before = this.#signs
      this.#signs = new Map()
      for (const session of others) {
        const sign = signs.get(this.#p.beatName(session)) ?? 0
        const known = before.get(session)
        const isSilent = known?.sign === sign
        this.#signs.set(session, isSilent ? known : { sign, sinceMs: this.#p.timers.nowMs() })
        if (!isSilent || askedMs - known.sinceMs < DEAD_MS) continue
        this.#p.dead(session)
        await this.#sequencer.silence(this.#p.beatName(session))
      }
    } catch {
      /* without a quorum, no session is declared dead */
    } finally {
      this.#isLooking = false
    }
  }
}
