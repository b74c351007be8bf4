/** Daemons behind real NATs and firewalls connect, or say why not. `npm run bench -- networks` measures how fast. */
import test, { type Assert } from 'brittle'
import { Internet } from '../helpers/internet.js'
import type { Member } from '../helpers/member.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'
import { arrives, deskAtHome, dropIpv4, explains, joined } from './travel.js'

function internet(t: Assert) {
  const net = new Internet(scratchDir(t))
  t.teardown(() => net.close(), { order: -1 })
  return net
}

const invitation = async (member: Member) => (await member.dfs('invite')).trim().split(/\s+/)

async function travels(t: Assert) {
  const net = internet(t)
  const desk = await deskAtHome(net)
  const laptop = await joined(net, desk, 'laptop', 'public')
  const words = await invitation(desk)
  await net.plug('laptop', 'cafe')
  await t.execution(arrives(laptop, desk), 'from a public address to a café')
  await net.plug('home', 'public')
  await t.execution(arrives(laptop, desk), 'the router at home has a new address')
  const tablet = await net.device('tablet', 'cafe')
  t.is((await tablet.tried('join', ...words)).code, 0, 'the open invitation has moved with it')
  await Promise.all([net.firewall('desk'), net.firewall('laptop')])
  await net.plug('laptop', 'home')
  await t.execution(arrives(laptop, desk), 'at home, with two firewalls')
}

async function needsRelay(t: Assert) {
  const net = internet(t)
  const desk = await deskAtHome(net, 'symmetric')
  const laptop = await joined(net, desk, 'laptop', 'home')
  await net.plug('laptop', 'phone')
  await explains(laptop, 'symmetric')
  for (const command of ['peers', 'doctor'])
    t.ok(
      /desk is not connected: .*symmetric NATs/s.test((await laptop.tried(command)).stdout.replace(/\s+/g, ' ')),
      command,
    )
  await joined(net, desk, 'box', 'public')
  await until('the box relays', async () => (await laptop.status()).peers.some(({ via }) => via === 'relayed'))
  const tablet = await net.device('tablet', 'phone')
  const { code, stderr } = await tablet.tried('join', ...(await invitation(desk)))
  t.is(code, 0, `the box relays an invitation: ${stderr}`)
}

async function isCutOff(t: Assert) {
  const net = internet(t)
  const desk = await deskAtHome(net)
  const laptop = await joined(net, desk, 'laptop', 'cafe')
  await net.block('cafe', 'meta l4proto udp')
  const tablet = await net.device('tablet', 'cafe')
  const joining = tablet.tried('join', ...(await invitation(desk)))
  await t.execution(explains(laptop, 'udp-blocked'), 'UDP is blocked')
  const { stderr } = await joining
  t.ok(/blocks UDP/.test(stderr) && !/check the first two words/.test(stderr), stderr)
  await net.unblock('cafe')
  await t.execution(arrives(laptop, desk), 'UDP is allowed again')
  await desk.dfs('stop')
  await t.execution(explains(laptop, 'not-announced'), 'the desktop has stopped')
  await dropIpv4(net, 'laptop')
  await t.execution(explains(laptop, 'ipv6-only'), 'there is only IPv6')
}

async function servesOnRequest(t: Assert) {
  const net = internet(t)
  await net.start()
  // dht-rpc becomes a server after 240 ticks of 5 s.
  const hurry = 'const{setInterval:every}=globalThis;globalThis.setInterval=(f,ms,...a)=>every(f,ms===5000?50:ms,...a)'
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(hurry)}`
  const plain = await net.device('plain', 'public', { NODE_OPTIONS })
  const server = await net.device('server', 'public', { NODE_OPTIONS, DFS_DISCOVERY: 'dht-server' })
  for (const member of [plain, server]) {
    await member.serve()
  }
  const isServer = async (member: Member) => (await member.status()).network!.dht.isServer
  await until('the later one serves the DHT, as it was told to', () => isServer(server))
  t.is(await isServer(plain), false, 'by default, a device with a public address serves no strangers')
}

// They mostly wait, so they run side by side, each on its own internet.
test('devices connect on real networks, or say why not', async (t) => {
  const results = await Promise.allSettled([travels, needsRelay, isCutOff, servesOnRequest].map((story) => story(t)))
  for (const result of results) if (result.status === 'rejected') throw result.reason
})
