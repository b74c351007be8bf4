/** Keys of the table `meta` in the index, whose values are numbers, texts or bytes. The compiler refuses others. */
export interface Meta {
  /** INDEX_VERSION, and WITH_BACKEND more while segments may lie in a back end. */
  index_version: number
  /** When SQLite's log was made. */
  opened: number
  /** 1: the store was made whole. */
  finished: number
  /** 1: the metadata of a joined drive is not here yet. */
  joining: number
  /** Inode number and birth time (ms) of the index file: with another one the store was restored or copied. */
  index_at: string

  /** The drive's id. */
  drive: Buffer
  /** `causal`, `chain...`, or what else decides. */
  order: string
  name: string
  /** The owner of its root. */
  creator_uid: number
  creator_gid: number

  device_name: string
  /** Local index of the incarnation that this device writes. */
  incarnation: number

  /** Which records of the redo file count. */
  redo_session: Buffer
  /** Writes of the redo file that no op has (lib/log/journaled-writes.ts), JSON. */
  redo_writes: string
  /** Ops that were recovered from it, of the last 16 crashes, JSON. */
  recovered: string

  /** 1: other devices take part. */
  shared: number
  /** The greatest key of a final entry; where a quorum decides, the place of the last call. */
  base_key: number
  /** The end of the own log when the drive was first shared. */
  shared_seq: number
  /** 1: the store was put back to a state before that. */
  predates_sharing: number
  /** Who holds which lock, where a quorum decides. */
  locks: Buffer
  /** The cluster that decides. */
  quorum_cluster: string
  /** An era that this device has begun (lib/order/quorum/era.ts), JSON. */
  quorum_era: string

  /** 1: history is kept; from which step and time (ms) on it is complete. */
  history_on: number
  history_first: number
  history_from: number

  /** Given addresses, JSON; the last TCP port. */
  peers: string
  port: number
  /** Where devices may be reached, and since when that is known, JSON. */
  addresses: string
  /** When devices were connected last, JSON. */
  seen: string

  /** 0: no cache. */
  cache_bytes: number
  /** Since when this device may let go of chunks, ms. */
  cache_since: number
  /** lib/maintenance/scrub.ts, JSON. */
  scrub: string
  /** Bytes a second in the background; 0: off. */
  scrub_rate: number

  /** 1: the table `factor_dir` is complete. */
  factor_dirs: number
  /** Digest of the plan that the table `lacking` is for; empty while it is being filled. */
  lacking_plan: Buffer
  /** Of a storage peer: the plan that it was given, and when, ms. */
  plan: Buffer
  plan_since: number
  /** The ends of the logs, and the reports of others, when nothing was on this device alone, JSON. */
  handed_over: string

  /** Number of the back end that segments go to; 0: this disk. */
  backend_now: number
  /** What copies on this disk may take. */
  backend_cache: number
  /** Begins the names of this store's objects. */
  backend_tag: string

  /** 1: the metadata came from a storage peer. */
  from_keeper: number
  /** 1: a resync is not complete; when the last one was, ms, and how many there were of late. */
  anew: number
  anew_at: number
  anew_times: number
  /** Of a store that was copied: keys of the devices that it was, and 1 until it has met others. */
  formerly: Buffer
  another: number
  /** The device that it was copied from, and when it began to go on without that one, ms. */
  copy_of: Buffer
  copy_ms: number
  /** 1: times outside of the limit were replaced. */
  nearest_times: number
}

/**
 * `building:NAME`: the folder in which a copy is being made under the temporary name NAME. `own_FIELD`: what was said of this device at
 * `dfs join`, until the settings of the drive have it.
 */
export type MetaKey = keyof Meta | `building:${string}` | `own_${string}`
