/**
 * The operations of `dfs cluster`, on one node or on all nodes of a folder. An operation that fails or is interrupted
 * is rolled back.
 */
import { existsSync, mkdirSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DriveStatus } from '../../lib/api.js'
import { fail, isDfsError } from '../../lib/errors.js'
import { rootOwners } from '../root-owners.js'
import { usage, type Context } from '../context.js'
import { progressLine } from '../output.js'
import { makeNode, nodesIn, refuseForeign, removeCluster, removeNode, writeKey, type Node } from './folder.js'
import { killNode, startNode, stopNode, withNode, type StartOptions } from './nodes.js'

export interface ClusterOptions extends StartOptions {
  /** The first port to try for new nodes. */
  firstPort?: number
  /** The replication of the new drive. */
  replication?: string
  order?: string
}

/** How long a leaving node waits for the others to fetch the data that only it has. */
const LEAVE_MS = 60_000
const ASIDE_MS = 60_000
const POLL_MS = 300
/** Nodes report their holdings continually. Replication is complete when this many polls in a row find nothing owed. */
const CALM_LOOKS = 3
/** Two copies survive the loss of any node, and demonstrate that not every node holds everything. */
const DEFAULT_REPLICATION = '2'
const MAX_NODES = 100
/** More voters slow down changes, and add no safety that a trial would show. */
const MAX_VOTERS = 5

export class Cluster {
  readonly #context: Context
  readonly dir: string

  constructor(context: Context, dir: string) {
    this.#context = context
    this.dir = dir
  }

  get nodes(): Node[] {
    return nodesIn(this.#context, this.dir)
  }

  /** Throws ENOENT if there is no such node, and USAGE if `number` is not a number. */
  node(number: string | undefined, action: string): Node {
    if (number === undefined || !/^(node)?\d+$/.test(number))
      throw usage(`dfs cluster ${action} requires the number of a node, such as 2`)
    const all = this.some()
    const found = all.find((node) => node.number === Number(number.replace('node', '')))
    if (!found)
      throw fail('ENOENT', `there is no node ${number}; the nodes are ${all.map(({ name }) => name).join(', ')}`)
    return found
  }

  /** Returns the nodes. Throws ENOENT if there is no cluster. */
  some(): Node[] {
    const { nodes } = this
    if (nodes.length === 0)
      throw fail(
        'ENOENT',
        `there is no cluster in ${this.dir}; create one with dfs cluster up, or choose its folder with --dir`,
      )
    return nodes
  }

  /** Starts the existing nodes, and creates more until there are `count`. */
  async up(count: number | undefined, options: ClusterOptions): Promise<Node[]> {
    refuseForeign(this.dir)
    const before = this.nodes
    const wanted = count ?? (before.length || 3)
    if (wanted > MAX_NODES) throw usage(`a cluster can have at most ${MAX_NODES} nodes`)
    if (wanted < before.length)
      throw usage(`the cluster in ${this.dir} already has ${before.length} nodes; remove nodes with dfs cluster remove`)
    if (before.length > 0 && options.replication !== undefined)
      throw usage(
        `--replication applies only to a new cluster; run dfs config set replication ${options.replication} in ${before[0].folder}`,
      )
    if (before.length > 0 && options.order !== undefined)
      throw usage(
        'cannot change the ordering mode of an existing cluster; create a new one with dfs cluster up --dir DIR',
      )
    if (wanted === before.length && options.firstPort !== undefined)
      throw usage('--port applies only to new nodes; to change the port of a node, edit its .env file')
    for (const node of before) await this.start(node, options)
    const isNew = !existsSync(this.dir)
    if (isNew) mkdirSync(this.dir, { recursive: true, mode: 0o700 })
    const made: Node[] = []
    try {
      while (before.length + made.length < wanted) made.push(await this.add(options))
      if (options.order === 'raft') await this.#chooseVoters(made)
    } catch (error) {
      for (const node of made.reverse()) await this.#discard(node)
      if (before.length === 0) removeCluster(this.dir)
      throw error
    }
    return this.nodes
  }

  async start(node: Node, options: StartOptions): Promise<void> {
    await startNode(this.#context, node, this.nodes, options)
    this.#context.say(
      `${node.name} is running: http://localhost:${node.port}${options.mount ? `, mounted on ${node.mountpoint}` : ''}`,
    )
  }

  /** Adds a node, which is running when this returns. */
  async add(options: ClusterOptions): Promise<Node> {
    const others = this.nodes
    const node = await makeNode(this.dir, others, options.firstPort)
    try {
      if (others.length === 0) await this.#createDrive(node, options)
      await this.start(node, options)
      return node
    } catch (error) {
      await this.#discard(node)
      throw error
    }
  }

  async #createDrive(
    { name, store }: Node,
    { replication = DEFAULT_REPLICATION, order }: ClusterOptions,
  ): Promise<void> {
    const { Drive } = await import('../../lib/drive.js')
    process.env.NODE_ID = name
    const drive = await Drive.create(store, {
      name: 'cluster',
      replication,
      ...(order !== undefined && { order }),
      ...rootOwners(),
    })
    try {
      writeKey(this.dir, await drive.key('full'))
    } finally {
      await drive.close()
    }
  }

