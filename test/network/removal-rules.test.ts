/** The confirmed list, the move from release 9a4394ee, and storage that a thief can write to. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { globSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { FollowPlan, RemovalPlan } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { openKeyFile } from '../../lib/keys/keyfile.js'
import { ChunkSealer, sealedLength } from '../../lib/seal/chunk.js'
import { backedUpDrive, FolderTarget, restored } from '../helpers/backups.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { fillRecords } from '../helpers/members.js'
import { need } from '../helpers/programs.js'
import { REPOSITORY, run } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { first, joined, LOCAL, read, storing, write } from '../helpers/storing.js'
import { listing, Thief } from '../helpers/thief.js'
import { until } from '../helpers/until.js'

const namesOf = (members: { name: string }[]) => members.map(({ name }) => name).sort()
async function syncs(from: TestDevice, to: TestDevice) {
  const name = randomBytes(4).toString('hex')
  writeFileSync(from.path(name), name)
  await until(`${to.name} has the file`, () => readFileSync(to.path(name), 'utf8') === name)
}

async function invited(t: Assert, by: TestDevice, name: string) {
  const device = new TestDevice(t, name)
  await device.ok('join', (await by.ok('invite')).trim(), '--peer', await by.address())
  return device
}

test('the command shows who stays, and keeps what the target has added only on request', async (t) => {
  const anna = new TestDevice(t, 'anna')
  await anna.mount()
  await anna.ok('devices', 'remove', 'original full key', '--yes')
  const lost = await invited(t, anna, 'lost')
  await lost.mount()
  for (const name of ['phone', 'puppet']) await invited(t, lost, name)
  await invited(t, anna, 'spare')
  await until('anna knows them', async () => (await anna.devices()).length === 5)
  const { stderr } = await anna.dfs(['devices', 'remove', 'lost'])
  t.ok(/--keep: phone.*puppet.*members stay.*full key of.*spare/s.test(stderr), stderr)
  const plan = await anna.json<RemovalPlan>('devices', 'remove', 'lost', '--keep', 'phone', '--yes')
  t.alike(
    [namesOf(plan.removed), namesOf(plan.added)],
    [
      ['lost', 'puppet'],
      ['phone', 'puppet'],
    ],
  )
  const { key } = await anna.json<{ key?: string }>('devices', 'remove', 'phone', '--only', 'anna', '--yes')
  t.alike([namesOf(await anna.devices()), typeof key], [['anna'], 'string'])
})

test('the files of a device that the remover has never heard of are kept apart', async (t) => {
  const anna = new TestDevice(t, 'anna')
  await anna.mount()
  writeFileSync(anna.path('old'), 'anna')
  const bert = await invited(t, anna, 'bert')
  await bert.mount()
  await syncs(bert, anna)
  await anna.unmount()
  const cora = await invited(t, bert, 'cora')
  await cora.mount()
  await until('cora is connected', async () => (await cora.status()).peers.length > 0)
  for (const name of ['old', 'new']) writeFileSync(cora.path(name), `${name} by cora`)
  await cora.ok('discard', '--yes')
  await bert.unmount()
  await anna.mount()
  t.ok(/sync first/.test((await anna.dfs(['devices', 'remove', 'original full key', '--yes'])).stderr))
  await bert.mount()
  const kept = await until('anna has the files', () => {
    const folder = readdirSync(anna.path('')).find((name) => name.startsWith('recovered'))
    const texts = ['old', 'new'].map((name) => readFileSync(anna.path(`${folder}/${name}`), 'utf8'))
    return texts.every(Boolean) && texts
  })
  t.alike([...kept, readFileSync(anna.path('old'), 'utf8')], ['old by cora', 'new by cora', 'anna'])
})

test('a member that 9a4394ee did not show is listed, and holds up the fresh epoch', async (t) => {
  const anna = await first(t)
  const lost = await joined(t, anna)
  const { keys, device } = await openKeyFile(join(lost.dir, 'keys'))
  const thief = new Thief(keys, device)
  const { membership, replica } = anna.drive
  const hidden = listing(thief.newPuppet().publicKey, { kind: 'certified', name: 'hidden' })
  await lost.stop()
  thief.offer(membership, [thief.sign({ version: 1, grants: [hidden, listing(keys.driveId, { kind: 'key' })] })])
  membership.change({
    removed: [listing(device.publicKey)],
    keep: [hidden.key],
    ends: replica.removedLogs.heads(),
    isRepeated: true,
  })
  await until('the status names it', async () => (await anna.drive.status()).warnings!.join().includes('hidden'))
  await anna.drive.removeDevice((await anna.drive.devices()).find(({ name }) => name === 'hidden')!.device)
  thief.hear(membership.records)
  t.alike([membership.isUpgraded, thief.opens(anna.drive.keys.epochs.current)], [true, false])
})

test('a guest that was enrolled for storage takes its read-only key with it', async (t) => {
  const [anna, guest] = [new TestDevice(t, 'anna'), new TestDevice(t, 'guest')]
  await anna.mount()
  await joinDrive(anna, guest, 'read-only')
  await guest.mount()
  await syncs(anna, guest)
  await anna.ok('devices', 'add', (await guest.status()).device, '--role', 'storage', '--name', 'box')
  await guest.unmount()
  const { removed } = await anna.json<RemovalPlan>('devices', 'remove', 'box', '--yes')
  t.alike(namesOf(removed), ['box', 'original read-only key', 'original storage key'])
})

test('a joining device takes the snapshot of a removed device only on request', async (t) => {
  const lost = await first(t)
  await write(lost.drive, '/file', Buffer.from('content'))
  const box = await storing(t, await lost.drive.key('storage'), [lost.address])
  await lost.drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  await until('it keeps a snapshot', () => !box.drive.kept.isDue)
  const anna = await joined(t, lost)
  const { device } = await lost.drive.status()
  for (const one of [lost, anna]) await one.stop()
  const drive = await Drive.open(anna.dir)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  await drive.removeDevice(device)
  const key = await drive.key('full')
  box.drive.membership.merge(drive.membership.records.map(({ bytes }) => bytes))
  const joins = async (trustsRemoved: boolean) => {
    const [dir, stop] = [scratchDir(t), new AbortController()]
    await prepareJoin(dir, key, { trustsRemoved })
    const onNotice = (text: string) => text.includes('has been removed') && stop.abort()
    return codeOf(() => finishJoin(dir, { network: { ...LOCAL, peers: [box.address] }, onNotice, signal: stop.signal }))
  }
  t.alike([await joins(false), await joins(true)], ['EINTR', 'none'])
})

test('a restore passes over a set that a removed device has added', async (t) => {
  const anna = await first(t)
  const lost = await joined(t, anna)
  const { address, dir } = new FolderTarget(t)
  const { device } = await lost.drive.status()
  await lost.stop()
  await anna.drive.removeDevice(device)
  const key = await anna.drive.key('full')
  await anna.drive.addBackup('usb', { address })
  const { set } = await anna.drive.runBackup('usb')
  const stolen = await Drive.open(lost.dir)
  t.teardown(() => stolen.close(), { force: true, order: -1 })
  await stolen.addBackup('usb', { address, takeOver: true })
  const forged = await stolen.runBackup('usb')
  const result = await restored(t, key, { address })
  t.alike([result.set, result.setsOfRemoved], [set, [forged.set]])

  need('python3')
  const extract = () =>
    run('python3', [join(REPOSITORY, 'docs/examples/dfs-extract.py'), dir, scratchDir(t)], { input: key })
  const { stderr } = await extract()
  t.ok(stderr.includes(`Restoring set ${set.id}`) && stderr.includes(`--set ${forged.set.id}`), stderr)
  for (const head of globSync(`${dir}/*/sets/${set.id}`)) rmSync(head)
  for (const part of globSync(`${dir}/*/metadata/${set.id}*`)) rmSync(part)
  const refused = await extract()
  t.alike([refused.code, refused.stderr.includes('could have forged')], [1, true], refused.stderr)
})

test('a chunk that was sealed again in a back end is never read, also after its segment is back', async (t) => {
  const { drive } = await backedUpDrive(t)
  const backend = new FolderTarget(t)
  for (const path of ['/read', '/unread']) await write(drive, path, randomBytes(40_000))
  await drive.setBackend({ address: backend.address, cacheBytes: 0 })
  await drive.moveSegments()
  const rows = drive.db.sql.prepare('SELECT id, h, len, seg, off FROM chunk').raw(true).all() as [
    Buffer,
    Buffer,
    number,
    number,
    number,
  ][]
  await until('the data has left the disk', () => rows.every(([, , , seg]) => !drive.store.isHere(seg)))
  const paths = readdirSync(backend.dir, { recursive: true, encoding: 'utf8' }).map((name) => join(backend.dir, name))
  for (const path of paths.filter((one) => statSync(one).isFile())) {
    const bytes = readFileSync(path)
    for (const [, h, len, , off] of rows.filter(([id]) => bytes.includes(id)))
      new ChunkSealer(drive.keys.forWorkers()).seal(
        Buffer.alloc(len, 'x'),
        h,
        bytes.subarray(off, off + sealedLength(len)),
      )
    writeFileSync(path, bytes)
  }
  t.is(await codeOf(() => read(drive, '/read')), 'EIO')
  await drive.setBackend({ address: null })
  await drive.moveSegments()
  t.is(await codeOf(() => read(drive, '/unread')), 'EIO')
})

test("a storage device on the thief's side passes the owner's removal on, and the command asks before it follows", async (t) => {
  const anna = await first(t)
  const [bert, thief] = [await joined(t, anna), await joined(t, anna)]
  const box = await storing(t, await anna.drive.key('storage'), [anna.address])
  const all = [anna, bert, thief, box]
  await until('all know each other', () => all.every(({ drive }) => drive.members.writers().length === 3))
  await anna.drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  for (const { drive } of all) drive.members.add(anna.drive.members.bytesOf(box.drive.device.publicKey)!)
  const [annaId, thiefId] = [(await anna.drive.status()).device, (await thief.drive.status()).device]
  await Promise.all(all.map(({ swarm }) => swarm.close()))
  await thief.drive.removeDevice(annaId)
  await anna.drive.removeDevice(thiefId)
  const recordsOf = ({ drive }: typeof anna) => drive.membership.records.map(({ bytes }) => bytes)
  for (const { drive } of [bert, box]) drive.membership.merge(recordsOf(thief))
  box.drive.membership.merge(recordsOf(anna), { device: anna.drive.device.publicKey })
  await Promise.all(all.map((one) => one.stop()))
  await box.start()
  bert.peers = [box.address]
  await bert.start()
  await until('bert warns', async () => (await bert.drive.status()).warnings!.join().includes(annaId.slice(0, 12)))
  await bert.stop()

  const follow = (...more: string[]) =>
    new TestDevice(t, 'command').dfs(['--store', bert.dir, 'devices', 'follow', annaId.slice(0, 12), ...more])
  const { code, stderr } = await follow()
  const lists = new RegExp(`would leave.*${thiefId.slice(0, 12)}.*would return.*${annaId.slice(0, 12)}.*--yes`, 's')
  t.ok(code !== 0 && lists.test(stderr), stderr)
  const { returning } = JSON.parse((await follow('--yes', '--json')).stdout) as FollowPlan
  t.is(returning[0].id, annaId)
})

test('a drive whose records are full removes a device, and goes on syncing and joining', async (t) => {
  const anna = await first(t)
  const [bert, old, lost] = [await joined(t, anna), await joined(t, anna), await joined(t, anna)]
  await write(old.drive, '/old', Buffer.from('old'))
  await until('anna has all', async () => anna.drive.members.all().length === 4 && (await read(anna.drive, '/old')))
  const [oldId, lostId] = [(await old.drive.status()).device, (await lost.drive.status()).device]
  await Promise.all([old.stop(), lost.stop()])
  await anna.drive.removeDevice(oldId)
  const key = await anna.drive.key('full')
  fillRecords(anna.drive, 1)
  await anna.drive.removeDevice(lostId)
  t.is(anna.drive.membership.standing.generation, 1)
  await write(anna.drive, '/new', Buffer.from('new'))
  for (const { drive } of [bert, await joined(t, anna, key)]) {
    await until('the new file arrives', async () => String(await read(drive, '/new')) === 'new')
    t.is(String(await read(drive, '/old')), 'old')
  }
})
