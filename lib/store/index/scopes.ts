/**
 * Declares, for every table of the index and every key of `meta`, whom it belongs to. That decides what becomes of it
 * when a device joins or resyncs, and so gets a new index:
 *
 *   drive    comes with the snapshot of another device
 *   device   is carried over from the former index
 *   index    starts empty: it describes one index, or is derived again
 *
 * A key that says something about a table, such as that it is complete, must have the scope of that table.
 */
import type { Meta } from './meta.js'

export type Scope = 'drive' | 'device' | 'index'

/** The `drive` keys are part of the snapshot format. Older versions reject a snapshot with any other key. */
export const META_SCOPE: Record<keyof Meta, Scope> = {
  ...all('drive', 'base_key', 'shared', 'name', 'order', 'creator_uid', 'creator_gid', 'locks'),
  ...all('drive', 'history_on', 'history_first', 'history_from'),

  ...all(
    'device',
    'drive',
    'device_name',
    'quorum_cluster',
    'quorum_era',
    'history_peaks',
    'history_clock',
    'history_keepers',
  ),
  ...all('device', 'peers', 'port', 'addresses', 'seen', 'traffic'),
  ...all('device', 'cache_bytes', 'cache_since', 'scrub', 'scrub_rate', 'plan', 'plan_since', 'handed_over'),
  ...all(
    'device',
    'backend_now',
    'backend_cache',
    'backend_tag',
    'backups',
    'from_backup',
    'backup_copy_ms',
    'backup_damage',
  ),
  ...all('device', 'anew_at', 'anew_times', 'copy_of', 'copy_ms', 'isolation', 'rejoined', 'joined_by_key'),
  ...all('device', 'anchor_unproven', 'device_versions', 'isolation_enrolled', 'mailboxes', 'intents_skipped'),

  ...all('index', 'index_version', 'index_at', 'opened', 'finished', 'joining', 'from_keeper', 'nearest_times'),
  ...all(
    'index',
    'incarnation',
    'redo_session',
    'redo_writes',
    'intents',
    'held_ops',
    'recovered',
    'lineage',
    'shared_seq',
    'predates_sharing',
  ),
  ...all(
    'index',
    'history_cut',
    'history_cut_for_space',
    'history_failed_saves',
    'factor_dirs',
    'lacking_plan',
    'checked_anew_at',
  ),
  ...all('index', 'scrub_problems', 'snapshot_damaged', 'lost_rows'),
  ...all('index', 'anew', 'another', 'formerly', 'trusts_removed', 'from_rejoin', 'snapshot_view'),
  ...all(
    'index',
    'git_tips',
    'git_checkouts',
    'git_indexes',
    'comparisons',
    'repair_from',
    'settling_to',
    'repack_scanned_ms',
  ),
  ...all('index', 'git_packs', 'git_notable', 'folder_versions', 'mixed_folders', 'forked_logs', 'reviewed'),
  ...all('index', 'shown_folders', 'traded_nodes'),
  // These refer to inodes, so lib/join/carry-clones.ts translates them.
  ...all('index', 'unsent_writes', 'doubtful_lines', 'kept_files'),
}

/** lib/replica/snapshot/tables.ts sends the `drive` tables, and lib/join/resync.ts carries the `device` tables. */
export const TABLE_SCOPE = {
  ...all('drive', 'incarnation', 'inode', 'dentry', 'extent', 'xattr', 'symlink', 'orphan', 'alias', 'conflict'),
  ...all('drive', 'author', 'placed', 'seen', 'appended', 'log', 'log_head', 'dropped_hash', 'device', 'aside'),
  ...all(
    'drive',
    'history',
    'history_extent',
    'history_fact',
    'history_permission',
    'block',
    'block_place',
    'stamp',
    'record_file',
    'record',
  ),
  ...all('drive', 'repack', 'repack_source', 'journal_pair'),
  // These two are mixed: the locations of chunks belong to the device, and each key has its own scope.
  ...all('drive', 'chunk', 'meta'),

  ...all('device', 'chunk_inline', 'chunk_bad', 'pin', 'pinned_name', 'backend', 'object', 'membership', 'fork'),
  ...all('device', 'rival'),

  ...all('index', 'counter', 'retired', 'arrival', 'former', 'chunk_use', 'lacking', 'factor_dir', 'chunk_factor'),
  ...all('index', 'report', 'heard', 'met', 'rescued', 'conflict_base', 'notice'),
  // A resync reads these in the former index, to find the changes that it must reapply.
  ...all('index', 'parted', 'in_common', 'dropped_attribute', 'guarded'),
  // Only a storage device has these, and it keeps its index.
  ...all('index', 'snapshot', 'snapshot_piece'),
}

type Tables = typeof TABLE_SCOPE
export type TableOf<S extends Scope> = { [T in keyof Tables]: Tables[T] extends S ? T : never }[keyof Tables]

function all<S extends Scope, Name extends string>(scope: S, ...names: Name[]): Record<Name, S> {
  return Object.fromEntries(names.map((name) => [name, scope])) as Record<Name, S>
}

/** The scope of any key, including those with a prefix (see MetaKey) and those that a later version has written. */
export function scopeOf(key: string): Scope {
  if (Object.hasOwn(META_SCOPE, key)) return META_SCOPE[key as keyof Meta]
  return key.startsWith('building:') ? 'index' : 'device'
}