  /** Chooses an odd number of voters, because one more would not tolerate more failures. */
  async #chooseVoters(nodes: readonly Node[]): Promise<void> {
    const count = Math.min(MAX_VOTERS, nodes.length - ((nodes.length + 1) % 2))
    const all = await Promise.all(nodes.slice(0, count).map((node) => this.statusOf(node)))
    await withNode(nodes[0], (client) => client.setVoters(all.map((status) => status!.device)))
  }

  /** Removes a node that was just created and holds no user data. */
  async #discard(node: Node): Promise<void> {
    if (existsSync(node.store)) await stopNode(node, { lazy: true, waitMs: 0 })
    await removeNode(node)
  }

  /** Waits until other nodes have all of the node's data, then removes it. After Ctrl-C during the wait, it stays. */
  async remove(node: Node): Promise<void> {
    const all = this.nodes
    const others = all.filter(({ number }) => number !== node.number)
    if (others.length === 0)
      throw usage(`${node.name} is the last node; delete the cluster with dfs cluster down --delete`)
    for (const one of all)
      if (!(await this.statusOf(one)))
        throw fail(
          'DAEMON_UNREACHABLE',
          `${one.name} is stopped, but all nodes must be running to remove one; run dfs cluster start ${one.number} first`,
        )
    const { device, quorum, order } = (await this.statusOf(node))!
    const drain = (isDrained: boolean) => withNode(others[0], (client) => client.setDevice(device, { isDrained }))
    await drain(true)
    try {
      await this.#waitEmpty(node, others)
      if (quorum?.voters.some((voter) => voter.device === device)) await this.#chooseVoters(others)
    } catch (error) {
      await drain(false)
      throw error
    }
    await stopNode(node, { lazy: false, waitMs: LEAVE_MS })
    // With the other orders a quorum decides, so no device waits for another.
    if (order === 'causal' || order === 'chain') await this.#setAside(device, others[0])
    await removeNode(node)
  }

  /**
   * Stops the other devices from waiting for `device`. Retries, because this is refused for a few seconds after the
   * device was last seen.
   */
  async #setAside(device: string, other: Node): Promise<void> {
    for (const deadlineMs = performance.now() + ASIDE_MS; ;) {
      try {
        return await withNode(other, (client) => client.setDevice(device, { isAside: true }))
      } catch (error) {
        if (!isDfsError(error, 'EBUSY') || performance.now() > deadlineMs) throw error
      }
      await sleep(POLL_MS)
    }
  }

  async #waitEmpty(node: Node, others: readonly Node[]): Promise<void> {
    const progress = progressLine(this.#context.quiet)
    try {
      for (let calm = 0; calm < CALM_LOOKS;) {
        await sleep(POLL_MS, undefined, { signal: this.#context.signal }).catch(() => {
          throw fail('EINTR', `interrupted; ${node.name} was not removed`)
        })
        const [own, ...rest] = await Promise.all([node, ...others].map((one) => this.statusOf(one)))
        if (!own || rest.includes(undefined))
          throw fail('DAEMON_UNREACHABLE', `a node stopped during the transfer; ${node.name} was not removed`)
        const owed = Math.max(
          own.onlyHere?.bytes ?? 0,
          ...rest.map((status) => status!.placement?.bytesOwed ?? status!.chunks.owedBytes),
        )
        const isMoved =
          own.dirtyBytes === 0 &&
          own.onlyHere?.files === 0 &&
          own.onlyHere.changes === 0 &&
          rest.every((status) => isSettled(status!))
        calm = isMoved ? calm + 1 : 0
        progress.update({ phase: `still to move from ${node.name}`, done: owed, total: 0, unit: 'bytes' })
      }
    } finally {
      progress.end()
    }
  }

  /** Returns undefined if the node is not running. */
  statusOf(node: Node): Promise<DriveStatus | undefined> {
    return withNode(node, (client) => client.status())
  }

  async kill(node: Node): Promise<void> {
    if (!(await killNode(node))) throw fail('NOT_MOUNTED', `${node.name} is not running`)
  }

  /** Stops all nodes. If one cannot be stopped, still stops the others and then throws its error. */
  async down({ lazy, isDeleted }: { lazy: boolean; isDeleted: boolean }): Promise<void> {
    const nodes = this.some()
    const ends = await Promise.allSettled(nodes.map((node) => stopNode(node, { lazy, waitMs: 0 })))
    const failed = ends.find((end) => end.status === 'rejected')
    if (failed) throw failed.reason
    if (!isDeleted) return
    for (const node of nodes) await removeNode(node)
    removeCluster(this.dir)
  }

  async rows(): Promise<
    { node: string; isRunning: boolean; url: string; mountpoint: string | null; peers: number; holdsBytes: number }[]
  > {
    return Promise.all(
      this.some().map(async (node) => {
        const status = await this.statusOf(node)
        return {
          node: node.name,
          isRunning: status !== undefined,
          url: `http://localhost:${node.port}`,
          mountpoint: status?.mountpoints[0]?.dir ?? null,
          peers: status?.peers.length ?? 0,
          holdsBytes: status?.chunks.hereBytes ?? 0,
        }
      }),
    )
  }

  /** Waits until every running node has its share of the written data. Throws EINTR if interrupted. */
  async settled(): Promise<void> {
    for (let calm = 0; calm < CALM_LOOKS;) {
      await sleep(POLL_MS, undefined, { signal: this.#context.signal }).catch(() => {
        throw fail('EINTR', 'interrupted')
      })
      const all = (await Promise.all(this.nodes.map((node) => this.statusOf(node)))).filter(
        (status) => status !== undefined,
      )
      calm = all.every(isSettled) ? calm + 1 : 0
    }
  }
}

/** Whether the node knows of no copy that still has to be made. */
function isSettled({ placement, chunks }: DriveStatus): boolean {
  return placement
    ? placement.copiesOwed === 0 && placement.lacking === 0 && placement.silent.length === 0
    : chunks.owed === 0
}
