/** The options by which commands say how to reach the other devices; lib/config.ts reads them. */
import { Option, type Command } from 'commander'

const collect = (value: string, all: string[] | undefined) => [...(all ?? []), value]

export function peerOption(): Option {
  return new Option('--peer <host:port>', 'the address of another device; can be repeated, and is remembered').argParser(collect)
}

export function addNetworkOptions(command: Command): Command {
  return command
    .addOption(peerOption())
    .option('--port <port>', 'the TCP port to listen on (default: NODE_PORT, the previous port, or any free port)')
    .option('--discovery <methods>', 'how to find other devices: dht (internet), lan, dht,lan or none; dht-server in place of dht also serves other users of the DHT (default: DFS_DISCOVERY, or dht,lan)')
    .option('--bootstrap <addresses>', 'the HOST:PORT addresses of a private DHT, separated by commas (default: DFS_BOOTSTRAP, or the public DHT)')
}
