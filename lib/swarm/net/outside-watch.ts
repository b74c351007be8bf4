/**
 * Notices changes that this machine cannot see itself: the router has a new address or new ports, or the internet is back
 * after an outage or a login page. It asks a node of the DHT from which address our packets come.
 */
import type DHT from 'hyperdht'
import { isIPv4 } from 'node:net'
import { systemTimers } from '../../clock.js'
import { Alarm } from '../../util/alarm.js'
import { formatAddress, type Address } from './address.js'

const ASK_MS = 10_000
/** After so many rounds without an answer from any node, the DHT counts as unreachable. */
const SILENT_ROUNDS = 2
const WITNESSES = 8

export class OutsideWatch {
  readonly #dht: DHT
  readonly #onMoved: () => void
  readonly #alarm = new Alarm(systemTimers)
  /** The first one is asked. They are kept here, because the DHT forgets all nodes during an outage. */
  #witnesses: Address[]
  #seen: { way: string; as: string } | undefined
  /** The host in the last answer, or else the first that the DHT learned. The DHT's own follows a move unnoticed. */
  #host: string | null = null
  #responses = 0
  #silentRounds = 0

  constructor(dht: DHT, onMoved: () => void) {
    this.#dht = dht
    this.#onMoved = onMoved
    // The public bootstrap nodes are written as ADDRESS@NAME.
    const nodes = dht.bootstrapNodes.map(({ host, port }) => ({ host: host.split('@')[0], port }))
    this.#witnesses = nodes.filter(({ host }) => isIPv4(host))
    dht.on('nat-update', () => (this.#host ??= dht.host))
    this.#alarm.every(ASK_MS, () => void this.ask())
  }

  get isSilent(): boolean {
    return this.#silentRounds >= SILENT_ROUNDS
  }

  async ask(): Promise<void> {
    const dht = this.#dht
    const nodes = this.#seen || this.#silentRounds > 0 ? [] : dht.toArray({ limit: WITNESSES })
    if (nodes.length > 0) this.#witnesses = nodes
    const witness = this.#witnesses.at(0)
    // The DHT changes its socket when it finds that it has no firewall.
    const way = `${witness && formatAddress(witness)} ${dht.firewalled}`
    const answer = witness && (await dht.ping(witness, { retry: false }).catch(() => undefined))
    const { responses } = dht.stats.requests
    const [wasSilent, before] = [this.isSilent, this.#seen]
    this.#silentRounds = responses > this.#responses ? 0 : this.#silentRounds + 1
    this.#responses = responses
    if (answer) this.#seen = { way, as: formatAddress(answer.to) }
    else if (this.#silentRounds === 0) this.#seen = undefined
    else if (witness && this.isSilent) this.#witnesses = [...this.#witnesses.slice(1), witness]
    // After a change of witness, only the host can be compared.
    const hasMoved =
      answer && (before?.way === way ? before.as !== this.#seen!.as : answer.to.host !== (this.#host ?? answer.to.host))
    if (answer) this.#host = answer.to.host
    if (this.#alarm.isSet && (hasMoved || (wasSilent && !this.isSilent))) this.#onMoved()
  }

  close(): void {
    this.#alarm.close()
  }
}
