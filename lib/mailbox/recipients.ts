/** Works out for whom this device posts, and what each of them has. */
import type { Certificate } from '../keys/certificate.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Letter } from './formats.js'
import type { MailboxHost } from './host.js'
import { positionOf, type Position } from './positions.js'

export interface Recipient {
  device: string
  name: string
  isSubscribed: boolean
  entries: Position
  /** It has the chunks that the entries up to here name, except for `wants`. */
  chunks: Position
  wants: readonly Buffer[]
  wantedMs: number
}

export class Recipients {
  readonly #host: MailboxHost
  /** The logs in the last report of each device that lacked no chunk. */
  readonly #complete = new Map<string, Position>()

  constructor(host: MailboxHost) {
    this.#host = host
  }

  /** Call it regularly: a link can break after the entries have passed, and before their chunks have. */
  noteReports(): void {
    for (const { device } of this.#host.replica.members.writers()) {
      const report = this.#host.reports.of(device.toString('hex'))
      if (report?.lacks.size === 0) this.#complete.set(device.toString('hex'), report.logs)
    }
  }

  /** The devices that have a letter. Until one has, all count, so that a disk carries changes on its first trip. */
  list(letters: ReadonlyMap<string, Letter>): Recipient[] {
    this.noteReports()
    const others = this.#host.replica.members
      .writers()
      .filter(({ device }) => isAwaited(this.#host, device, letters.get(device.toString('hex'))))
    const all = others.map((member) => this.#describe(member, letters.get(member.device.toString('hex'))))
    return all.some(({ isSubscribed }) => isSubscribed) ? all.filter(({ isSubscribed }) => isSubscribed) : all
  }

  #describe({ device, name }: Certificate, letter: Letter | undefined): Recipient {
    const { log, replica, reports } = this.#host
    const key = device.toString('hex')
    const final = (): Position =>
      new Map(
        [...log.heads().keys()].map((inc) => [log.incarnationId(inc).toString('latin1'), replica.engine.finalSeq(inc)]),
      )
    const report = reports.of(key)
    const told = letter ? positionOf(letter.heads) : (report?.logs ?? final())
    const recipient = {
      device: encodeZ32(device),
      name,
      isSubscribed: Boolean(letter),
      entries: told,
      chunks: told,
      wants: letter?.wants ?? [],
      wantedMs: letter?.clockMs ?? 0,
    }
    if (!report || (letter && !isOutdated(this.#host, device, letter))) return recipient
    const wants = report.lacks.size > 0 ? recipient.wants : []
    return { ...recipient, entries: report.logs, chunks: this.#complete.get(key) ?? told, wants }
  }
}

/** Whether a full device is another one that is still expected to collect. */
export function isAwaited(
  { replica, reports, device: self }: MailboxHost,
  device: Buffer,
  letter: Letter | undefined,
): boolean {
  return (
    !device.equals(self.publicKey) &&
    !replica.fencing.isAway(device) &&
    reports.stageOf(device.toString('hex')) !== 'left' &&
    !letter?.hasLeft
  )
}

/** Whether newer word from the sender has come by another way. */
export function isOutdated({ reports }: MailboxHost, sender: Buffer, letter: Letter): boolean {
  return (reports.of(sender.toString('hex'))?.clockMs ?? 0) > letter.clockMs
}
