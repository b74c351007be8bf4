/**
 * The inviting side of one invitation: checks the words of each visitor, and enrolls the first one that has them.
 *
 * Invariants: at most MAX_GUESSES exchanges that did not prove the words are ever answered, and `enrollInvited` is
 * called at most once.
 */
import { ed25519 } from '@noble/curves/ed25519.js'
import type { InvitationOutcome, InvitedRole } from '../api/invitations.js'
import type { Clock, Timers } from '../clock.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Link, MeetingPlace } from '../swarm/net/link.js'
import { Alarm } from '../util/alarm.js'
import { Conversation } from './conversation.js'
import { Cpace } from './cpace.js'
import { cpaceInputs, meetingPlace } from './meeting-place.js'
import { PROTOCOL } from '../protocol.js'
import { decodeHello, fromHex, toHex, type MessageOf, type Reason } from './messages.js'
import { randomWords, type Words } from './words.js'

const MAX_GUESSES = 3

export interface InviterHost {
  readonly timers: Timers
  readonly clock: Pick<Clock, 'nowMs'>
  /** Enrolls the device durably, and returns the key string to hand over to it. */
  enrollInvited(device: Buffer, role: InvitedRole, name: string): Promise<string>
  /** This device's public key in hex, and where it listens. */
  whereabouts(): Promise<Omit<MessageOf<'grant'>, 'type' | 'key'>>
}

export class Inviter {
  readonly words: Words = randomWords()
  readonly place: MeetingPlace = meetingPlace(this.words, 'inviter')
  readonly expiresMs: number
  /** Never rejects. */
  readonly outcome: Promise<InvitationOutcome>
  readonly #host: InviterHost
  readonly #role: InvitedRole
  readonly #expiry: Alarm
  #settle!: (outcome: InvitationOutcome) => void
  /** Why visitors are refused; undefined while the invitation is open. */
  #ended: Exclude<Reason, 'busy'> | undefined
  #wrongGuesses = 0
  /** Exchanges that were answered, and have neither failed nor proved the words yet. */
  #openGuesses = 0

  constructor(host: InviterHost, role: InvitedRole, forMs: number) {
    this.#host = host
    this.#role = role
    this.expiresMs = Math.floor(host.clock.nowMs()) + forMs
    this.outcome = new Promise((resolve) => (this.#settle = resolve))
    this.#expiry = new Alarm(host.timers).after(forMs, () => this.#end('expired'))
  }

  get isOpen(): boolean {
    return this.#refusal() === undefined
  }

  /** Returns false if the invitation has ended already. */
  cancel(): boolean {
    return this.isOpen && this.#end('canceled')
  }

  /** Talks to a visitor of the meeting place, and closes the link afterwards. */
  async receive(link: Link): Promise<void> {
    const conversation = new Conversation(link, this.#host.timers)
    try {
      const { version, side } = decodeHello(link.hello)
      if (version === PROTOCOL && side === 'joiner' && (await this.#authenticate(conversation, link)))
        await this.#admit(conversation)
    } finally {
      conversation.close()
    }
  }

  async #authenticate(conversation: Conversation, link: Link): Promise<boolean> {
    const start = await conversation.receive('start')
    if (!start) return false
    const reason = this.#refusal() ?? (this.#wrongGuesses + this.#openGuesses >= MAX_GUESSES ? 'busy' : undefined)
    if (reason) {
      conversation.send({ type: 'refusal', reason })
      return false
    }
    // The answer lets the visitor test its guess, so the guess counts from now on, whatever the visitor does next.
    this.#openGuesses++
    const isRight = await this.#exchange(conversation, link, start)
    this.#openGuesses--
    if (!isRight && ++this.#wrongGuesses >= MAX_GUESSES) this.#end('guessed')
    return isRight
  }

  async #exchange(conversation: Conversation, link: Link, start: MessageOf<'start'>): Promise<boolean> {
    const inputs = cpaceInputs(this.words, link, { joiner: link.peer, inviter: this.place.device.publicKey })
    const cpace = new Cpace('responder', inputs, Buffer.from(this.#role))
    const agreement = cpace.finish({ point: fromHex(start.point), data: Buffer.alloc(0) })
    if (!agreement) return false
    conversation.send({ type: 'answer', point: toHex(cpace.share.point), role: this.#role, tag: toHex(agreement.tag) })
    const proof = await conversation.receive('proof')
    return proof !== undefined && agreement.isConfirmedBy(fromHex(proof.tag))
  }

  async #admit(conversation: Conversation): Promise<void> {
    const request = await conversation.receive('request')
    if (!request || !isPublicKey(fromHex(request.device))) return
    const whereabouts = await this.#host.whereabouts()
    // A device that has gone already is not enrolled.
    if (conversation.isClosed) return
    const reason = this.#refusal()
    if (reason) return conversation.send({ type: 'refusal', reason })
    this.#ended = 'used'
    this.#expiry.close()
    const device = fromHex(request.device)
    try {
      const key = await this.#host.enrollInvited(device, this.#role, request.name)
      conversation.send({ type: 'grant', key, ...whereabouts })
    } catch (error) {
      this.#ended = 'failed'
      conversation.send({ type: 'refusal', reason: 'failed' })
      return this.#settle({ state: 'failed', message: (error as Error).message })
    }
    const state = (await conversation.receive('done')) ? 'joined' : 'unconfirmed'
    this.#settle({ state, device: encodeZ32(device), name: request.name })
  }

  #refusal(): Reason | undefined {
    // Timers stand still while the machine is suspended, so the clock is checked as well.
    if (this.#host.clock.nowMs() >= this.expiresMs) this.#end('expired')
    return this.#ended
  }

  #end(state: 'expired' | 'guessed' | 'canceled'): boolean {
    if (this.#ended) return false
    this.#ended = state
    this.#expiry.close()
    this.#settle({ state })
    return true
  }
}

/** Secrets are sealed to the keys of members, which works only for points of the prime-order subgroup. */
function isPublicKey(bytes: Buffer): boolean {
  try {
    const point = ed25519.Point.fromBytes(bytes)
    return !point.isSmallOrder() && point.isTorsionFree()
  } catch {
    return false
  }
}
