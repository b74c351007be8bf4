import type { Command } from 'commander'
import type { DriveStatus, NetworkStatus, PeerStatus } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { fail } from '../../lib/errors.js'
import { run, type GlobalOptions } from '../context.js'
import { namesIn, type NameOf } from '../device-names.js'
import { formatBytes, visible, writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'
import { problemText } from '../../lib/status/connection-problems.js'

interface Options extends GlobalOptions { json?: boolean; forget?: string }

export const VIA = { lan: 'TCP, local network', tcp: 'TCP', holepunched: 'UDP, direct', relayed: 'UDP, relayed' }

export function define(command: Command): void {
  command
    .description(`Lists the devices that are connected now: the kind of connection, the address, the latency, the number of
changes that are still to send and to receive, and the traffic since the connection was opened. \`dfs status\` says
whether file contents are up to date, and \`dfs doctor\` helps if a device does not connect.`)
    .option('--forget <host:port>', 'remove a saved address; takes effect when the daemon restarts')
    .option('--json', 'print the result as JSON')
    .addHelpText('after', `
Examples:
  dfs peers
  dfs peers --json | jq -r '.peers[].name'
  dfs mount --peer 192.168.1.5:4977 /mnt/dfs       add an address, even while the daemon is running`)
    .action((options: Options) => run(command, async (context) => {
      const drive = await context.drive()
      if (options.forget !== undefined) {
        if (!(await drive.forgetPeer(options.forget))) throw fail('ENOENT', `${options.forget} is not a saved address; dfs peers lists the saved addresses`)
        await drive.sync()
        context.say(`Removed the address ${options.forget}.`)
        return
      }
      const status = await drive.status()
      const isRunning = drive instanceof Client
      const { peers, network, knownPeers } = status
      if (options.json) return writeJson({ peers, network, knownPeers, daemon: isRunning })
      if (peers.length > 0) await list(peers, await namesIn(drive))
      else await writeLine(isRunning ? 'No other device is connected.' : 'No device is connected, because the daemon is not running. Start it with `dfs mount DIR` or `dfs serve`.')
      await explain(status, network)
    }))
}

async function list(peers: PeerStatus[], nameOf: NameOf): Promise<void> {
  await writeTable([
    ['NAME', 'ROLE', 'CONNECTION', 'ADDRESS', 'LATENCY', 'TO SEND', 'TO RECEIVE', 'RECEIVED', 'SENT'],
    ...peers.map((p) => [
      nameOf(p), p.role, VIA[p.via], p.address, `${p.rttMs.toFixed(p.rttMs < 10 ? 1 : 0)} ms`, String(p.owedToPeer), String(p.owedFromPeer), formatBytes(p.bytesIn), formatBytes(p.bytesOut),
    ]),
  ], [4, 5, 6, 7, 8])
}

/** Where it looks, and what came of the addresses that were given and lead nowhere. */
async function explain({ knownPeers }: DriveStatus, network: NetworkStatus | null): Promise<void> {
  if (knownPeers.length > 0) await writeLine(`Saved addresses: ${knownPeers.map(visible).join(', ')}`)
  if (!network) return
  await writeLine(`Listening on TCP port ${network.port}; ${discovery(network)}.`)
  for (const problem of network.problems ?? []) await writeLine(`${visible(problemText(problem))} ${problem.advice}.`)
  for (const d of network.dials) {
    if (d.from === 'given' && d.lastError && d.state !== 'connected' && d.state !== 'resting') await writeLine(`Cannot connect to ${visible(d.address)} (${visible(d.lastError)}); still trying.`)
  }
}

export function discovery({ dht, lan }: NetworkStatus): string {
  const where = dht.bootstrap ? `the private DHT at ${dht.bootstrap.map(visible).join(', ')}` : 'the public DHT'
  const ways = [
    ...(dht.isOn ? [`${where} (${dht.isOnline ? `${dht.nodes} nodes` : 'not reachable'})`] : []),
    ...(lan.isOn ? ['the local network'] : []),
  ]
  return ways.length > 0 ? `looking for devices on ${ways.join(' and ')}` : 'discovery is off'
}
