/**
 * Keys of the index's table `meta`, whose values are numbers, strings or bytes. The compiler rejects other keys, and
 * keys without a scope in scopes.ts.
 */
export interface Meta {
  /** INDEX_VERSION, plus WITH_BACKEND while segments may be in a back end. */
  index_version: number
  /** When SQLite's write-ahead log was created. */
  opened: number
  /** 1: the creation of the store has finished. */
  finished: number
  /** 1: the metadata of a joined drive has not arrived yet. */
  joining: number
  /** Inode number and birth time (ms) of the index file. If they change, the store was restored or copied. */
  index_at: string

  /** The drive's id. */
  drive: Buffer
  /** The drive's order: `causal`, `chain...` or another one. */
  order: string
  name: string
  /** The owner of the root directory. */
  creator_uid: number
  creator_gid: number

  device_name: string
  /** Local index of the incarnation that this device writes. */
  incarnation: number

  /** Identifies the valid records in the redo file. */
  redo_session: Buffer
  /** Writes in the redo file that are in no op yet (lib/log/journaled-writes.ts), JSON. */
  redo_writes: string
  /** What the last commit says about the intent ring (lib/log/intents/note.ts), JSON. */
  intents: string
  /** The paths whose changes a replay has skipped (lib/vfs/skipped-changes.ts), sealed. */
  intents_skipped: Buffer
  /** The ops that a hold has taken back (lib/replica/held-ops.ts), sealed. */
  held_ops: Buffer
  /** Ops that were recovered from the redo file after the last 16 crashes, JSON. */
  recovered: string
  /** The local indexes of the logs that rollovers have led through, ending with the current one, JSON. */
  lineage: string

  /** 1: other devices take part. */
  shared: number
  /** The greatest key of a final entry. On a quorum drive, the position of the last call. */
  base_key: number
  /** A version vector. The entries up to it are final, even if the table `placed` still has some of them. */
  settling_to: Buffer
  /** When all files were last searched for ranges to repack. */
  repack_scanned_ms: number
  /** The end of this device's log when the drive was first shared. */
  shared_seq: number
  /** 1: the store was restored to a state from before the drive was shared. */
  predates_sharing: number
  /** The holders of locks, on a quorum drive, JSON. */
  locks: string
  /** The files whose writes found no majority before a stop (lib/order-services/unsent-writes.ts), sealed. */
  unsent_writes: Buffer
  /** The lines that a resync has not reapplied, because the drive may have them (lib/join/doubtful-lines.ts), sealed. */
  doubtful_lines: Buffer
  /** The files that only this read-only device had before a resync (lib/join/kept-files.ts), sealed. */
  kept_files: Buffer
  /** The cluster that decides the order. */
  quorum_cluster: string
  /** An era that this device has begun (lib/order/quorum/era.ts), JSON. */
  quorum_era: string

  /** 1: history is kept. The next two are the step and the time (ms) from which it is complete. */
  history_on: number
  history_first: number
  history_from: number
  /** The time (ms) of the newest change that was cut from the automatic history: for any reason, and for lack of space. */
  history_cut: number
  history_cut_for_space: number
  /** The largest size of the drive on each recent day, JSON. */
  history_peaks: string
  /** The last reading of the clock, and its recent jumps, JSON. */
  history_clock: string
  /** The files that a save has emptied before it found the disk full, JSON. */
  history_failed_saves: string
  /** On a storage device: how much history the other devices have, JSON. */
  history_keepers: string

  /** Configured peer addresses, JSON, and the TCP port that was used last. */
  peers: string
  port: number
  /** Known addresses of devices, and when they were learned, JSON. */
  addresses: string
  /** When each device was last connected, JSON. */
  seen: string
  /** The pause and the bandwidth limits (lib/traffic/traffic-rules.ts), JSON. */
  traffic: string

  /** Size limit of the cache; 0: no cache. */
  cache_bytes: number
  /** Since when this device may evict chunks, ms. */
  cache_since: number
  /** State of lib/maintenance/scrub.ts, JSON. */
  scrub: string
  /** Rate of the background scrub in bytes per second; 0: off. */
  scrub_rate: number

  /** 1: the table `factor_dir` is complete. */
  factor_dirs: number
  /** Digest of the plan that the table `lacking` is for; empty while it is being filled. */
  lacking_plan: Buffer
  /** On a storage peer: the plan that it received, and when, ms. */
  plan: Buffer
  plan_since: number
  /** The log positions and the other devices' reports at the last time that nothing was only on this device, JSON. */
  handed_over: string

