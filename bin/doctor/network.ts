/** Checks the listening port, the DHT and the other devices. A running daemon is asked; otherwise the checks probe. */
import { createConnection, createServer, isIPv4 } from 'node:net'
import type { DeviceStatus, DriveStatus, NetworkStatus } from '../../lib/api.js'
import type { NetworkConfig } from '../../lib/config.js'
import { lastSeenText } from '../../lib/status/wording.js'
import { isLoopback, parseAddress } from '../../lib/swarm/net/address.js'
import { within } from '../../lib/util/wait.js'
import { codeOf, failed, ok, skipped, WAIT_MS, warning, type Outcome } from './check.js'
import type { Stored } from './stored.js'
import { dialProblem, problemText } from '../../lib/status/connection-problems.js'

const DHT_OFF = 'Discovery through the DHT is turned off.'
const REACH =
  'Check that dfs is running on the other device, and that its firewall allows the port that `dfs doctor` shows there. ' +
  'You can give its address with `dfs mount --peer HOST:PORT DIR`.'
/** The DHT needs a moment to shut down, and a node that never answered may keep it waiting. */
const DHT_CLOSE_MS = 300

export function checkListening({ port, addresses }: NetworkStatus): Outcome {
  const isLocalOnly =
    addresses.length > 0 &&
    addresses.every((address) => isLoopback(address.replace(/^\[(.*)\]:\d+$|^([^:]*):\d+$/, '$1$2')))
  return ok(`The daemon is listening on TCP port ${port}${isLocalOnly ? ', for this machine only' : ''}.`)
}

/** Listens for a moment where the daemon would. */
export async function probePort({ port, host }: NetworkConfig, stored: Stored | undefined): Promise<Outcome> {
  if (stored?.isInUse) return skipped('Another dfs command is using the store, and may be listening.')
  const wanted = port ?? stored?.port ?? 0
  const error = await new Promise<string | undefined>((resolve) => {
    const server = createServer((socket) => socket.destroy())
    server.once('error', (cause) => resolve(codeOf(cause)))
    server.listen({ port: wanted, host, exclusive: true }, () => server.close(() => resolve(undefined)))
  })
  if (error === undefined) return ok(wanted ? `TCP port ${wanted} is free.` : 'dfs will choose a free TCP port.')
  if (error === 'EADDRNOTAVAIL')
    return failed(`${host} is not an address of this machine.`, 'Correct NODE_HOST, or unset it.')
  const text =
    error === 'EADDRINUSE'
      ? `Another program is using TCP port ${wanted}.`
      : `dfs cannot listen on TCP port ${wanted} (${error}).`
  return port === undefined && wanted !== 0
    ? warning(`${text} dfs will choose another port.`, 'Update the address on devices that reach this one with --peer.')
    : failed(text, 'Choose another port with --port or NODE_PORT.')
}

export function checkDht({ isOn, isOnline, nodes, bootstrap }: Omit<NetworkStatus['dht'], 'port'>): Outcome {
  if (!isOn) return skipped(DHT_OFF)
  const which = bootstrap ? 'The private DHT' : 'The public DHT'
  if (isOnline && nodes > 0) return ok(`${which} is reachable.`)
  return warning(
    `${which} does not answer, so devices in other networks cannot be found.`,
    bootstrap
      ? 'Check DFS_BOOTSTRAP, that `dfs bootstrap` is running at that address, and that the firewall allows UDP.'
      : 'Check the internet connection, and that the firewall allows outgoing UDP. Or give addresses with --peer HOST:PORT.',
  )
}

/** Contacts the DHT with a temporary identity. It announces nothing, and does not look up the drive. */
export async function probeDht({ discovery, bootstrap, host }: NetworkConfig): Promise<Outcome> {
  if (!discovery.includes('dht')) return skipped(DHT_OFF)
  const { default: DHT } = await import('hyperdht')
  const dht = new DHT({ ephemeral: true, ...(bootstrap && { bootstrap }), ...(host && isIPv4(host) && { host }) })
  // A failure to bind or to resolve a name leaves the table of nodes empty, which is reported below.
  await within(
    WAIT_MS,
    dht.fullyBootstrapped().catch(() => {}),
  )
  const nodes = dht.toArray().length
  await within(
    DHT_CLOSE_MS,
    dht.destroy({ force: true }).catch(() => {}),
  )
  return checkDht({ isOn: true, isOnline: true, nodes, bootstrap: bootstrap ?? null })
}

/** A removed device connects to nobody, whatever the network is like. */
export function checkRemoved({ verdict }: DriveStatus): Outcome | undefined {
  const removed = verdict && [verdict, ...verdict.others].find(({ code }) => code === 'removed')
  return removed && failed(removed.text, removed.advice ?? '')
}

export function checkDevices(devices: readonly DeviceStatus[], network: NetworkStatus, nowMs: number): Outcome {
  const others = devices.filter((d) => !d.isThisDevice && (d.isConnected || !d.isAway))
  const absent = others.filter((d) => !d.isConnected)
  const failing = network.dials.filter(
    (d) => d.from === 'given' && d.lastError && d.state !== 'connected' && d.state !== 'resting',
  )
  const attempts = failing.map(({ address, lastError }) => ` ${address}: ${dialProblem(lastError!)}.`).join('')
  if (others.length === 0)
    return failing.length > 0
      ? warning(`No other device has been reached yet.${attempts}`, REACH)
      : skipped('The drive has no other devices.')
  const connected = `${others.length - absent.length} of ${others.length} connected`
  if (absent.length === 0) return ok(`${connected}.`)
  const { problems = [] } = network
  const reasons = problems.map((problem) => ` ${problemText(problem)}`).join('')
  const advice = new Set(problems.map(({ code, advice }) => (code === 'dht-off' ? REACH : `${advice}.`)))
  return warning(`${connected}; ${lastSeenText(absent, nowMs)}.${reasons}${attempts}`, [...advice].join(' ') || REACH)
}

/** Opens a TCP connection to each known address, and closes it again without sending anything. */
export async function probeDevices(config: NetworkConfig, stored: Stored | undefined): Promise<Outcome> {
  const addresses = [...new Set([...config.peers, ...(stored?.addresses ?? [])])]
  if (addresses.length === 0) {
    if (!stored) return skipped('There is no drive yet.')
    if (stored.isJoining && config.discovery.length === 0)
      return failed(
        'No other device can be found: discovery is off, and no address is known.',
        'Give an address with `dfs mount --peer HOST:PORT DIR`, or unset DFS_DISCOVERY.',
      )
    return skipped('No addresses of other devices are known. The daemon looks for devices while it runs.')
  }
  const errors = await Promise.all(addresses.map(probe))
  const answering = addresses.filter((_, i) => errors[i] === undefined)
  if (answering.length > 0) return ok(`${answering.length} of ${addresses.length} known addresses accept connections.`)
  const attempts = addresses.map((address, i) => ` ${address}: ${dialProblem(errors[i]!)}.`).join('')
  const isStuck = stored?.isJoining && config.discovery.length === 0
  return (isStuck ? failed : warning)(`No known address accepts connections.${attempts}`, REACH)
}

/** Resolves to the error code, or to undefined if the connection was accepted. */
async function probe(address: string): Promise<string | undefined> {
  const socket = createConnection(parseAddress(address))
  const outcome = await within(
    WAIT_MS,
    new Promise<{ code?: string }>((resolve) => {
      socket.once('connect', () => resolve({})).on('error', (error) => resolve({ code: codeOf(error) }))
    }),
  )
  socket.destroy()
  return outcome ? outcome.code : 'ETIMEDOUT'
}
