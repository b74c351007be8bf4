/** Opens a store without a daemon, connects it to the other devices, and withdraws it from its drive. */
import type { NetworkConfig } from '../../config.js'
import { openStore } from '../../open-store.js'
import { hasBackend, ObjectTable } from '../../store/object-table.js'
import type { Database } from '../../store/index/database.js'
import { ServedNetwork } from '../network.js'
import { MustReopen, Withdrawal, type WithdrawalOptions, type Withdrawn } from './withdrawal.js'

export interface LeaveDriveOptions extends WithdrawalOptions {
  passphrase: () => Promise<Buffer>
  /** Undefined if there is no device to connect to. */
  network: NetworkConfig | undefined
  onNotice(text: string): void
}

/** The objects of a store in one back end. They all have names that begin with one of the `prefixes`. */
export interface LeftObjects {
  address: string
  prefixes: string[]
  objects: number
  bytes: number
}

/** Closes the store again, and deletes nothing. Throws like `openStore` and `Withdrawal.run`. */
export async function leaveDrive(
  store: string,
  { passphrase, network, ...options }: LeaveDriveOptions,
): Promise<Withdrawn & { leftObjects: LeftObjects[] }> {
  const onNotice = (text: string): void => options.onNotice(text)
  let device = await openStore(store, { passphrase })
  try {
    for (;;) {
      const withdrawal = new Withdrawal(device, options)
      if (network) await ServedNetwork.start(device, network, { onNotice, anyPort: true })
      try {
        return { ...(await withdrawal.run()), leftObjects: objectsOf(device.db) }
      } catch (error) {
        if (!(error instanceof MustReopen)) throw error
      }
      device = await device.reopen()
    }
  } finally {
    await device.close()
  }
}

function objectsOf(db: Database): LeftObjects[] {
  if (!hasBackend(db)) return []
  const table = new ObjectTable(db)
  const all = table.all()
  return table.backends().flatMap(({ id, address }) => {
    const own = all.filter(({ backend }) => backend === id)
    const prefixes = [...new Set(own.map(({ name }) => name.slice(0, name.indexOf('/') + 1)))]
    const bytes = own.reduce((sum, object) => sum + object.bytes, 0)
    return own.length > 0 ? [{ address, prefixes, objects: own.length, bytes }] : []
  })
}