  /** Id of the back end that segments are moved to; 0: this disk. */
  backend_now: number
  /** Size limit of the local copies of segments, in bytes. */
  backend_cache: number
  /** Prefix of the names of this store's objects. */
  backend_tag: string

  /** The backups of this device (lib/backup/plan.ts), JSON. */
  backups: string
  /** The mailboxes of this device (lib/mailbox/mailbox.ts), JSON. */
  mailboxes: string
  /** 1: the store was restored from a backup, and the devices that the drive had then are not set aside yet. */
  from_backup: number
  /** The store is a read-only copy of the backup from this time (ms), and never uses the network. */
  backup_copy_ms: number
  /** The packs in which the restore of this store has found damage, one name per line. */
  backup_damage: string
  /** The problems that the last scrub has found in the index and the logs, JSON. */
  scrub_problems: string
  /** What a rebuilt index lacks (lib/store/index/lost-rows.ts), JSON. */
  lost_rows: string
  /** 1: the snapshot of this storage device is damaged, and waits to be replaced. */
  snapshot_damaged: number
  /** The tag of the restored store that this device belongs with (lib/membership/isolation.ts). Empty if there is none. */
  isolation: Buffer
  /** 1: that isolation has ended with a resync. */
  rejoined: number
  /** 1: this index came with such a resync. */
  from_rejoin: number
  /** The keys, in hex, of the devices that this one has enrolled while it was isolated. */
  isolation_enrolled: string
  /** 1: the store has joined with a key, and takes its isolation from the first device that it meets. */
  joined_by_key: number
  /** 1: this index may be filled from the snapshot of a removed device. */
  trusts_removed: number
  /** On a storage device: see lib/swarm/snapshots/kept-side.ts. */
  snapshot_view: Buffer
  /** 1: nothing proves yet that the members know the secret that this store's key names (lib/membership/membership.ts). */
  anchor_unproven: number
  /** The versions of dfs that other devices run (lib/replica/members/device-versions.ts), JSON. */
  device_versions: string

  /** 1: the metadata came from a storage peer. */
  from_keeper: number
  /** 1: a resync is not complete. The next two are the time of the last resync (ms) and the number of recent ones. */
  anew: number
  anew_at: number
  anew_times: number
  /** Up to release 1.2: the value of `anew_at` when `dropCarriedKeys` last ran. */
  checked_anew_at: number
  /** In a copied store: its former device keys. `another` is 1 until it has met other devices. */
  formerly: Buffer
  another: number
  /** The device that this store was copied from, and when the copy began to run on its own, ms. */
  copy_of: Buffer
  copy_ms: number
  /** Up to release 1.2, 1: timestamps that were out of range have been replaced. */
  nearest_times: number
  /** JSON: the tips that lib/git/ref-keeper.ts still has to look at. */
  git_tips: string
  /** JSON: the checkouts that lib/git/checkouts.ts has to examine. */
  git_checkouts: string
  /** JSON: the state of lib/git/arriving-packs.ts. */
  git_packs: string
  /** JSON: two lists of lib/vfs/folder-list.ts. */
  git_notable: string
  folder_versions: string
  /** JSON: the state of lib/whole-folders/closed-mixtures.ts. */
  mixed_folders: string
  /** JSON: the versions of folders that this device shows at a path which they have lost (lib/whole-folders/folder-views.ts). */
  shown_folders: string
  /** JSON: the numbers under which kept mounts know the inodes of saved versions (lib/vfs/views/node-numbers.ts). */
  traded_nodes: string
  /** JSON: for each log, the last entry that lib/offline-work/ is known to have reviewed. */
  reviewed: string
  /** After a resync, until lib/local/local-folders.ts has read it: the ids of the logs whose inode numbers may have changed their meaning. */
  forked_logs: Buffer
  /** JSON: the git directories that lib/local/tracked-folders.ts watches. */
  git_indexes: string
  /** The results of comparing trees (lib/maintenance/comparison/tree-checks.ts), sealed JSON. */
  comparisons: Buffer
  /** The key, in hex, of the device whose tree is to replace this one. */
  repair_from: string
}

/**
 * `building:NAME`: the folder in which a copy is being made under the temporary name NAME. `own_FIELD`: a setting of
 * this device that was passed to `dfs join`, kept until the drive's settings have it.
 */
export type MetaKey = keyof Meta | `building:${string}` | `own_${string}`
export type MetaValue<Key extends MetaKey> = Key extends keyof Meta ? Meta[Key] : string | number | Buffer
