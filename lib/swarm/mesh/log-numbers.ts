/**
 * Shortens `have` messages on one link. Both ends number the logs in the order in which `have` messages first name
 * them, separately for each direction. Later announcements carry the number in place of the 48 bytes of the name.
 */
import type { LogName } from '../../log/log.js'
import { logKey, MAX_PEER_LOGS, type Have } from '../messages.js'
import type { Advances } from './mesh-messages.js'

export class LogNumbers {
  readonly #sent = new Map<string, number>()
  readonly #received = new Set<string>()
  readonly #receivedNames: LogName[] = []

  /** Call it for every `have` that is sent. Returns the short form if all of its logs have numbers. */
  sending(have: Have): Advances | undefined {
    const keys = have.logs.map(logKey)
    if (!have.isFull && keys.length > 0 && keys.every((key) => this.#sent.has(key))) {
      const logs = have.logs.map(({ seq, first, hash }, i) => ({ log: this.#sent.get(keys[i])!, seq, first, hash }))
      return { type: 'advances', logs }
    }
    for (const key of keys)
      if (!this.#sent.has(key) && this.#sent.size < MAX_PEER_LOGS) this.#sent.set(key, this.#sent.size)
    return undefined
  }

  /** Call it for every `have` that arrives. */
  received({ logs }: Have): void {
    for (const { incarnation, device } of logs) {
      const key = logKey({ incarnation, device })
      if (this.#received.has(key) || this.#received.size >= MAX_PEER_LOGS) continue
      this.#received.add(key)
      this.#receivedNames.push({ incarnation: Buffer.from(incarnation), device: Buffer.from(device) })
    }
  }

  /** Returns undefined if the peer uses a number that it has not introduced. */
  expand({ logs }: Advances): Have | undefined {
    if (logs.some(({ log }) => log >= this.#receivedNames.length)) return undefined
    return {
      type: 'have',
      isFull: false,
      logs: logs.map(({ log, seq, first, hash }) => ({ ...this.#receivedNames[log], seq, first, hash })),
    }
  }
}
