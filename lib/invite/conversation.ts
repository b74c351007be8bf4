/** Sends and awaits the messages of an invitation on one link. Owns the link. */
import type { Timers } from '../clock.js'
import type { Link } from '../swarm/net/link.js'
import { Alarm } from '../util/alarm.js'
import { decodeMessage, encodeMessage, type Message, type MessageOf } from './messages.js'

/** The longest wait for a message. The other side may have to stop a daemon or sync a slow disk first. */
export const STEP_MS = 60_000
/** Neither side sends more than this without waiting for an answer. */
const MAX_UNREAD = 2

export class Conversation {
  readonly #link: Link
  readonly #deadline: Alarm
  readonly #unread: Message[] = []
  #isClosed = false
  #wake: () => void = () => {}

  constructor(link: Link, timers: Timers) {
    this.#link = link
    this.#deadline = new Alarm(timers)
    link.onMessage = (bytes) => {
      const message = decodeMessage(bytes)
      if (!message || this.#unread.length >= MAX_UNREAD) return link.close('invalid message')
      this.#unread.push(message)
      this.#wake()
    }
    link.onClose = () => {
      this.#isClosed = true
      this.#wake()
    }
  }

  get isClosed(): boolean {
    return this.#isClosed
  }

  send(message: Message): void {
    this.#link.send(encodeMessage(message), 'now')
  }

  /** Returns the next message. If the link ends, stays silent or brings another type, closes it and returns undefined. */
  async receive<Type extends Message['type']>(...types: Type[]): Promise<MessageOf<Type> | undefined> {
    if (this.#unread.length === 0 && !this.#isClosed) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve
        this.#deadline.after(STEP_MS, resolve)
      })
      this.#deadline.cancel()
    }
    const message = this.#unread.shift()
    if (types.some((type) => type === message?.type)) return message as MessageOf<Type>
    this.close()
    return undefined
  }

  /** Messages that were sent before are still delivered. May be called twice. */
  close(): void {
    this.#link.close()
  }
}
