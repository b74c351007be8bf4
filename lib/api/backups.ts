/** Backups of a drive: docs/reference/backups.md. Each device has its own list of backups. */
import type { OnProgress, Progress } from './basics.js'

/** How many days, weeks and months keep their last set. */
export interface BackupKeep {
  daily: number
  weekly: number
  monthly: number
}

export interface AddBackupOptions {
  /** The target, as the URL of a back end: `file:///FOLDER`, `s3://BUCKET/PREFIX?...` or `plugin:PACKAGE`. */
  address: string
  /** As for `setBackend`. They are stored encrypted. */
  credentials?: Readonly<Record<string, string>>
  /** The interval at which the daemon runs the backup; null: never. The default is one day. */
  everyMs?: number | null
  /** How often the daemon verifies a share of the data after a scheduled run; null: never. The default is one week. */
  checkEveryMs?: number | null
  /** The defaults are 7, 4 and 12, or what the target has been keeping if that is more. */
  keepDaily?: number
  keepWeekly?: number
  keepMonthly?: number
  /**
   * Never delete anything from the target. Cannot be combined with the three options above. Without them, it is the
   * default for a target that has been keeping all sets, or whose retention is unknown.
   */
  keepAll?: boolean
  /** Use the target even if another device writes to it. The backups of that device then fail. */
  takeOver?: boolean
}

export interface BackupStatus {
  name: string
  address: string
  /** Null if the backup runs only on request. */
  everyMs: number | null
  /** Null if all sets are kept. */
  keep: BackupKeep | null
  /** The target is known to have had the drive as it was at this time. Null before the first successful run. */
  lastSuccessMs: number | null
  /** Null if the last run succeeded. */
  failure: { atMs: number; message: string } | null
  /** No run has succeeded for the interval plus a margin: the interval again, but at most one day. */
  isOverdue: boolean
  /** Null if the backup is checked only on request. */
  checkEveryMs?: number | null
  /** The time of the newest set, if that is incomplete. */
  incompleteMs?: number
  /** Set if a check has found damage, and since then no run has succeeded and no check has passed. */
  isDamaged?: true
  /** The number of sets that a check has found to be damaged, until they are repaired or expire. */
  damagedSets?: number
  /** Set if the target had no set when it was last seen, although a run has succeeded. */
  isEmpty?: true
  /** Set if the target is a folder on the same disk as the store. */
  isOnStoreDisk?: true
  /** Set if the target is a folder on another file system that a restart erases, such as a tmpfs. */
  isInMemory?: true
  /** The number of sets that have disappeared from the target, until a check has reported them and a run has followed. */
  missingSets?: number
  /** The sets with `isAhead`, oldest first. Absent if there are none. */
  aheadSets?: BackupSet[]
  /** What the last run has left out. */
  leftOut?: LeftOutChanges | undefined
  /** Set if a key has been issued since the last run on one of the backup's disks. That key cannot restore the disk. */
  lacksKey?: true
  /** With `lacksKey`, once one disk has run: the other disks, each with the time of its newest set. */
  disksWithoutKey?: { lastSetMs: number }[]
  /** Null unless a run or a check is in progress. */
  progress: Progress | null
}

/** Changes of other devices that were known, but had not reached this device when a set was taken. */
export interface LeftOutChanges {
  /** The names of the connected devices that had them. */
  devices: string[]
  /** They were waiting for space on the disk of the store. */
  isDiskFull: boolean
}

/** The state of the drive at one moment, in a target. */
export interface BackupSet {
  id: string
  timeMs: number
  /** Set if the contents of some files were unavailable when the set was written. */
  isIncomplete?: true
  /** Set if it has changes that this device lacks. It does not expire until they arrive, or it is released. */
  isAhead?: true
}

export interface BackupContents {
  /** Oldest first. */
  sets: BackupSet[]
  /** The size of everything that this drive has in the target. */
  storedBytes: number
}

export interface BackupPreview {
  /** The retention that the backup would have. Null if all sets are kept. */
  keep: BackupKeep | null
  /** The number of sets in the target. */
  sets: number
  /** The sets that the runs of the next day would delete. Empty if the backup's present options delete them all too. */
  expiring: BackupSet[]
}

export interface BackupReport {
  /** The newest set. */
  set: BackupSet
  /** True if no set was written, because the drive has not changed since the newest one. */
  isUnchanged: boolean
  writtenBytes: number
  removedSets: number
  freedBytes: number
  leftOut?: LeftOutChanges
}

export interface BackupCheck {
  /** A set is damaged if it uses one of the objects in `problems`. */
  sets: (BackupSet & { isDamaged: boolean })[]
  /** `object` is the name of the object in the target. Empty if the backup has sets, and they are intact. */
  problems: { object: string; problem: string }[]
  /** Damaged or missing packs that are not in `problems`, because later runs have uploaded their data again. */
  repaired?: string[]
  /** Up to 200 files whose contents are damaged in at least one set. */
  paths: string[]
  readBytes: number
}

/**
 * Calls that name a backup throw ENOENT if there is no such backup. Calls that access the target throw ENOSPC if it is
 * full, EACCES if it refuses the credentials, and EIO if it is unreachable or not mounted.
 */
export interface BackupsApi {
  /** The backups of this device. Does not access their targets. */
  backups(): Promise<BackupStatus[]>
  /**
   * Tests and prepares a target. Adding a backup again with the same target replaces its options. Throws EEXIST if the
   * name or the target is in use, and KEY_KIND without the full key. `notices` are remarks for the user.
   */
  addBackup(name: string, options: AddBackupOptions): Promise<{ notices: string[] }>
  /** Tells what `addBackup` would mean for the sets in the target, without changing the backup or its sets. */
  previewBackup(name: string, options: AddBackupOptions): Promise<BackupPreview>
  /** Forgets a backup, and cancels it if it is running. The target is not changed. */
  removeBackup(name: string): Promise<void>
  /** Lets these `aheadSets` expire like any other set. Throws ENOENT for other ids. The target is not accessed. */
  releaseBackupSets(name: string, ids: string[]): Promise<void>
  backupSets(name: string): Promise<BackupContents>
  /**
   * Writes a set with all changes that this device had before the call, and removes expired sets. If the contents of a file are
   * unavailable, it writes an incomplete set with everything else, and throws EIO.
   */
  runBackup(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<BackupReport>
  /**
   * Verifies that all sets are complete. With `data`, it also reads and verifies all their contents. The next run
   * writes damaged data again.
   */
  checkBackup(
    name: string,
    options?: { data?: boolean },
    onProgress?: OnProgress,
    signal?: AbortSignal,
  ): Promise<BackupCheck>
}
