/** The links of a device that is joining. It takes the drive's membership records first, and then sees only members. */
import type { Timers } from '../clock.js'
import { certify } from '../keys/certificate.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Membership } from '../membership/membership.js'
import { mismatchText, PROTOCOL } from '../protocol.js'
import type { Database } from '../store/index/database.js'
import { readHello, writeHello } from '../swarm/hello.js'
import { keptAddresses, knownPeers } from '../swarm/known-peers.js'
import { MemberGate } from '../swarm/member-gate.js'
import type { Link, NetOptions } from '../swarm/net/link.js'
import { Net } from '../swarm/net/net.js'
import type { Linked } from '../swarm/snapshots/download.js'

export interface Joiner {
  readonly keys: DriveKeys
  readonly device: { readonly publicKey: Buffer }
  readonly name: string
  readonly membership: Membership
  readonly timers: Timers
}

export function joinerCertificate({
  keys,
  device,
  name,
}: Pick<Joiner, 'keys' | 'device' | 'name'>): Buffer | undefined {
  return keys.canWrite ? certify(keys, { device: device.publicKey, role: keys.kind, name }) : undefined
}

export function joinerHello(joiner: Joiner): Buffer {
  const { digest, pass, isolation } = joiner.membership
  return writeHello({
    kind: joiner.keys.kind,
    name: joiner.name,
    certificate: joinerCertificate(joiner),
    isolation: isolation.tag,
    standing: digest && { digest, pass, hasRejected: false },
  })
}

/** The network of a device that wants only a snapshot. It dials the addresses that `db` knows. */
export function joinerNet(
  joiner: Joiner & Pick<NetOptions, 'device'>,
  db: Database,
  nowMs: number,
  options: Partial<NetOptions>,
): Net {
  const { driveId, topic, proofKey } = joiner.keys
  const addresses = { peers: knownPeers(db), kept: keptAddresses(db, nowMs) }
  const { device } = joiner
  return new Net({ ...options, ...addresses, driveId, topic, proofKey, device, hello: () => joinerHello(joiner) })
}

export class JoiningLinks implements Linked {
  onLink: (link: Link) => void = () => {}
  /** Which device to upgrade, if the last one that was met has another protocol number. */
  mismatch: string | undefined
  readonly #net: Linked
  readonly #gate: MemberGate

  constructor(net: Linked, { membership, timers }: Joiner) {
    this.#net = net
    // The records are stored when the device has joined. An interrupted join starts over.
    this.#gate = new MemberGate({
      membership,
      timers,
      durable: () => Promise.resolve(),
      met: (_, hello) => {
        this.mismatch = hello.protocol === PROTOCOL ? undefined : mismatchText(hello.name, hello)
      },
    })
  }

  get links(): Link[] {
    return this.#net.links.filter((link) => this.#gate.has(link))
  }

  /** Call it after `onLink` has been set. */
  start(): void {
    this.#net.onLink = (link): void => {
      const hello = readHello(link.hello)
      if (!hello) link.close('protocol')
      else if (this.#gate.admits(link, hello)) this.onLink(link)
    }
  }

  close(): void {
    this.#gate.close()
  }
}
