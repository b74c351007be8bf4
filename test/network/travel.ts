/** A desktop at home and a laptop that travels, on the internet of helpers/internet.ts. */
import { Client } from '../../lib/client/client.js'
import type { Internet } from '../helpers/internet.js'
import type { Member } from '../helpers/member.js'
import { until } from '../helpers/until.js'

export interface Pair {
  desk: Member
  laptop: Member
}

/** Starts the internet with the routers 'home', 'cafe' and 'phone'. The last one has a symmetric NAT. */
export async function deskAtHome(net: Internet, nat?: 'ordinary' | 'symmetric'): Promise<Member> {
  await net.start()
  await net.router('home', nat)
  await net.router('cafe')
  await net.router('phone', 'symmetric')
  const desk = await net.device('desk', 'home')
  await desk.serve()
  return desk
}

export async function joined(net: Internet, desk: Member, name: string, network: string): Promise<Member> {
  const member = await net.device(name, network)
  await member.join(await desk.key())
  await member.serve()
  await arrives(member, desk)
  return member
}

let made = 0

/** Makes a directory on one device, and waits until the other has it. */
export async function arrives(from: Member, to: Member): Promise<void> {
  const path = `/note-${made++}`
  const [source, target] = [(await Client.connect(from.store))!, (await Client.connect(to.store))!]
  try {
    await source.mkdir(path)
    await until(`${to.name} has a change of ${from.name}`, () => target.stat(path))
  } finally {
    await Promise.all([source.close(), target.close()])
  }
}

export async function explains(member: Member, code: string): Promise<void> {
  await until(`${member.name} reports '${code}'`, async () => {
    const codes = (await member.status()).network!.problems!.map((problem) => problem.code)
    if (!codes.some((one) => one === code)) throw new Error(`it reports [${codes.join()}]`)
    return true
  })
}

/** Leaves a machine with an IPv6 address only. */
export async function dropIpv4(net: Internet, name: string): Promise<void> {
  await net.sh(name, 'ip -4 address flush dev eth0; ip address add 2001:db8::2/64 dev eth0 nodad')
  await net.sh(name, 'ip -6 route add default via 2001:db8::1')
}
