/** Three daemons that serve HTTP and keep two copies of each file. */
import { clientOf } from '../../helpers/client.js'
import { askOwn, type Answer, type Question } from '../../helpers/http.js'
import { Member, removeAll } from '../../helpers/member.js'
import { freePort } from '../../helpers/ports.js'
import { until } from '../../helpers/until.js'

export const PATIENCE = { limitMs: 120_000, everyMs: 500 }

export class Cluster {
  readonly nodes: Member[] = []
  readonly #parent: string
  readonly #isRaft: boolean
  #made = 0

  constructor(parent: string, isRaft: boolean) {
    this.#parent = parent
    this.#isRaft = isRaft
  }

  async found(): Promise<void> {
    const first = await this.#member()
    await first.dfs('create', ...(this.#isRaft ? ['--order', 'raft'] : []))
    await this.start(first)
    this.nodes.push(first)
    await first.dfs('config', 'set', 'replication', '2')
    await first.dfs('config', 'set', 'lost-after', '20s')
    await this.fill()
  }

  start(node: Member): Promise<void> {
    const peers = this.nodes.filter((other) => other !== node).flatMap(({ address }) => ['--peer', address])
    return node.serve('--http', '127.0.0.1:0', ...peers)
  }

  /** Resolves to undefined if the connection fails. */
  ask(node: Member, method: string, path: string, question?: Question): Promise<Answer | undefined> {
    return askOwn(node.store, method, `/files${path}`, question).catch(() => undefined)
  }

  async wipe(node: Member): Promise<void> {
    this.nodes.splice(this.nodes.indexOf(node), 1)
    await node.close()
    await removeAll(node.store)
  }

  /** Does what an administrator would do about a node that is gone for good. */
  async giveUp({ name }: Member): Promise<void> {
    if (!this.#isRaft) await this.#insist('devices', 'aside', name, '--force')
  }

  /** Adds new nodes until there are three. */
  async fill(): Promise<void> {
    while (this.nodes.length < 3) {
      const node = await this.#member()
      await node.join(await this.nodes[0].key(), ...this.nodes.flatMap(({ address }) => ['--peer', address]))
      await this.start(node)
      this.nodes.push(node)
    }
    await this.linked()
    if (this.#isRaft) await this.#insist('quorum', ...this.nodes.map(({ name }) => name))
  }

  async linked(): Promise<void> {
    for (const node of this.nodes)
      await until(`${node.name} is connected`, async () => (await node.status()).peers.length === 2, PATIENCE)
  }

  /** Waits until all that has been written so far has its two copies again. */
  async healed(): Promise<void> {
    await this.linked()
    await Promise.all(this.nodes.map((node) => this.#synced(node)))
  }

  async #synced(node: Member): Promise<void> {
    const client = (await clientOf(node.store))!
    const endMs = performance.now() + PATIENCE.limitMs
    try {
      await client.waitPlaced(({ phase }) => {
        if (performance.now() > endMs) throw new Error(`${node.name} is still ${phase}`)
      })
    } finally {
      await client.close()
    }
  }

  async #insist(...args: string[]): Promise<void> {
    await until(`dfs ${args.join(' ')} succeeds`, () => this.nodes[0].dfs(...args).then(() => true), PATIENCE)
  }

  async #member(): Promise<Member> {
    return new Member(`node${++this.#made}`, this.#parent, { port: await freePort() })
  }
}
