/** Devices of this build beside real devices of release 1.2, which has protocol number 1. */
import test, { type Assert } from 'brittle'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { DriveStatus } from '../../lib/api.js'
import type { AlertsReport } from '../../lib/alerts/alert.js'
import type { Invitation } from '../../lib/api/invitations.js'
import { Client } from '../../lib/client/client.js'
import { OWN_VERSION } from '../../lib/protocol.js'
import { sameTree, TestDevice } from '../helpers/devices.js'
import { restored } from '../helpers/backups.js'
import { EtcdCluster, HAS_ETCD } from '../helpers/etcd.js'
import { turns, withMailbox } from '../helpers/mailbox.js'
import { releasedDfs, unpacked } from '../helpers/released.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const write = (device: TestDevice, name: string) => writeFileSync(device.path(name), name)
const shows = (device: TestDevice, name: string) =>
  until(`${device.name} has ${name}`, () => readFileSync(device.path(name), 'utf8') === name)
const addressOf = async (device: TestDevice) => `127.0.0.1:${(await device.json<DriveStatus>('status')).network!.port}`
const findings = ({ verdict }: DriveStatus) => [verdict!, ...verdict!.others]
const upgradeFinding = async (device: TestDevice) =>
  findings(await device.status()).find(({ code }) => code === 'upgrade')

/** Mounted devices of release 1.2 that are in sync. `old` gives the commands of that release. */
async function releasedDrive(t: Assert, names: string[], order = 'causal') {
  const program = await releasedDfs(t, 'a25054bb')
  const old = (device: TestDevice) => device.with(program)
  const devices = names.map((name) => new TestDevice(t, name))
  const [first, ...others] = devices.map(old)
  await first.ok('create', '--order', order)
  await first.ok('mount', first.dir)
  const address = await addressOf(first)
  const key = (await first.ok('key')).trim()
  for (const device of others) {
    await device.ok('join', key, '--peer', address)
    await device.ok('mount', device.dir)
    await device.ok('sync', '--wait')
  }
  return { devices, old, address, key }
}

async function upgrade(device: TestDevice): Promise<void> {
  await device.ok('stop')
  await device.mount()
}

test('devices with different numbers name the one to upgrade, pass on a removal, and keep their work', async (t) => {
  const { devices, old } = await releasedDrive(t, ['anna', 'bert', 'thief'])
  const [anna, bert, thief] = devices
  await old(thief).ok('stop')
  await upgrade(anna)
  write(anna, 'new')
  write(bert, 'old')

  const { text, advice } = await until('the status names the device', () => upgradeFinding(anna))
  t.ok(text.includes('bert (dfs 1.2)'), text)
  t.is(advice, 'Upgrade and restart dfs on bert.')
  t.absent(JSON.stringify(findings(await anna.status())).includes('Start dfs on bert'))
  const { conditions } = await anna.json<AlertsReport>('alerts')
  t.is(conditions.find(({ code }) => code === 'upgrade')?.advice, advice)
  t.is(readFileSync(join(anna.store, 'daemon.log'), 'utf8').split('upgrade dfs on bert').length, 2, 'logged once')
  t.ok(/bert .* 1\.2/.test(await anna.ok('devices')))
  t.ok((await anna.ok('peers')).includes('bert is not connected: it runs dfs 1.2'))
  await until('the older device gives the reason', async () =>
    /needs a newer version/.test(await old(bert).ok('peers')),
  )
  t.absent(/too old/.test(await old(bert).ok('status')), 'it does not blame the newer device')

  t.ok((await anna.dfs(['sync', '--acks', '1', '--timeout', '1'])).stderr.includes(advice!))
  t.ok((await anna.dfs(['discard', '--yes'])).stderr.includes('run the same version of dfs on another device'))

  await anna.ok('devices', 'remove', 'thief', '--yes')
  await until('the removal has reached bert', async () => !(await old(bert).ok('devices')).includes('thief'))
  t.alike([readdirSync(anna.dir), readdirSync(bert.dir)], [['new'], ['old']])

  await upgrade(bert)
  await Promise.all([shows(anna, 'old'), shows(bert, 'new')])
  await sameTree(anna, bert)
  t.absent(await upgradeFinding(anna))
  t.alike(
    (await anna.devices()).map(({ release }) => release),
    ['2.0', '2.0'],
  )
})

test('a removal waits for the upgrade of a device that would drop the late files', async (t) => {
  const { devices, old } = await releasedDrive(t, ['anna', 'bert', 'lost'])
  const [anna, bert, lost] = devices
  await until('anna knows all devices', async () => (await old(anna).ok('devices')).includes('lost'))
  await old(anna).ok('sync', '--wait')
  await old(anna).ok('stop')
  write(lost, 'thesis')
  await old(lost).ok('mount', '--peer', await addressOf(old(bert)), lost.dir)
  await shows(bert, 'thesis')
  for (const device of [lost, bert]) await old(device).ok('stop')
  await anna.mount()
  await anna.ok('config', 'unset', 'late-files')
  const { code, stderr } = await anna.dfs(['devices', 'remove', 'lost', '--yes'])
  t.ok(code !== 0 && stderr.includes('first upgrade dfs on bert'), stderr)

  await bert.mount()
  await shows(anna, 'thesis')
  await anna.ok('devices', 'remove', 'lost', '--yes')
  await sameTree(anna, bert)
  t.alike(readdirSync(bert.dir), ['thesis'])
})

