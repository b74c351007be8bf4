/** Explains why a device is not connected. */
import type { ConnectionProblem } from '../api.js'
import { compareVersion, type Version } from '../protocol.js'
import type { DhtFailure, NetStatus } from '../swarm/net/link.js'

type Explanation = Pick<ConnectionProblem, 'code' | 'text' | 'advice'>

const BY_ADDRESS = 'give an address that accepts TCP with --peer HOST:PORT'
const RELAY = 'Add an always-on device with a public address; it then relays for them'
const START = 'Start dfs there. If it is running, run `dfs doctor` there'
const MAX_TRIED = 3

const EXPLANATIONS: Record<Exclude<ConnectionProblem['code'], 'refused'>, [text: string, advice: string]> = {
  offline: ['this machine has no network connection', 'Connect it to a network'],
  'ipv6-only': ['this network has only IPv6, and the DHT needs IPv4', `Use another network, or ${BY_ADDRESS}`],
  'udp-blocked': [
    'the DHT is not responding, so this network blocks UDP or has no internet access',
    `Allow outgoing UDP, use another network, or ${BY_ADDRESS}`,
  ],
  'dht-off': ['it was not found, and discovery through the DHT is off', `Start dfs there, and ${BY_ADDRESS}`],
  'not-announced': ['it is not announced on the DHT', START],
  'no-answer': ['it was announced on the DHT, but does not answer', START],
  symmetric: ['both devices are behind symmetric NATs, which allow no direct connection', `${RELAY}. Or ${BY_ADDRESS}`],
  blocked: [
    'it is running, but a firewall or router drops the packets between the two devices',
    `${RELAY}. Or open the TCP port of dfs on one of them`,
  ],
}

const DIAL_PROBLEMS: readonly [RegExp, string][] = [
  [/ECONNREFUSED/, 'nothing is listening on that port'],
  [/ENOTFOUND|EAI_/, 'the host name cannot be resolved'],
  [/E(HOST|NET)UNREACH/, 'no route to that host'],
  [/ETIMEDOUT|no answer/, 'no answer'],
  [/version/, 'incompatible version of dfs'],
  [/handshake/, 'the handshake failed, so it may belong to another drive'],
]

/** The reasons with which a device turns away another that it has reached. Other words of a peer are not repeated. */
const REFUSALS: readonly [RegExp, string][] = [
  [/too old/, 'one of the two needs a newer version of dfs'],
  [/has been removed/, 'one of the two has been removed from the drive'],
  [/isolated/, 'one of the two was restored from a backup, and is isolated'],
  [/current secret|members of the drive|latest members/, 'the two have different lists of members'],
]

export const REMOVED: Omit<ConnectionProblem, 'device' | 'name'> = {
  code: 'refused',
  text: 'this device has been removed from the drive',
  advice: 'Run `dfs status` to see what to do',
  tried: [],
}

export function dialProblem(error: string): string {
  return DIAL_PROBLEMS.find(([pattern]) => pattern.test(error))?.[1] ?? 'the connection failed'
}

/** Why this machine cannot use the DHT. Undefined if it can, or if the DHT is off. */
export function ownProblem({ dht, routes }: NetStatus): Explanation | undefined {
  if (!dht.isOn || dht.isOnline) return undefined
  return explained(routes === 'ipv4' ? 'udp-blocked' : routes === 'ipv6' ? 'ipv6-only' : 'offline')
}

/** For a joining device, which does not know the keys of the others: the problem of the network, if there is one. */
export function searchProblem(status: NetStatus): Explanation | undefined {
  const failures = Object.values(status.dhtFailures)
  const found = (['symmetric', 'blocked'] as DhtFailure[]).find((code) => failures.includes(code))
  return ownProblem(status) ?? (found && explained(found))
}

/** `device` is a public key in hex, and `version` is the one that it had at its last contact. */
export function problemWith(
  device: string,
  status: NetStatus,
  version?: Version,
): Omit<ConnectionProblem, 'device' | 'name'> {
  const age = version ? compareVersion(version) : 'same'
  if (age !== 'same') {
    const advice = `Upgrade and restart dfs ${age === 'older' ? 'there' : 'on this device'}`
    return {
      code: 'refused',
      text: `it runs dfs ${version!.release}, which does not sync with this version`,
      advice,
      tried: [],
    }
  }
  const dials = status.dials.filter(({ peers, lastError }) => lastError && peers.includes(device))
  const tried = dials.slice(-MAX_TRIED).map(({ address, lastError }) => `TCP ${address}: ${dialProblem(lastError!)}`)
  const refusal = REFUSALS.find(([pattern]) => pattern.test(status.endings[device] ?? ''))
  if (refusal) return { code: 'refused', text: refusal[1], advice: 'Run `dfs status` on both devices', tried: [] }
  const code = status.dht.isOn ? (status.dhtFailures[device] ?? 'not-announced') : 'dht-off'
  return { ...(ownProblem(status) ?? explained(code)), tried }
}

export function problemText({ name, text, tried }: ConnectionProblem): string {
  return `${name} is not connected: ${text}${tried.length > 0 ? ` (also tried ${tried.join('; ')})` : ''}.`
}

function explained(code: keyof typeof EXPLANATIONS): Explanation {
  const [text, advice] = EXPLANATIONS[code]
  return { code, text, advice }
}
