/**
 * A small internet in network namespaces, with no way out: a private DHT, and routers that use the NAT of Linux, as most
 * home routers do. Its public addresses are those reserved for documentation. Needs root.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { Member, PORT } from './member.js'
import { need } from './programs.js'
import { must } from './run.js'
import { Skipped } from './skipped.js'

const DHT_NODES = 40
const FORWARD = 'echo 1 >/proc/sys/net/ipv4/ip_forward'

export class Internet {
  readonly #parent: string
  /** The process that holds each machine's namespace. All processes here end when this one does. */
  readonly #pids = new Map<string, number>()
  readonly #children: ChildProcess[] = []
  readonly #members: Member[] = []
  #subnets = 0

  /** `parent` is a directory for the stores. */
  constructor(parent: string) {
    need('ip', 'nft', 'nsenter', 'unshare')
    if (process.geteuid!() !== 0) throw new Skipped('network namespaces need root')
    this.#parent = parent
  }

  async start(): Promise<void> {
    await this.#machine('net')
    await this.sh('net', `${FORWARD}; for n in $(seq ${DHT_NODES}); do ip address add 198.51.100.$n/32 dev lo; done`)
    const script = fileURLToPath(new URL('dht-nodes.js', import.meta.url))
    await this.#spawn([...this.prefix('net'), process.execPath, script, String(DHT_NODES)])
  }

  /** A machine with dfs and its default discovery, plugged into `network`. */
  async device(name: string, network: string, env: NodeJS.ProcessEnv = {}): Promise<Member> {
    await this.#machine(name)
    await this.plug(name, network)
    const place = { port: PORT, prefix: this.prefix(name) }
    const discovery = { DFS_DISCOVERY: 'dht,lan', DFS_BOOTSTRAP: '198.51.100.1:49737' }
    const member = new Member(name, this.#parent, place, { env: { ...discovery, ...env } })
    this.#members.push(member)
    return member
  }

  async router(name: string, nat: 'ordinary' | 'symmetric' = 'ordinary'): Promise<void> {
    await this.#machine(name)
    await this.plug(name, 'public')
    await this.sh(name, `${FORWARD}; ip link add lan up type bridge; ip address add ${this.#lanOf(name)}.1/24 dev lan`)
    const masquerade = `oifname eth0 masquerade ${nat === 'symmetric' ? 'fully-random' : ''}`
    await this.#chain(name, 'nat', 'nat hook postrouting priority 100', masquerade)
    for (const hook of ['input', 'forward'])
      await this.#chain(name, `no_${hook}`, `filter hook ${hook} priority 0`, 'iifname eth0 ct state new drop')
  }

  /** Moves a machine into the network of a router. With 'public', it gets a new public address. */
  async plug(name: string, network: string): Promise<void> {
    const isPublic = network === 'public'
    const [other, port] = [isPublic ? 'net' : network, `to-${name}`]
    const n = isPublic ? 4 * this.#subnets++ : 100 + this.#numberOf(name)
    const gateway = isPublic ? `203.0.113.${n + 1}` : `${this.#lanOf(network)}.1`
    const address = isPublic ? `203.0.113.${n + 2}/30` : `${this.#lanOf(network)}.${n}/24`
    await this.unplug(name)
    await this.sh(name, `ip link add eth0 up type veth peer name ${port} netns ${this.#pids.get(other)}`)
    const attach = isPublic ? `ip address add ${gateway}/30 dev ${port}` : `ip link set ${port} master lan`
    await this.sh(other, `${attach}; ip link set ${port} up`)
    await this.sh(name, `ip address add ${address} dev eth0; ip route add default via ${gateway}`)
  }

  async unplug(name: string): Promise<void> {
    await this.sh(name, 'ip link del eth0 2>/dev/null || true')
  }

  /** The router drops the packets that match an nft expression, until `unblock`. */
  async block(router: string, match = ''): Promise<void> {
    await this.#chain(router, 'block', 'filter hook forward priority -1', `${match} drop`)
  }

  async unblock(router: string): Promise<void> {
    await this.sh(router, 'nft delete table inet t_block')
  }

  /** What `ufw enable` does: only answers, ICMP and multicast DNS come in. */
  async firewall(name: string): Promise<void> {
    const allowed = ['iifname lo', 'ct state established,related', 'meta l4proto { icmp, ipv6-icmp }', 'udp dport 5353']
    await this.#chain(name, 'ufw', 'filter hook input priority 0', `${allowed.join(' accept; ')} accept; drop`)
  }

  /** The IP bytes that a machine has sent and received since it was last plugged in. */
  traffic(name: string): number {
    const line = /eth0:(.*)/.exec(readFileSync(`/proc/${this.#pids.get(name)}/net/dev`, 'utf8'))![1]
    const counts = line.trim().split(/\s+/).map(Number)
    const ethernetHeaders = 14 * (counts[1] + counts[9])
    return counts[0] + counts[8] - ethernetHeaders
  }

  prefix(name: string): string[] {
    return ['nsenter', `--net=/proc/${this.#pids.get(name)}/ns/net`]
  }

  sh(name: string, script: string): Promise<string> {
    return must('nsenter', [this.prefix(name)[1], 'sh', '-ec', script])
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#members.map((member) => member.close()))
    for (const child of this.#children) child.kill('SIGKILL')
  }

  async #chain(name: string, table: string, type: string, rules: string): Promise<void> {
    await this.sh(name, `nft 'table inet t_${table} { chain only { type ${type}; ${rules}; }; }'`)
  }

  async #machine(name: string): Promise<void> {
    this.#pids.set(name, await this.#spawn(['unshare', '-n', 'sh', '-ec', 'ip link set lo up; echo ready; exec cat']))
  }

  /** Returns the process id once the program has printed something. */
  async #spawn([program, ...args]: string[]): Promise<number> {
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'inherit'] })
    this.#children.push(child)
    await Promise.race([once(child.stdout, 'data'), once(child, 'exit')])
    if (child.exitCode !== null) throw new Error(`${program} ended with ${child.exitCode}`)
    return child.pid!
  }

  #numberOf(name: string): number {
    return [...this.#pids.keys()].indexOf(name)
  }

  #lanOf(router: string): string {
    return `192.168.${this.#numberOf(router)}`
  }
}
