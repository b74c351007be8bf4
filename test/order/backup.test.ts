/** A backup restores a drive in every ordering mode, after its devices and its cluster are lost. */
import test, { type Assert } from 'brittle'
import { FORMER_MEMBERS } from '../../lib/api/members.js'
import type { Drive } from '../../lib/drive.js'
import { backedUpDrive, describe, restored, restoredTree, writeRandom } from '../helpers/backups.js'
import { ORDER as CHAIN } from '../helpers/chain.js'
import { EtcdCluster, HAS_ETCD } from '../helpers/etcd.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD }

interface Disaster {
  /** What else is lost with the device. */
  lose?: () => Promise<unknown>
  /** Makes the restored drive writable. */
  recover?: (copy: Drive) => Promise<unknown>
}

async function survives(t: Assert, order: string, { lose, recover }: Disaster): Promise<void> {
  const { drive, key, target } = await backedUpDrive(t, {}, { order })
  const { address } = target
  await until('the drive is writable', () => drive.mkdir('/folder', { recursive: true }).then(() => true))
  await writeRandom(drive, '/folder/large', 1 << 20)
  await writeRandom(drive, '/small', 100)
  await drive.chmod('/small', 0o600)
  const { set } = await drive.runBackup('usb')
  const tree = await describe(drive)
  await drive.rm('/small')
  await drive.close()
  await lose?.()

  t.is(await restoredTree(t, key, { address, atMs: set.timeMs }), tree)
  const { copy } = await restored(t, key, { address })
  t.is(await describe(copy), tree)
  await copy.addBackup('usb', { address, takeOver: true })
  await copy.runBackup('usb')
  await recover?.(copy)
  await until('the restored drive is writable', () => writeRandom(copy, '/later', 100))
  await copy.runBackup('usb')
  t.is(await restoredTree(t, key, { address }), await describe(copy))
  t.alike((await copy.fsck({ data: true })).problems, [])
}

test('chain', (t) =>
  survives(t, CHAIN, {
    async recover(copy) {
      await copy.mkdir('/confirmed')
      await copy.sync({ confirms: 1 })
    },
  }))

test('raft', WITH_ETCD, (t) => survives(t, 'raft', { recover: (copy) => copy.rebuildQuorum() }))

test('etcd', WITH_ETCD, async (t) => {
  const [lost, next] = await Promise.all([EtcdCluster.start(t), EtcdCluster.start(t)])
  await survives(t, `etcd://${lost.endpoints}/drive`, {
    lose: () => lost.kill(0),
    recover: (copy) => copy.moveOrder({ address: `etcd://${next.endpoints}/drive`, force: true }),
  })
})

test('a surviving etcd cluster changes a restored drive only after a rejoin', WITH_ETCD, async (t) => {
  const cluster = `etcd://${(await EtcdCluster.start(t)).endpoints}`
  const { drive, key, target } = await backedUpDrive(t, {}, { order: `${cluster}/drive` })
  const textIn = (one: Drive): Promise<string> => one.fs.readFile('/thesis', 'utf8')
  await until('the drive is writable', () => drive.fs.writeFile('/thesis', 'good').then(() => true))
  await drive.runBackup('usb')
  await drive.fs.writeFile('/thesis', 'ruined')
  await drive.sync()

  const { copy: kept, isIsolated } = await restored(t, key, { address: target.address })
  t.ok(isIsolated)
  await until('the status has the choices', async () => JSON.stringify(await kept.status()).includes('devices rejoin'))
  t.is(await codeOf(() => kept.removeDevice(FORMER_MEMBERS, { isForced: true })), 'EBUSY')
  t.is(await codeOf(() => kept.moveOrder({ force: true })), 'USAGE')
  await kept.moveOrder({ address: `${cluster}/restored`, force: true })
  await kept.removeDevice(FORMER_MEMBERS)
  await until('the restored drive is writable', () => writeRandom(kept, '/later', 100))
  t.is(await textIn(kept), 'good')

  await drive.fs.writeFile('/thesis', 'the earlier device goes on')
  const { copy: rejoined } = await restored(t, key, { address: target.address })
  await rejoined.rejoinDevices()
  await until('it has caught up', async () => (await textIn(rejoined)) === 'the earlier device goes on')
})
