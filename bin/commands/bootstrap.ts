import type { Command } from 'commander'
import { run, usage, type GlobalOptions } from '../context.js'
import { writeJson } from '../output.js'

interface Options extends GlobalOptions { port?: string; host?: string; json?: boolean }

export function define(command: Command): void {
  command
    .description(`Runs a private DHT (distributed hash table) until you press Ctrl-C. Devices use a DHT to find each
other. Run your own if they cannot or should not use the public one. Like any DHT, it sees the
addresses and public keys of devices, but never the contents of a drive. It stores nothing on disk
and does not need a drive.`)
    .option('--port <port>', 'the first of four consecutive UDP ports (default: 49737)')
    .option('--host <address>', 'the IPv4 address at which devices can reach this machine (default: its first address)')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
On each device, set DFS_BOOTSTRAP to the printed address, in the environment or in a .env file.
Open the four UDP ports in the firewall of this machine.

Examples:
  dfs bootstrap
  dfs bootstrap --host 10.0.0.5 --port 49737
  DFS_BOOTSTRAP=10.0.0.5:49737 dfs mount /mnt/dfs     on each device`)
    .action((options: Options) => run(command, async (context) => {
      const port = options.port === undefined ? undefined : Number(options.port)
      if (port !== undefined && !/^\d+$/.test(options.port!)) throw usage(`--port expects a port number, not '${options.port}'`)
      const { Bootstrap } = await import('../../lib/swarm/net/bootstrap.js')
      const bootstrap = await Bootstrap.start({ ...(port !== undefined && { port }), ...(options.host !== undefined && { host: options.host }) })
      try {
        if (options.json) await writeJson({ address: bootstrap.address, host: bootstrap.host, ports: bootstrap.ports })
        else {
          // Whoever reads that line alone (`head -n 1`) wants it to go on.
          process.stdout.write(`DFS_BOOTSTRAP=${bootstrap.address}\n`)
          context.say(`Set this variable on each device. UDP ports ${bootstrap.ports[0]} to ${bootstrap.ports.at(-1)} must be open. Press Ctrl-C to stop.`)
        }
        if (!context.signal.aborted) await new Promise((resolve) => context.signal.addEventListener('abort', resolve))
        return 0
      } finally {
        await bootstrap.close()
      }
    }, { onInterrupt: 'command' }))
}
