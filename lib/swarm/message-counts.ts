/** Counts the messages that this device sends, for `dfs peers --json` and `npm run bench -- many`. */
import type { NetworkStatus } from '../api.js'
import type { Message } from './messages.js'

export class MessageCounts {
  readonly #sent: NonNullable<NetworkStatus['sent']> = {}

  add(type: Message['type'], bytes: number): void {
    const count = (this.#sent[type] ??= { messages: 0, bytes: 0 })
    count.messages++
    count.bytes += bytes
  }

  get sent(): NonNullable<NetworkStatus['sent']> {
    return structuredClone(this.#sent)
  }
}
