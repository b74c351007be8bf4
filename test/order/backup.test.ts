/** A backup restores a drive in every ordering mode, after its devices and its cluster are lost. */
import test, { type Assert } from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { backedUpDrive, describe, restored, restoredTree, writeRandom } from '../helpers/backups.js'
import { ORDER as CHAIN } from '../helpers/chain.js'
import { EtcdCluster, HAS_ETCD } from '../helpers/etcd.js'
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
