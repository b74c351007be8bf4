/** A drive with more devices than each keeps links to. Uses real daemons and mounts. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import createTestnet from 'hyperdht/testnet.js'
import { decodeZ32 } from '../../lib/keys/zbase32.js'
import { MESH_SHAPE, neighborsOf, surplusLinks, type Graph } from '../../lib/swarm/mesh/topology.js'
import { IS_LONG } from '../helpers/long.js'
import { closeMembers, type Member, type MemberOptions } from '../helpers/member.js'
import { need } from '../helpers/programs.js'
import { run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { Team } from '../helpers/team.js'
import { until } from '../helpers/until.js'

const PATIENT = { limitMs: 120_000, everyMs: 250 }
const DEVICES = 9
const NEIGHBORS = 6
const MIB = 1 << 20

function teamOf(t: Assert, optionsOf?: (index: number) => MemberOptions): Team {
  t.teardown(closeMembers, { force: true, order: -1 })
  return new Team(scratchDir(t), optionsOf)
}

/** The links that the members report, by keys in hex. */
async function linksOf(team: Team): Promise<Graph> {
  const links = new Map<string, Set<string>>()
  const hex = (id: string) => decodeZ32(id).toString('hex')
  const add = (from: string, to: string) => links.set(from, (links.get(from) ?? new Set<string>()).add(to))
  for (const member of team.members) {
    const { device, peers } = await team.ask(member, (drive) => drive.status())
    for (const peer of peers) {
      add(hex(device), hex(peer.device))
      add(hex(peer.device), hex(device))
    }
  }
  return links
}

/**
 * There is no fixed limit to wait for. With some keys, a device has so few distinct neighbors that it keeps another
 * link, which can be the seventh of the device at its other end.
 */
async function hasFewLinks(team: Team): Promise<void> {
  const isSettled = async () => {
    const links = await linksOf(team)
    const neighbors = neighborsOf([...links.keys()], MESH_SHAPE)
    const isWanted = (a: string, b: string) => neighbors.get(a)!.has(b)
    const surplus = [...links.keys()].flatMap((device) => [...surplusLinks(device, links, isWanted, MESH_SHAPE)])
    const counts = [...links.values()].map(({ size }) => size)
    const mean = counts.reduce((sum, count) => sum + count, 0) / links.size
    if (links.size >= team.members.length && surplus.length === 0 && mean <= NEIGHBORS) return true
    throw new Error(`${surplus.length / 2} are left, and the devices have ${counts.join(', ')} links`)
  }
  await until('surplus links are closed', isSettled, PATIENT)
}

/** The members that `member` reaches only through others. */
async function farFrom(team: Team, member: Member): Promise<Member[]> {
  const far = (await team.ask(member, (drive) => drive.devices())).filter(({ isIndirect }) => isIndirect)
  return team.members.filter(({ name }) => far.some((device) => device.name === name))
}

const has = (member: Member, name: string, content: Buffer) => async () =>
  (await readFile(member.at(name)).catch(() => undefined))?.equals(content) === true

test('devices with few links work as one drive', async (t) => {
  const team = teamOf(t)
  await team.growTo(DEVICES)
  await hasFewLinks(team)
  // In rare cases, a device has to stay linked to all others.
  if ((await farFrom(team, team.members[0])).length === 0) team.members.reverse()
  const [first] = team.members
  const [far] = await farFrom(team, first)
  t.ok((await first.dfs('devices')).includes('connected through others'))
  const { device: farId } = await far.status()
  t.ok((await first.tried('devices', 'aside', farId, '--force')).stderr.includes('a moment ago'), 'it is not silent')

  const large = randomBytes(16 * MIB)
  await writeFile(first.at('large'), large)
  await team.everywhere(1)
  const [{ chunk }] = await team.sent()
  t.ok(chunk.bytes <= 2 * large.length, `the writer sent ${(chunk.bytes / large.length).toFixed(2)} copies`)
  t.ok(await has(far, 'large', large)())

  const holder = spawn('flock', [first.at('large'), 'sh', '-c', 'echo locked; cat'])
  t.teardown(() => holder.kill('SIGKILL'), { force: true, order: -2 })
  await once(holder.stdout, 'data')
  t.is((await run('flock', ['-n', far.at('large'), 'true'])).code, 1, 'a lock excludes a device that had no link')
  holder.stdin.end()
  await once(holder, 'exit')

  await first.dfs('config', 'set', 'lost-after', '5s')
  await first.dfs('config', 'set', 'replication', '2')
  await first.dfs('sync', '--wait')
  const writer = team.members.at(-1)!
  const placed = randomBytes(4 * MIB)
  await writeFile(writer.at('placed'), placed)
  await team.ask(writer, (drive) => drive.sync({ acks: 1 }))
  await writer.dfs('sync', '--wait')
  const devices = await team.ask(first, (drive) => drive.devices())
  t.absent(
    devices.some(({ placement }) => placement?.isLost),
    'no device is taken for lost',
  )
  await team.kill([writer])
  await until('another device reads from the holders', has(team.members[4], 'placed', placed), PATIENT)

  await team.kill([first, team.members[1]])
  await team.isOneNetwork()
  await writeFile(team.members[0].at('later'), 'text')
  await team.checkEqual()
})

