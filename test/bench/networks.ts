/**
 * npm run bench -- networks [--minutes N] [WORD...]
 *
 * Puts a laptop into each network situation whose name has one of the words. Prints how long it takes until a change
 * reaches the desktop, or until dfs names the obstacle, and then the laptop's idle traffic over N minutes (default: 10).
 */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { Internet } from '../helpers/internet.js'
import { closeMembers, removeAll } from '../helpers/member.js'
import { sleep } from '../helpers/run.js'
import { arrives, deskAtHome, dropIpv4, explains, joined, type Pair } from '../network/travel.js'

interface Situation {
  /** The desktop's NAT. */
  nat?: 'symmetric'
  /** Where the laptop starts. The default is the café. */
  from?: string
  prepare?: (net: Internet, pair: Pair) => Promise<unknown>
  change: (net: Internet, pair: Pair) => Promise<unknown>
  /** What dfs reports if the two cannot connect. */
  problem?: string
}

/** The lookups that follow a change are over after this time. */
const SETTLE_MS = 180_000

const to = (network: string) => (net: Internet) => net.plug('laptop', network)
const pause = (_: Internet, { laptop }: Pair) => laptop.dfs('pause')
const symmetric = { nat: 'symmetric', from: 'home', change: to('phone') } as const

const SITUATIONS: Record<string, Situation> = {
  'same network': { change: to('home') },
  'same network, firewalls': {
    prepare: (net) => Promise.all([net.firewall('desk'), net.firewall('laptop')]),
    change: to('home'),
  },
  'public address': { change: to('public') },
  'ordinary routers': { from: 'public', change: to('cafe') },
  'ordinary routers, paused': { from: 'public', prepare: pause, change: to('cafe') },
  'new address of the router': { change: (net) => net.plug('home', 'public') },
  'one symmetric NAT': { change: to('phone') },
  'two symmetric NATs, relay': { ...symmetric, prepare: (net, { desk }) => joined(net, desk, 'box', 'public') },
  'two symmetric NATs': { ...symmetric, problem: 'symmetric' },
  'two symmetric NATs, paused': { ...symmetric, prepare: pause, problem: 'symmetric' },
  'desktop stopped': { change: (_, { desk }) => desk.dfs('stop'), problem: 'not-announced' },
  'UDP blocked': { change: (net) => net.block('cafe', 'meta l4proto udp'), problem: 'udp-blocked' },
  'only IPv6': { change: (net) => dropIpv4(net, 'laptop'), problem: 'ipv6-only' },
}

async function enter(net: Internet, { nat, from = 'cafe', prepare, change, problem }: Situation) {
  const desk = await deskAtHome(net, nat)
  const laptop = await joined(net, desk, 'laptop', from)
  await prepare?.(net, { desk, laptop })
  await change(net, { desk, laptop })
  const startMs = performance.now()
  await (problem ? explains(laptop, problem) : arrives(laptop, desk))
  return { laptop, seconds: Math.ceil((performance.now() - startMs) / 1000) }
}

async function megabytesPerDay(net: Internet, minutes: number): Promise<string> {
  await sleep(SETTLE_MS)
  const before = net.traffic('laptop')
  await sleep(minutes * 60_000)
  return (((net.traffic('laptop') - before) / minutes / 1e6) * 1440).toFixed(1)
}

const { values, positionals } = parseArgs({ options: { minutes: { type: 'string' } }, allowPositionals: true })
const parent = mkdtempSync(join(tmpdir(), 'dfs-networks-'))
const cleanUp = () => closeMembers().then(() => removeAll(parent))
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void cleanUp().then(() => process.exit(130)))

const rows: Promise<void>[] = []
for (const [name, situation] of Object.entries(SITUATIONS)) {
  if (positionals.length > 0 && !positionals.some((word) => name.includes(word))) continue
  const net = new Internet(mkdtempSync(join(parent, 'n')))
  const entered = enter(net, situation)
  const row = entered.then(async ({ laptop, seconds }) => {
    console.error(`${name}: ${seconds} s`)
    const traffic = await megabytesPerDay(net, Number(values.minutes ?? 10))
    const via = (await laptop.status()).peers.find((peer) => peer.name === 'desk')?.via
    console.log(`| ${name} | ${via ?? situation.problem} | ${seconds} s | ${traffic} MB a day |`)
  })
  const failed = (error: Error) => {
    console.error(`${name}: ${error.message}`)
    process.exitCode = 1
  }
  rows.push(row.catch(failed).finally(() => net.close()))
  // The times are measured one after the other, and the traffic side by side.
  await Promise.allSettled([entered])
}
await Promise.all(rows)
await cleanUp()
