/**
 * The invitations of a device. They exist only in memory, so a restart ends them and none can be used twice.
 *
 * Owns their meeting places. `close` may be called twice.
 */
import { randomBytes } from 'node:crypto'
import type { Invitation, InvitationOutcome, InvitationsApi, InviteOptions } from '../api/invitations.js'
import { fail } from '../errors.js'
import type { Membership } from '../membership/membership.js'
import { parseAddress } from '../swarm/net/address.js'
import type { Link, MeetingPlace } from '../swarm/net/link.js'
import type { NetworkStatus } from '../api.js'
import { Alarm } from '../util/alarm.js'
import { isProgramReplaced } from '../util/program.js'
import { untilAborted } from '../util/until-aborted.js'
import type { Inviter, InviterHost } from './inviter.js'
import { outcomeText } from './outcome-text.js'

const DEFAULT_MS = 10 * 60_000
const MIN_MS = 1000
const MAX_MS = 24 * 3_600_000
/** The meeting place stays for this long after its invitation has ended, to tell a late visitor why it is refused. */
const LINGER_MS = 10 * 60_000
/** Each meeting place has a thread. */
const MAX_PLACES = 4

interface Meeting {
  close(): Promise<void>
}

export interface InvitationsNetwork {
  status(): Promise<Pick<NetworkStatus, 'port' | 'addresses' | 'dht' | 'lan'> | undefined>
  /** As Net.hostMeeting. */
  hostMeeting(place: MeetingPlace, onLink: (link: Link) => void): Promise<Meeting>
}

export interface InvitationsHost extends Omit<InviterHost, 'whereabouts'> {
  readonly keys: { readonly canWrite: boolean }
  readonly device: { readonly publicKey: Buffer }
  readonly membership: Pick<Membership, 'isolation' | 'refuseIfRemoved'>
  /** Null unless a daemon has connected the drive to other devices. */
  readonly connection: { readonly network: InvitationsNetwork | null }
  readonly notices: { emit(text: string): void }
}

interface Entry {
  inviter: Inviter
  meeting: Promise<Meeting>
  /** Set once the invitation has an outcome. */
  linger: Alarm
}

export class Invitations implements InvitationsApi {
  readonly #host: InvitationsHost
  /** By id, oldest first. */
  readonly #entries = new Map<string, Entry>()
  #isClosed = false

  constructor(host: InvitationsHost) {
    this.#host = host
  }

  async invite({ role = 'full', forMs = DEFAULT_MS }: InviteOptions = {}): Promise<Invitation> {
    const { keys, connection, timers, clock } = this.#host
    if (!keys.canWrite)
      throw fail(
        'KEY_KIND',
        'this device is read-only and cannot invite others; run dfs invite on a device with full access',
      )
    this.#host.membership.refuseIfRemoved('invite others')
    if (!(forMs >= MIN_MS && forMs <= MAX_MS)) throw fail('USAGE', 'an invitation must last from one second to one day')
    const { network } = connection
    const status = await network?.status()
    if (!network || !status) throw offline()
    if (isProgramReplaced()) throw fail('EOPNOTSUPP', 'dfs was upgraded while the daemon was running; run dfs restart')
    const { Inviter } = await import('./inviter.js')
    if (this.#isClosed) throw offline()
    this.#makeRoom()

    const enrollInvited: InviterHost['enrollInvited'] = (...given) => this.#host.enrollInvited(...given)
    const inviter = new Inviter({ timers, clock, enrollInvited, whereabouts: () => this.#whereabouts() }, role, forMs)
    const id = randomBytes(4).toString('hex')
    const meeting = network.hostMeeting(inviter.place, (link) => {
      inviter.receive(link).catch((error: Error) => this.#host.notices.emit(`invitation ${id}: ${error.message}`))
    })
    const entry = { inviter, meeting, linger: new Alarm(timers) }
    this.#entries.set(id, entry)
    await meeting.catch(async (error: unknown) => {
      await this.#drop(id)
      throw error
    })
    void inviter.outcome.then((outcome) => {
      this.#host.notices.emit(`invitation ${id}: ${outcomeText(outcome)}`)
      entry.linger.after(LINGER_MS, () => void this.#drop(id))
    })
    // The network answers in order, so by then its port leads to the meeting place.
    const { addresses, dht, lan } = (await network.status()) ?? status
    const discovery = [...(dht.isOn ? ['dht' as const] : []), ...(lan.isOn ? ['lan' as const] : [])]
    const bootstrap = dht.isOn ? (dht.bootstrap ?? []) : []
    return { id, words: inviter.words.join(' '), role, expiresMs: inviter.expiresMs, addresses, discovery, bootstrap }
  }

  async waitForInvitation(id: string, signal?: AbortSignal): Promise<InvitationOutcome> {
    const outcome = this.#entries.get(id)?.inviter.outcome
    if (!outcome) throw fail('ENOENT', `there is no invitation ${id}; invitations end when the daemon restarts`)
    if (!signal) return outcome
    return untilAborted(signal, outcome).catch(() => Promise.reject(fail('EINTR', 'waiting was canceled')))
  }

  cancelInvitations(id?: string): Promise<number> {
    let canceled = 0
    for (const [own, { inviter }] of this.#entries) if ((id === undefined || id === own) && inviter.cancel()) canceled++
    return Promise.resolve(canceled)
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([...this.#entries.keys()].map((id) => this.#drop(id)))
  }

  #makeRoom(): void {
    if (this.#entries.size < MAX_PLACES) return
    const [ended] = [...this.#entries].find(([, { linger }]) => linger.isSet) ?? []
    if (ended === undefined)
      throw fail('EBUSY', `${MAX_PLACES} invitations are open already; use one of them, or run dfs invite --cancel`)
    void this.#drop(ended)
  }

  async #drop(id: string): Promise<void> {
    const entry = this.#entries.get(id)
    if (!entry) return
    this.#entries.delete(id)
    entry.linger.close()
    entry.inviter.cancel()
    const meeting = await entry.meeting.catch(() => undefined)
    await meeting?.close()
  }

  async #whereabouts(): ReturnType<InviterHost['whereabouts']> {
    const { port = 0, addresses = [] } = (await this.#host.connection.network?.status()) ?? {}
    const hosts = addresses.map((address) => parseAddress(address).host)
    const { device, membership } = this.#host
    return {
      device: device.publicKey.toString('hex'),
      port,
      hosts,
      isolation: membership.isolation.tag.toString('hex'),
    }
  }
}

function offline(): Error {
  return fail(
    'DAEMON_UNREACHABLE',
    'this device is not accepting connections from others; an invitation requires a daemon that has finished starting, and a store that is not a copy of a backup',
  )
}
