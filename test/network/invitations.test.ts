/** dfs invite and dfs join WORDS with real daemons. All traffic stays on loopback, or in the test's own namespaces. */
import test, { type Assert } from 'brittle'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import createTestnet from 'hyperdht/testnet.js'
import type { Invitation, InviteOptions } from '../../lib/api/invitations.js'
import { Client } from '../../lib/client/client.js'
import { Drive } from '../../lib/drive.js'
import { joinByInvitation, type InvitedJoinOptions } from '../../lib/invite/joiner.js'
import { parseWords } from '../../lib/invite/words.js'
import { ServedNetwork } from '../../lib/service/network.js'
import { TestDevice } from '../helpers/devices.js'
import { longTest } from '../helpers/long-test.js'
import { Member } from '../helpers/member.js'
import { Lan } from '../helpers/namespaces.js'
import { refused } from '../helpers/refused.js'
import { scratchDir } from '../helpers/scratch.js'
import { HOST, LOCAL } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

function device(t: Assert, name: string, env: NodeJS.ProcessEnv = {}): TestDevice {
  return new TestDevice(t, name, { NODE_HOST: HOST, ...env })
}

async function daemonOf(t: Assert, { store }: TestDevice): Promise<Client> {
  const client = await until('the daemon is running', () => Client.connect(store))
  t.teardown(() => client.close())
  return client
}

/** A drive in this process, with the network of a daemon. */
async function inviting(t: Assert) {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { order: -1 })
  await ServedNetwork.start(drive, { peers: [], host: HOST, discovery: [] }, { onNotice: () => {} })
  const store = join(scratchDir(t), 'store')
  /** Returns the kind of the key, or the code and the message of the error. */
  const tryJoin = ({ words, addresses }: Invitation, options: Partial<InvitedJoinOptions> = {}): Promise<string> =>
    joinByInvitation(store, parseWords(words), { network: LOCAL, peers: addresses, ...options }).then(
      ({ kind }) => kind,
      (error: NodeJS.ErrnoException) => `${error.code}: ${error.message}`,
    )
  return { drive, store, tryJoin }
}

function withWrongWord(invitation: Invitation, at: number): Invitation {
  const words = invitation.words.split(' ')
  words[at] = words[at] === 'zoo' ? 'zebra' : 'zoo'
  return { ...invitation, words: words.join(' ') }
}

test('a device of each role joins with --peer and the usual port, and is enrolled at once', async (t) => {
  const desk = device(t, 'desk')
  await desk.mount()
  writeFileSync(desk.path('note'), 'hello')
  const daemon = await daemonOf(t, desk)
  const address = await desk.address()

  const waiting = desk.start('invite', '--wait')
  const [, command] = await until(
    'the command is printed',
    () => /^ {2}dfs (join .*)\n/m.exec(waiting.said()) ?? undefined,
  )
  t.ok(command.endsWith(` --peer ${address}`), command)
  const laptop = device(t, 'laptop')
  t.ok(/can read and write/.test(await laptop.ok(...command.split(' '))))
  t.is(await waiting.ended, 0)
  t.ok(/^The device laptop \(\w{8}\) has joined the drive\.$/m.test(waiting.said()))

  const tv = device(t, 'tv')
  const [code, message] = refused(await tv.dfs(command.split(' ')))
  t.ok(code === 6 && message.startsWith('this invitation has already been used'), message)
  const input = await desk.ok('invite', '--read-only')
  t.ok(/^[a-z]+( [a-z]+){3}\n$/.test(input), 'standard output has only the words')
  t.is((await tv.dfs(['join', '-', '--peer', address], { input })).code, 0)
  const box = device(t, 'box')
  await box.ok('join', (await desk.json<Invitation>('invite', '--storage')).words, '--peer', address)

  const enrolled = await daemon.devices()
  t.alike(enrolled.map(({ name, role }) => `${name} ${role}`).sort(), [
    'box storage',
    'desk full',
    'laptop full',
    'tv read-only',
  ])
  box.start('serve', '--no-fork')
  await Promise.all([laptop.mount(), tv.mount()])
  t.is(readFileSync(tv.path('note'), 'utf8'), 'hello')
  writeFileSync(laptop.path('reply'), 'hi')
  await until('the change arrives', () => readFileSync(desk.path('reply'), 'utf8') === 'hi')
  await until('all are connected', async () => (await daemon.peers()).length === 3)
  const ids = (list: { device: string }[]): string[] => list.map((one) => one.device).sort()
  t.alike(ids(await daemon.devices()), ids(enrolled), 'the devices use the keys that were enrolled')

  await t.exception((await daemonOf(t, tv)).invite({ role: 'storage' }), /read-only and cannot invite/)
  await t.exception((await daemonOf(t, box)).invite({ role: 'storage' }), /this is a storage device/)
})

