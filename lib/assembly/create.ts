/** Creates a new drive in an empty store. */
import { mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { fail } from '../errors.js'
import { DriveKeys } from '../keys/derive.js'
import { chosenDeviceName } from '../keys/device-name.js'
import { createDevice } from '../keys/device.js'
import { createKeyFile, type PassphraseCost } from '../keys/keyfile.js'
import { setOwnIncarnation } from '../log/log.js'
import { checkOrder } from '../order/engines.js'
import { checkNewSettings, foundOrder } from '../order-services/services-of.js'
import { Database } from '../store/index/database.js'
import type { Meta } from '../store/index/meta.js'
import { StoreLock } from '../store/lock.js'
import { clearUnfinished, isStore, openSegments, syncPath } from '../store/segments/directory.js'
import { SETTINGS } from '../tree/settings.js'
import { Lifetime } from '../util/lifetime.js'
import { Warnings } from '../util/warnings.js'
import { assemble, start, type AssemblyOptions, type Parts } from './assemble.js'
import { openDisk } from './disk.js'
import { systemPlatform } from './platform.js'
import type { FaultLog } from '../faults/fault-log.js'

export interface CreateOptions extends Pick<AssemblyOptions, 'sequencer' | 'aside' | 'graceMs'> {
  name?: string
  /** 'causal' (the default), 'raft', 'chain', or the address of an etcd cluster. Fixed for the life of the drive. */
  order?: string
  passphrase?: Buffer
  /** The cost of deriving a key from the passphrase. The default suits a passphrase that a person has chosen. */
  passphraseCost?: PassphraseCost
  /** The owner of the root directory. The default is the current user. */
  uid?: number
  gid?: number
  /** The first values of the settings with these names (docs/reference/settings.md). The others have their defaults. */
  replication?: string
  /** Only for drives whose changes are merged. */
  locks?: string
  retention?: string
  lateFiles?: string
  wholeFolders?: string
  setAside?: string
  previews?: string
  uploadCopies?: string
  owners?: string
  /** Internal: the store of the local folders uses the log of its drive. */
  faultLog?: FaultLog
}

const FIRST_SETTINGS = [
  ['replication', 'replication'],
  ['locks', 'locks'],
  ['retention', 'retention'],
  ['lateFiles', 'late-files'],
  ['wholeFolders', 'whole-folders'],
  ['setAside', 'set-aside'],
  ['previews', 'previews'],
  ['uploadCopies', 'upload-copies'],
  ['owners', 'owners'],
] as const

/** Throws STORE_EXISTS, STORE_LOCKED, or USAGE for an unknown order or a bad setting. */
export async function createDrive(storeDir: string, options: CreateOptions): Promise<Parts> {
  const {
    order = 'causal',
    name = '',
    passphrase,
    uid = process.getuid?.() ?? 0,
    gid = process.getgid?.() ?? 0,
  } = options
  checkOrder(order)
  const settings = FIRST_SETTINGS.flatMap(([option, setting]) =>
    options[option] === undefined ? [] : { setting, value: options[option] },
  )
  for (const { setting, value } of settings) SETTINGS[setting].normal(value)
  checkNewSettings(
    order,
    settings.map(({ setting }) => setting),
  )
  const deviceName = chosenDeviceName()
  const dir = resolve(storeDir)
  if (isStore(dir))
    throw fail('STORE_EXISTS', `a drive already exists in ${dir}; choose a different folder with --store`)
  syncPath(dir, mkdirSync(dir, { recursive: true, mode: 0o700 }) ?? dir)
  const lock = StoreLock.acquire(dir)
  const life = new Lifetime()
  life.defer('release', () => lock.release())
  return life.open(async () => {
    clearUnfinished(dir)
    const platform = systemPlatform(dir, undefined, options.faultLog)
    const [keys, device, warnings] = [DriveKeys.create(), createDevice(), new Warnings()]
    const founding = await foundOrder(
      order,
      { dir, keys, device, timers: platform.timers, warnings, life },
      options.sequencer,
    )
    const db = life.own('disk', Database.create(join(dir, 'index.db')))
    const meta = {
      drive: keys.driveId,
      order,
      creator_uid: uid,
      creator_gid: gid,
      name,
      device_name: deviceName,
    } satisfies Partial<Meta>
    for (const [key, value] of Object.entries(meta)) db.setMeta(key as keyof Meta, value)
    setOwnIncarnation(db, device)
    const store = life.own('disk', openSegments(dir, keys.driveId))
    const parts = assemble(openDisk(platform, { dir, keys, device, db, store }, life, warnings), {
      ...options,
      founding,
    })
    const { space, tree, journal } = parts
    start(parts)
    await space.refill()
    tree.makeRoot(uid, gid, platform.clock.now())
    tree.rows.setAuthor(1, parts.replica.deviceName)
    parts.order.found(() => {
      for (const { setting, value } of settings) parts.settings.set(setting, value)
    })
    journal.touched()
    await journal.durable()
    // Until `finished` is set, a store without a key file may be created again. After that it is left alone.
    await createKeyFile(join(dir, 'keys'), {
      keys,
      device,
      ...(passphrase && { passphrase, cost: options.passphraseCost }),
    })
    db.setMeta('finished', 1)
    journal.touched()
    await journal.durable()
    parts.order.connect()
    return parts
  })
}
