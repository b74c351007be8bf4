/** The metadata layer: the tree, the log, the order of changes, and the devices of the drive. */
import { finishResync } from '../join/resync.js'
import type { Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import type { DriveEngine } from '../order/engine.js'
import { engineOf } from '../order/engines.js'
import { Inbox } from '../replica/inbox.js'
import { DeviceVersions } from '../replica/members/device-versions.js'
import type { Members } from '../replica/members/members.js'
import { Replica, type ReplicaParts } from '../replica/replica.js'
import { treeSealer } from '../tree/sealer.js'
import type { Settings } from '../tree/settings.js'
import type { Tree } from '../tree/tree.js'
import { ownJournal, type Disk } from './disk.js'
import { RecordUpgrade } from '../removal/record-upgrade.js'

export type MetadataOptions = Pick<ReplicaParts, 'aside' | 'stating' | 'keepLogBytes'>

export interface Metadata {
  /** This device's copy of the metadata. The next six are its parts. */
  readonly replica: Replica
  readonly tree: Tree
  readonly log: Log
  readonly journal: Journal
  readonly engine: DriveEngine
  readonly members: Members
  readonly settings: Settings
  readonly deviceVersions: DeviceVersions
  readonly inbox: Inbox
}

export function openMetadata(disk: Disk, { aside, stating, keepLogBytes }: MetadataOptions): Metadata {
  const { platform, life, db, keys, store, timers } = disk
  const replica = new Replica({
    ...disk,
    aside,
    stating,
    keepLogBytes,
    sealer: treeSealer(keys),
    makeEngine: engineOf(db),
  })
  const { tree, log, journal, engine, members, settings } = replica
  ownJournal(disk, journal)
  life.own('order', engine)
  life.defer('network', () => replica.stop())
  const deviceVersions = new DeviceVersions({ ...disk, log, journal, members })
  life.own('network', new RecordUpgrade({ ...disk, replica }))
  const inbox = new Inbox({ keys, replica, timers, tasks: disk.tasks })

  store.segmentRemoved.on(() => tree.rows.contentChanges(0))
  let noting = Promise.resolve()
  replica.localLog.renewed.on((id) => {
    noting = Promise.all([noting, journal.settle()])
      .then(() => platform.noteIncarnation(id))
      .catch((error: Error) => {
        if (!journal.stopped) process.emitWarning(`cannot update the key file: ${error.message}`)
      })
  })
  life.defer('disk', () => noting)
  return { replica, tree, log, journal, engine, members, settings, deviceVersions, inbox }
}

/** Call it after crash recovery. */
export function startMetadata(parts: Disk & Metadata): void {
  const { platform, db, replaced, replica, journal } = parts
  replica.start(
    replaced &&
      (() => {
        replaced()
        journal.touched('derived')
      }),
  )
  parts.membership.reconcile()
  finishResync({ ...parts, former: platform.formerIndex(db) })
  // An index that was filled from a snapshot has not counted the references of its automatic history yet.
  replica.history.isOn()
}