// network/manual also joins by words on a private DHT.
longTest('the words suffice on a private DHT, and the new device then needs no discovery', async (t) => {
  const testnet = await createTestnet(3, { host: HOST })
  t.teardown(() => testnet.destroy(), { order: 100 })
  const env = {
    DFS_DISCOVERY: 'dht',
    DFS_BOOTSTRAP: testnet.bootstrap.map(({ host, port }) => `${host}:${port}`).join(),
  }
  const [desk, laptop] = [device(t, 'desk', env), device(t, 'laptop')]
  await desk.mount()
  writeFileSync(desk.path('note'), 'hello')
  const { words } = await (await daemonOf(t, desk)).invite()
  const { code, stderr } = await laptop.dfs(['join', ...words.split(' ')], { env })
  t.is(code, 0, stderr)
  await laptop.mount()
  t.is(readFileSync(laptop.path('note'), 'utf8'), 'hello')
})

test('the words suffice on a local network', { skip: process.geteuid!() !== 0 }, async (t) => {
  const lan = await Lan.make()
  const dir = scratchDir(t)
  const member = async (name: string): Promise<Member> =>
    new Member(name, dir, { lan, address: await lan.host(name) }, { env: { DFS_DISCOVERY: 'lan' } })
  t.teardown(() => lan.close(), { force: true })
  const [desk, box] = [await member('desk'), await member('box')]
  t.teardown(() => desk.pid && desk.kill(), { force: true, order: -1 })
  await desk.dfs('create')
  await desk.serve()
  const words = await until('the daemon has its network', () => desk.dfs('invite', '--storage'))
  t.ok(/This is a storage device/.test(await box.dfs('join', words)))
})

test('wrong words, and invitations that have ended, get clear errors', async (t) => {
  const { drive, store, tryJoin } = await inviting(t)
  const fails = async (invitation: Invitation, expected: RegExp): Promise<void> => {
    const result = await tryJoin(invitation)
    t.ok(expected.test(result), result)
  }
  const [guessed, short, canceled] = [await drive.invite(), await drive.invite({ forMs: 1000 }), await drive.invite()]
  await fails(withWrongWord(guessed, 0), /^ENOENT: found no invitation .*has no such invitation.*check the first two/)
  for (const at of [2, 3, 3]) await fails(withWrongWord(guessed, at), /^KEY_INVALID: the words are wrong/)
  t.alike(await drive.waitForInvitation(guessed.id), { state: 'guessed' })
  await fails(guessed, /^KEY_INVALID: this invitation ended after three attempts/)
  t.alike(await drive.waitForInvitation(short.id), { state: 'expired' })
  await fails(short, /^KEY_INVALID: this invitation has expired/)
  t.is(await drive.cancelInvitations(), 1)
  await fails(canceled, /^KEY_INVALID: this invitation was canceled/)
  await fails({ ...canceled, addresses: [] }, /^USAGE: discovery is off/)
  t.absent(existsSync(store))
  t.is((await drive.devices()).length, 1)
})

test('a problem on the new device does not use the invitation up', async (t) => {
  const { drive, store, tryJoin } = await inviting(t)
  const invitation = await drive.invite({ role: 'storage' })
  t.ok(/^USAGE: a storage device/.test(await tryJoin(invitation, { cacheBytes: 2 ** 30 })))
  t.ok(/^PASSPHRASE_WRONG/.test(await tryJoin(invitation, { passphrase: Buffer.alloc(0) })))
  mkdirSync(store, { recursive: true })
  writeFileSync(join(store, 'keys'), '')
  t.ok(/^STORE_EXISTS/.test(await tryJoin(invitation)))
  t.is((await drive.devices()).length, 1)

  // A store that is still in the way after the rehearsal stands for any failure after the enrollment.
  const result = await tryJoin(invitation, { makeRoom: async () => {} })
  const outcome = await drive.waitForInvitation(invitation.id)
  t.ok(outcome.state === 'unconfirmed' && result.includes(`dfs devices remove ${outcome.device.slice(0, 8)}`), result)
})

test('invitations are limited in time and number, and end with the drive', async (t) => {
  const { drive } = await inviting(t)
  for (const options of [{ forMs: 0 }, { forMs: 2 * 86_400_000 }] satisfies InviteOptions[])
    await t.exception(drive.invite(options), /one second to one day/)
  const [first, second] = await Promise.all([1, 2, 3, 4].map(() => drive.invite()))
  await t.exception(drive.invite(), /4 invitations are open/)
  await t.exception(drive.waitForInvitation(first.id, AbortSignal.abort()), /waiting was canceled/)
  t.is(await drive.cancelInvitations(first.id), 1)
  await drive.invite()
  const outcome = drive.waitForInvitation(second.id)
  await drive.close()
  t.alike(await outcome, { state: 'canceled' })
})

test('dfs invite requires a daemon, and the invitation ends with Ctrl-C or with the daemon', async (t) => {
  const desk = device(t, 'desk')
  t.ok(/requires the daemon/.test(refused(await desk.dfs(['invite']))[1]))
  await desk.mount()
  const waiting = desk.start('invite', '--wait')
  await until('it waits', () => waiting.said().includes('Waiting'))
  waiting.child.kill('SIGINT')
  t.is(await waiting.ended, 130)
  t.is(await (await daemonOf(t, desk)).cancelInvitations(), 0)

  const second = desk.start('invite', '--wait')
  await until('it waits', () => second.said().includes('Waiting'))
  await desk.ok('stop')
  t.is(await second.ended, 1)
  t.ok(/^dfs: .*daemon/m.test(second.said()), second.said())
})