test('a mailbox carries changes only to the newer device, and a backup is refused by the older one', async (t) => {
  const { devices, old, key } = await releasedDrive(t, ['anna', 'bert'])
  const [anna, bert] = devices
  const [box, usb] = ['box', 'usb'].map((name) => join(scratchDir(t), name))
  for (const dir of [box, usb]) mkdirSync(dir)
  for (const device of devices) await old(device).ok('mailbox', 'add', 'box', box)
  await old(anna).ok('stop')
  write(bert, 'old')
  await old(bert).ok('sync')
  await old(bert).ok('mailbox', 'sync')
  await old(bert).ok('stop')

  await anna.mount()
  write(anna, 'new')
  await anna.ok('sync')
  await anna.dfs(['mailbox', 'sync'])
  await shows(anna, 'old')
  t.ok((await upgradeFinding(anna))?.text.includes('bert'))
  await anna.ok('backup', 'add', 'usb', usb)
  await anna.ok('backup', 'run')
  const stopped = await anna.ok('stop')
  t.ok(stopped.includes('from the mailbox box, but bert only after an upgrade'), stopped)

  await old(bert).ok('mount', bert.dir)
  const { stdout, stderr } = await old(bert).dfs(['mailbox', 'sync'])
  t.ok(`${stdout}${stderr}`.includes('the changes of anna need a newer version of dfs'), stdout + stderr)
  t.absent(existsSync(bert.path('new')))
  const refused = await old(new TestDevice(t, 'restored')).dfs(['join', key, '--from', usb])
  t.ok(refused.code !== 0 && refused.stderr.includes('a newer version of dfs wrote the backup'), refused.stderr)

  await upgrade(bert)
  await bert.ok('mailbox', 'sync')
  await shows(bert, 'new')
})

test('a device that joins through an older one says which to upgrade, and uses up no invitation', async (t) => {
  const { devices, old, address, key } = await releasedDrive(t, ['anna'])
  const late = new TestDevice(t, 'late')
  const inviting = old(devices[0]).start('invite', '--json')
  t.teardown(() => inviting.child.kill())
  const { words } = await until('the words', () => JSON.parse(inviting.said().split('\n')[0]) as Invitation)
  const { code, stderr } = await late.dfs(['join', words, '--peer', address])
  t.ok(code !== 0 && stderr.includes('runs an older version of dfs'), stderr)
  t.absent((await old(devices[0]).ok('devices')).includes('late'))

  await late.ok('join', key, '--peer', address)
  const serving = late.start('serve')
  await until('it says why it waits', () => serving.said().includes('upgrade dfs on anna'))
  serving.child.kill()
  await serving.ended
  t.absent(await Client.connect(late.store))
})

test(
  'with etcd, an older device stops at the first new call, and continues after its upgrade',
  { skip: !HAS_ETCD },
  async (t) => {
    const { devices, old } = await releasedDrive(
      t,
      ['anna', 'bert'],
      `etcd://${(await EtcdCluster.start(t)).endpoints}/family`,
    )
    const [anna, bert] = devices
    await anna.ok('stop')
    write(bert, 'old')
    await old(bert).ok('sync')
    await anna.mount()
    await shows(anna, 'old')
    write(anna, 'new')
    await anna.ok('sync')
    await until('it asks for an upgrade', async () =>
      (await old(bert).dfs(['status'])).stdout.includes('newer version of dfs'),
    )
    t.absent(existsSync(bert.path('new')))
    await upgrade(bert)
    await shows(bert, 'new')
    write(bert, 'upgraded')
    await sameTree(anna, bert)
  },
)

test('a letter with a higher number stays in the mailbox until this device is upgraded', async (t) => {
  const [anna, bert] = (await withMailbox(t)).drives
  await turns(anna, bert)
  await anna.fs.writeFile('/letter', 'text')
  await anna.sync()
  OWN_VERSION.protocol++
  await turns(anna).finally(() => OWN_VERSION.protocol--)
  const { delays } = await bert.syncMailbox('box')
  t.ok(delays.some((text) => text.includes('the changes of anna need a newer version of dfs')))
  t.alike(await bert.fs.readdir('/'), [])
  t.is((await bert.devices()).find(({ name }) => name === 'anna')?.version, 'newer')
})

test('a backup with sets of formats 1 and 2 is restored', async (t) => {
  const dir = await unpacked(t, 'backup-2', 'backup.tar.xz')
  const key = readFileSync(join(dir, 'key.txt'), 'utf8').trim()
  const { copy } = await restored(t, key, { address: pathToFileURL(join(dir, 'usb')).href })
  t.alike(await Promise.all(['/first', '/second'].map((path) => copy.fs.readFile(path, 'utf8'))), [
    'by 1.2\n',
    'by 2.0\n',
  ])
  t.alike((await copy.fsck({ data: true })).problems, [])
})
