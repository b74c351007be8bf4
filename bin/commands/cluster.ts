import { resolve } from 'node:path'
import type { Command } from 'commander'
import { ownerLogin } from '../../lib/gateway/tokens.js'
import { Cluster, type ClusterOptions } from '../cluster/cluster.js'
import { accessOfNode } from '../cluster/nodes.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { formatBytes, writeJson } from '../output.js'
import { writeTable } from '../table.js'

interface Options extends GlobalOptions {
  dir: string
  port?: string
  replication?: string
  order?: string
  mount: boolean
  lazy?: boolean
  delete?: boolean
  json?: boolean
}

const OF: Record<string, readonly string[]> = {
  port: ['up', 'add', 'tour'],
  replication: ['up', 'tour'],
  order: ['up', 'tour'],
  lazy: ['down'],
  delete: ['down'],
  json: ['status'],
  mount: ['up', 'add', 'start', 'tour'],
}

export function define(command: Command): void {
  command
    .description(
      `Runs several devices of one drive on this machine, so that you can try out syncing, replication
and crashes. Each of these nodes has its own folder with a .env file, a store and a mount point.
The nodes connect only to each other, over the loopback interface.`,
    )
    .option('--dir <dir>', 'the folder that holds the cluster', 'dfs-cluster')
    .option('--port <port>', 'the first port to use; ports in use are skipped (default: 4000)')
    .option('--replication <copies>', 'for a new cluster: number of copies of the data (default: 2)')
    .option('--order <order>', 'for a new cluster: the ordering mode, as in dfs create (default: causal)')
    .option('--no-mount', 'do not mount the drive')
    .option('--lazy', 'with down: stop even if programs are using the mounts')
    .option('--delete', 'with down: delete the nodes and all their data')
    .option('--json', 'with status: print one JSON object')
    .addHelpText(
      'after',
      `
Actions:
  tour       run a one-minute demo: upload a file, kill a node, download the file from another
  up [N]     create N nodes (default: 3), or start the existing ones
  status     list the nodes (the default)
  add        add a node
  remove I   move the data of node I to the other nodes, then remove it
  kill I     simulate a crash of node I (kill -9)
  start I    start node I again
  down       stop all nodes

Examples:
  dfs cluster tour
  dfs cluster up 5 --replication 3
  dfs cluster up 3 --order raft
  curl -F 'file=@photo.jpg' http://localhost:4000/upload
  dfs cluster kill 1
  curl --unix-socket dfs-cluster/node2/.dfs/http.sock http://localhost/files/photo.jpg -o copy.jpg
  dfs cluster down --delete`,
    )
    .action((action: string | undefined, number: string | undefined, options: Options) =>
      run(
        command,
        (context) => {
          for (const [name, actions] of Object.entries(OF)) {
            if (command.getOptionValueSource(name) === 'cli' && !actions.includes(action ?? 'status'))
              throw usage(`--${name === 'mount' ? 'no-mount' : name} applies only to dfs cluster ${actions.join(', ')}`)
          }
          const { store, passphraseFile, passphraseCommand } = command.optsWithGlobals<GlobalOptions>()
          if (store !== undefined || (passphraseFile ?? passphraseCommand) !== undefined)
            throw usage('--store and passphrases do not apply to a cluster; choose its folder with --dir')
          return act(context, action ?? 'status', number, options)
        },
        { onInterrupt: 'command' },
      ),
    )
}

async function act(context: Context, action: string, number: string | undefined, options: Options): Promise<void> {
  const cluster = new Cluster(context, resolve(options.dir))
  const wishes: ClusterOptions = {
    ...(options.port !== undefined && { firstPort: portIn(options.port) }),
    ...(options.replication !== undefined && { replication: options.replication }),
    ...(options.order !== undefined && { order: options.order }),
    mount: options.mount,
  }
  if (number !== undefined && !['up', 'remove', 'kill', 'start'].includes(action))
    throw usage(`dfs cluster ${action} takes no number`)
  switch (action) {
    case 'up': {
      if (number !== undefined && !/^[1-9]\d{0,3}$/.test(number))
        throw usage(`dfs cluster up expects a number of nodes, not '${number}'`)
      const [first] = await cluster.up(number === undefined ? undefined : Number(number), wishes)
      const { secret } = ownerLogin(await accessOfNode(first))
      context.say(
        `This link to the web page of ${first.name} works once; for another, run dfs web in a node's folder:\n  http://localhost:${first.port}/#login=${secret}`,
      )
      return context.say(
        `The drive's key is in ${cluster.dir}/drive.key. List the nodes with dfs cluster status, and stop them with dfs cluster down.`,
      )
    }
    case 'status':
      return status(cluster, options.json ?? false)
    case 'add':
      cluster.some()
      return void (await cluster.add(wishes))
    case 'start':
      return cluster.start(cluster.node(number, action), wishes)
    case 'remove': {
      const node = cluster.node(number, action)
      await cluster.remove(node)
      return context.say(`Removed ${node.name}. Its data is on the other nodes.`)
    }
    case 'kill': {
      const node = cluster.node(number, action)
      await cluster.kill(node)
      return context.say(`Killed ${node.name}. Start it again with dfs cluster start ${node.number}.`)
    }
    case 'down':
      await cluster.down({ lazy: options.lazy ?? false, isDeleted: options.delete ?? false })
      return context.say(
        options.delete
          ? `Deleted the cluster in ${cluster.dir}.`
          : 'Stopped all nodes. Start them again with dfs cluster up.',
      )
    case 'tour': {
      const { tour } = await import('../cluster/tour.js')
      return tour(context, cluster, wishes)
    }
    default:
      throw usage(`unknown action '${action}'; use up, status, add, remove, kill, start, down or tour`)
  }
}

function portIn(text: string): number {
  const port = Number(text)
  if (!/^\d{1,5}$/.test(text) || port < 1 || port > 65_535)
    throw usage(`--port expects a port from 1 to 65535, not '${text}'`)
  return port
}

async function status(cluster: Cluster, isJson: boolean): Promise<void> {
  const nodes = await cluster.rows()
  if (isJson) return writeJson({ dir: cluster.dir, nodes })
  return writeTable([
    ['NODE', 'STATE', 'HTTP', 'CONNECTIONS', 'STORED', 'MOUNTED ON'],
    ...nodes.map((n) =>
      n.isRunning
        ? [n.node, 'running', n.url, `${n.peers}`, formatBytes(n.holdsBytes), n.mountpoint ?? 'not mounted']
        : [n.node, 'stopped', n.url, '', '', ''],
    ),
  ])
}
