import { resolve } from 'node:path'
import type { Command } from 'commander'
import { Cluster, type ClusterOptions } from '../cluster/cluster.js'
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
      `Runs several nodes of one drive on this machine, to try what they do together. Each has a folder of its own
with its .env, its store and its mount; they are connected with each other only, over loopback.`,
    )
    .option('--dir <dir>', 'the folder of the cluster', 'dfs-cluster')
    .option('--port <port>', 'the first port; those in use are left out (default: 4000)')
    .option('--replication <copies>', 'on how many nodes each chunk is, of a cluster that is made (default: 2)')
    .option(
      '--order <order>',
      'who decides the order of changes, of a cluster that is made: see dfs create (default: causal)',
    )
    .option('--no-mount', 'do not mount the drive')
    .option('--lazy', 'of down: also if programs use the mounts')
    .option('--delete', 'of down: remove the nodes with all that is in them')
    .option('--json', 'of status: print one JSON object')
    .addHelpText(
      'after',
      `
Actions:
  tour       shows in a minute what the nodes do for a file
  up [N]     makes N nodes (3), or starts those that there are
  status     what runs where; without an action, too
  add        one more
  remove I   takes a node away when others have what it holds
  kill I     ends a node as a crash does (kill -9)
  start I    starts it again
  down       ends all

Examples:
  dfs cluster tour
  dfs cluster up 5 --replication 3
  dfs cluster up 3 --order raft
  curl -F 'file=@photo.jpg' http://localhost:4000/upload
  dfs cluster kill 1
  curl http://localhost:4001/files/photo.jpg -o copy.jpg
  dfs cluster down --delete`,
    )
    .action((action: string | undefined, number: string | undefined, options: Options) =>
      run(
        command,
        (context) => {
          for (const [name, actions] of Object.entries(OF)) {
            if (command.getOptionValueSource(name) === 'cli' && !actions.includes(action ?? 'status'))
              throw usage(`--${name === 'mount' ? 'no-mount' : name} is for dfs cluster ${actions.join(', ')}`)
          }
          const { store, passphraseFile } = command.optsWithGlobals<GlobalOptions>()
          if (store !== undefined || passphraseFile !== undefined)
            throw usage(
              'the nodes of a cluster have stores of their own, without a passphrase; --dir names their folder',
            )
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
        throw usage(`dfs cluster up wants a number of nodes, not '${number}'`)
      await cluster.up(number === undefined ? undefined : Number(number), wishes)
      return context.say(
        `The key of the drive is in ${cluster.dir}/drive.key. dfs cluster status shows the nodes, dfs cluster down ends them.`,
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
      return context.say(`${node.name} is removed. Others have what it held.`)
    }
    case 'kill': {
      const node = cluster.node(number, action)
      await cluster.kill(node)
      return context.say(`${node.name} is dead. dfs cluster start ${node.number} starts it again.`)
    }
    case 'down':
      await cluster.down({ lazy: options.lazy ?? false, isDeleted: options.delete ?? false })
      return context.say(
        options.delete
          ? `The cluster in ${cluster.dir} is removed.`
          : 'All nodes have ended. dfs cluster up starts them again.',
      )
    case 'tour': {
      const { tour } = await import('../cluster/tour.js')
      return tour(context, cluster, wishes)
    }
    default:
      throw usage(`there is no 'dfs cluster ${action}'; there is up, status, add, remove, kill, start, down and tour`)
  }
}

function portIn(text: string): number {
  const port = Number(text)
  if (!/^\d{1,5}$/.test(text) || port < 1 || port > 65_535)
    throw usage(`--port wants a port of 1 to 65535, not '${text}'`)
  return port
}

async function status(cluster: Cluster, isJson: boolean): Promise<void> {
  const nodes = await cluster.rows()
  if (isJson) return writeJson({ dir: cluster.dir, nodes })
  return writeTable([
    ['NODE', 'STATE', 'HTTP', 'CONNECTED TO', 'HOLDS', 'MOUNTED ON'],
    ...nodes.map((n) =>
      n.isRunning
        ? [n.node, 'runs', n.url, `${n.peers}`, formatBytes(n.holdsBytes), n.mountpoint ?? 'nowhere']
        : [n.node, 'does not run', n.url, '', '', ''],
    ),
  ])
}
