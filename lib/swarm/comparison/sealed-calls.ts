/**
 * Carries the questions and answers of a comparison in the message `compare`. They are sealed, so that only a device
 * that can read the drive can ask for paths or claim a difference.
 */
import type { Timers } from '../../clock.js'
import { fail, isDfsError } from '../../errors.js'
import type { DriveKeys } from '../../keys/derive.js'
import { ValueSealer } from '../../seal/value.js'
import { within } from '../../util/wait.js'
import type { Peer } from '../messages.js'

/** An answer may need a digest, which reads the whole tree at a low priority. */
const ANSWER_MS = 600_000

/** A JSON object from another device. Check each field before using it. */
export type Fields = Record<string, unknown>

export interface SealedCallsHost {
  readonly keys: DriveKeys
  readonly timers: Timers
  readonly self: Peer
  send(peer: Peer, sealed: Buffer): void
  answer(peer: Peer, question: Fields): Promise<Fields>
  onBug(error: unknown): void
}

export class SealedCalls {
  readonly #host: SealedCallsHost
  readonly #sealer: ValueSealer
  readonly #waiting = new Map<unknown, { peer: Peer; end(answer: Fields): void }>()
  #lastId = 0

  constructor(host: SealedCallsHost) {
    this.#host = host
    this.#sealer = new ValueSealer(host.keys)
  }

  /** Throws EIO with the reason if the peer fails or does not answer. */
  async ask(peer: Peer, question: Fields): Promise<Fields> {
    const id = ++this.#lastId
    const answered = new Promise<Fields>((end) => this.#waiting.set(id, { peer, end }))
    this.#send(peer, { id, question })
    const answer = (await within(ANSWER_MS, answered, this.#host.timers)) ?? { error: 'it did not answer' }
    this.#waiting.delete(id)
    if (typeof answer.error === 'string') throw fail('EIO', answer.error)
    return answer
  }

  /** Returns false if the message is invalid. */
  received(peer: Peer, sealed: Buffer): boolean {
    const { id, question, answer } = this.#open(peer, sealed) ?? {}
    if (typeof id !== 'number') return false
    if (isObject(question)) void this.#answer(peer, id, question)
    else if (!isObject(answer)) return false
    else if (this.#waiting.get(id)?.peer === peer) this.#waiting.get(id)!.end(answer)
    return true
  }

  down(peer: Peer): void {
    for (const call of this.#waiting.values()) if (call.peer === peer) call.end({ error: 'the connection was lost' })
  }

  async #answer(peer: Peer, id: number, question: Fields): Promise<void> {
    const answer = await this.#host.answer(peer, question).catch((error: Error) => {
      if (!isDfsError(error)) this.#host.onBug(error)
      return { error: `it reports: ${error.message}` }
    })
    this.#send(peer, { id, answer })
  }

  #send(peer: Peer, message: Fields): void {
    const plain = Buffer.from(JSON.stringify(message))
    this.#host.send(peer, this.#sealer.sealValue('comparison', Buffer.from(this.#host.self + peer, 'hex'), plain))
  }

  #open(peer: Peer, sealed: Buffer): Fields | undefined {
    try {
      const plain = this.#sealer.openValue('comparison', Buffer.from(peer + this.#host.self, 'hex'), sealed)
      const message: unknown = JSON.parse(plain.toString())
      return isObject(message) ? message : undefined
    } catch {
      return undefined
    }
  }
}

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null
}

/** A field in base64, whose length is a multiple of `unit`. */
export function bytesIn(value: unknown, unit: number): Buffer {
  const bytes = typeof value === 'string' ? Buffer.from(value, 'base64') : undefined
  if (!bytes || bytes.length % unit !== 0) throw malformed()
  return bytes
}

export function listIn<T>(value: unknown, maxLength: number, isValid: (item: unknown) => item is T): T[] {
  if (!Array.isArray(value) || value.length > maxLength || !value.every(isValid)) throw malformed()
  return value
}

export function malformed(): Error {
  return fail('EIO', 'a message of the comparison is malformed')
}