test('the setting "links all" links every device, and devices dial over the DHT', { skip: !IS_LONG }, async (t) => {
  const testnet = await createTestnet(4, { host: '127.0.0.1' })
  t.teardown(() => testnet.destroy(), { force: true })
  const bootstrap = testnet.bootstrap.map(({ host, port }) => `${host}:${port}`).join(',')
  const team = teamOf(t, () => ({ env: { DFS_DISCOVERY: 'dht', DFS_BOOTSTRAP: bootstrap } }))
  await team.growTo(DEVICES)
  await hasFewLinks(team)
  await team.members[0].dfs('config', 'set', 'links', 'all')
  await until('all are linked', async () => Math.min(...(await team.linkCounts())) === DEVICES - 1, PATIENT)
  await team.members[0].dfs('config', 'set', 'links', 'few')
  await hasFewLinks(team)
  t.ok((await farFrom(team, team.members[0])).length > 0)
})

test('every device reaches the voters, also those that it had no link to', { skip: !IS_LONG }, async (t) => {
  need('etcd')
  const team = teamOf(t)
  await team.growTo(DEVICES + 2, ['--order', 'raft'])
  const last = team.members.at(-1)!
  await until('some links are closed', async () => (await farFrom(team, last)).length >= 2, PATIENT)
  const voters = [last, ...(await farFrom(team, last)).slice(0, 2)]
  await last.dfs('quorum', ...voters.map(({ name }) => name))
  await team.kill([team.members[0]].filter((member) => !voters.includes(member)))
  for (const member of team.members)
    await until(
      `${member.name} writes`,
      () =>
        writeFile(member.at(member.name), 'text').then(
          () => true,
          () => false,
        ),
      PATIENT,
    )
  await team.everywhere(team.members.length)
  await team.checkEqual()
  t.pass()
})

test('a cache, a storage device, a discard and a removal work among many', { skip: !IS_LONG }, async (t) => {
  const team = teamOf(t)
  await team.growTo(DEVICES + 3)
  const [first, cache, leaving, removed] = team.members
  await cache.dfs('devices', 'set', cache.name, '--capacity', '0')
  await first.dfs('config', 'set', 'replication', '1')
  const storage = await team.addStorage()
  await first.dfs('sync', '--wait')
  const content = randomBytes(12 * MIB)
  await writeFile(leaving.at('file'), content)
  await leaving.dfs('sync', '--wait')
  await hasFewLinks(team)

  await leaving.dfs('discard', '--yes')
  team.members = team.members.filter((member) => member !== leaving)
  t.ok(await has(cache, 'file', content)(), 'a device without a share reads from holders that it had no link to')
  await first.dfs('devices', 'remove', removed.name, '--yes', '--force')
  await team.kill([removed])
  await writeFile(first.at('later'), 'text')
  await until('the others have the file', has(team.members.at(-1)!, 'later', Buffer.from('text')), PATIENT)
  await hasFewLinks(team)
  await team.checkEqual()
  await storage.dfs('gc', '--free-history')
  t.absent([...team.members, storage].some(({ log }) => log.includes('disconnected the device')))
})
