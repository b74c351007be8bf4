/**
 * Clients change files on three nodes, which are killed, frozen and wiped meanwhile. Every confirmed change must survive,
 * and no refused one may take effect. The stores of a run that fails are kept.
 */
import { randomBytes } from 'node:crypto'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { within } from '../../lib/util/wait.js'
import type { Question } from '../helpers/http.js'
import type { Member } from '../helpers/member.js'
import { sleep } from '../helpers/run.js'
import { random } from '../helpers/tree.js'
import { until } from '../helpers/until.js'
import { Cluster, PATIENCE } from './confirmed/cluster.js'
import { Ledger, outcomeOf, stateOf, Story, type State } from './confirmed/ledger.js'
import { runAlone } from './fleet.js'

const HELP = `npm run soak -- confirmed [OPTION...]
  --order ORDER  causal or raft (causal)
  --rounds N     each has one fault, of five in turn (10)
  --clients N    (6)
  --seed S       of requests and victims`
const SIZES = [0, 100, 5000, 60_000, 60_000, 1_200_000]
/** A node is down or frozen, and another may be wiped meanwhile. */
const FAULTS = [
  { outage: 'killed', wipes: true },
  { outage: 'frozen', wipes: true },
  { outage: undefined, wipes: true },
  { outage: 'killed', wipes: false },
  { outage: 'frozen', wipes: false },
] as const

const { values } = parseArgs({
  options: {
    order: { type: 'string', default: 'causal' },
    rounds: { type: 'string', default: '10' },
    clients: { type: 'string', default: '6' },
    seed: { type: 'string', default: String(1 + Math.floor(Math.random() * 1e6)) },
    help: { type: 'boolean', default: false },
  },
})
if (values.help || !['causal', 'raft'].includes(values.order)) {
  console.log(HELP)
  process.exit(values.help ? 0 : 2)
}
const isRaft = values.order === 'raft'
const dice = random(Number(values.seed))
const pick = <T>(list: readonly T[]): T => list[Math.floor(dice() * list.length)]
const now = (): string => (performance.now() / 1000).toFixed(1)
const log = (text: string): void => console.log(`${now().padStart(7)} s  ${text}`)

class Soak {
  readonly #cluster: Cluster
  readonly #ledger = new Ledger()
  #names = 0
  /** Undefined during a fault. Otherwise it identifies the period since the last one. */
  #calm: object | undefined = {}
  #frozen: Member | undefined
  #isOver = false
  #checked = 0

  constructor(cluster: Cluster) {
    this.#cluster = cluster
  }

  async run(): Promise<void> {
    const clients = Array.from({ length: Number(values.clients) }, () => this.#client())
    await Promise.all([...clients, this.#rounds().finally(() => (this.#isOver = true))])
    await this.#cluster.healed()
    this.#checked = 0
    await this.#check()
    log(`the ledger holds: ${this.#ledger.toString()}`)
  }

  async #rounds(): Promise<void> {
    const cluster = this.#cluster
    for (let round = 0; round < Number(values.rounds); round++) {
      await sleep(3000)
      const { outage, wipes } = FAULTS[round % FAULTS.length]
      const absent = pick(cluster.nodes)
      const wiped = wipes ? pick(cluster.nodes.filter((node) => node !== absent)) : undefined
      this.#calm = undefined
      if (outage) {
        log(`${absent.name} is ${outage}`)
        const before = this.#ledger.counts.confirmed
        if (outage === 'killed') await absent.kill()
        else process.kill((this.#frozen = absent).pid, 'SIGSTOP')
        await sleep(6000 + dice() * 14_000)
        log(`${this.#ledger.counts.confirmed - before} changes were confirmed without it`)
      }
      if (wiped) {
        log(`${wiped.name} is wiped`)
        await cluster.wipe(wiped)
      }
      if (outage === 'killed') await cluster.start(absent)
      if (outage === 'frozen') process.kill(absent.pid, 'SIGCONT')
      this.#frozen = undefined
      await this.#check()
      if (wiped) {
        await cluster.giveUp(wiped)
        await cluster.fill()
      }
      await cluster.healed()
      this.#calm = {}
      log(`round ${round + 1} is over: ${this.#ledger.toString()}`)
    }
  }

  async #client(): Promise<void> {
    while (!this.#isOver) {
      const story = new Story()
      await (dice() < 0.1 ? this.#race(story) : this.#edit(story))
      this.#ledger.stories.push(story)
      await sleep(100 + dice() * 400)
    }
  }

  /** Stays with one node, because the others may lag, and stops at the first request that is not confirmed. */
  async #edit(story: Story): Promise<void> {
    const node = pick(this.#cluster.nodes)
    const send = this.#send.bind(this, story, node)
    const put = async (path: string, headers = {}): Promise<State | undefined> => {
      const body = randomBytes(pick(SIZES))
      return (await send('PUT', path, { [path]: stateOf(body) }, { body, headers })) ? stateOf(body) : undefined
    }
    const [path, other] = [`/${this.#names++}`, `/${this.#names++}`]
    if (dice() < 0.15) {
      if ((await send('PUT', `${path}/`, { [path]: 'folder' })) && dice() < 0.5) await put(`${path}/file`)
      return
    }
    const state = await put(path)
    if (state === undefined) return
    const headers = { destination: `/files${other}` }
    await pick<() => Promise<unknown>>([
      () => Promise.resolve(),
      () => put(path),
      () => put(path, { 'if-none-match': '*' }),
      () => send('DELETE', path, { [path]: 'absent' }),
      () => send('COPY', path, { [other]: state }, { headers }),
      () => send('MOVE', path, { [path]: 'absent', [other]: state }, { headers }),
    ])()
  }

  /** All nodes are asked to create one file. With causal order, only connected nodes exclude each other. */
  async #race(story: Story): Promise<void> {
    const [path, calm] = [`/${this.#names++}`, this.#calm]
    const attempts = await Promise.all(
      this.#cluster.nodes.map(async (node) => {
        const [own, body] = [new Story(), randomBytes(100)]
        const question = { body, headers: { 'if-none-match': '*' } }
        return { own, hasWon: await this.#send(own, node, 'PUT', path, { [path]: stateOf(body) }, question) }
      }),
    )
    story.lines.push(...attempts.flatMap(({ own }) => own.lines))
    const winners = attempts.filter(({ hasWon }) => hasWon)
    const isExclusive = isRaft || (calm !== undefined && calm === this.#calm)
    if (isExclusive && winners.length > 1)
      throw new Error(`two conditional writes have won:\n${story.lines.join('\n')}`)
    const possible = isExclusive && winners.length > 0 ? winners : attempts
    const states = new Set(possible.flatMap(({ own }) => [...own.states.get(path)!]))
    if (winners.length > 0) states.delete('absent')
    story.states.set(path, states)
  }

  async #send(
    story: Story,
    node: Member,
    method: string,
    path: string,
    effects: Record<string, State>,
    question?: Question,
  ): Promise<boolean> {
    const beganAt = now()
    // The client moves on, and the node finds the request when it wakes up.
    const asking = this.#cluster.ask(node, method, path, question).then((answer) => ({ answer }))
    let result: Awaited<typeof asking> | undefined
    do result = await within(500, asking)
    while (!result && node !== this.#frozen)
    const answer = result?.answer
    const outcome = outcomeOf(answer)
    const said = outcome === 'confirmed' ? '' : (answer?.body.toString() ?? 'no answer')
    if (answer?.status === 500) log(`${node.name}: ${method} ${path}: ${said}`)
    this.#ledger.counts[outcome]++
    story.note(`${beganAt} to ${now()} s, ${node.name}: ${method} ${path} ${said}`, outcome, effects)
    return outcome === 'confirmed'
  }

  /** Reads the paths of the stories that have ended since the last check, on every node. */
  async #check(): Promise<void> {
    const stories = this.#ledger.stories.slice(this.#checked)
    this.#checked += stories.length
    const checkOn = async (node: Member): Promise<void> => {
      for (const { states, lines } of stories) {
        for (const [path, allowed] of states) {
          let found = ''
          const isAllowed = async (): Promise<boolean> => allowed.has((found = await this.#read(node, path)))
          await until(`${node.name} has ${path}`, isAllowed, PATIENCE).catch(() => {
            throw new Error(
              `on ${node.name}, ${path} is ${found}, not ${[...allowed].join(' or ')}:\n${lines.join('\n')}`,
            )
          })
        }
      }
    }
    await Promise.all(this.#cluster.nodes.map(checkOn))
  }

  async #read(node: Member, path: string): Promise<State> {
    const answer = await this.#cluster.ask(node, 'GET', path)
    if (answer?.status === 404) return 'absent'
    if (answer?.status !== 200) return `unreadable (${answer?.body.toString() ?? 'no answer'})`
    return answer.headers['content-type']?.startsWith('application/json') ? 'folder' : stateOf(answer.body)
  }
}

runAlone(
  join(tmpdir(), 'dfs-soak-'),
  async (parent) => {
    log(`seed ${values.seed}, ${values.order} order`)
    const cluster = new Cluster(parent, isRaft)
    await cluster.found()
    await cluster.healed()
    await new Soak(cluster).run()
  },
  true,
)
