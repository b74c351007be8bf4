/**
 * Checks that devices with the same entries have the same tree. Both checks read the committed state of the stores, so
 * they do not disturb a running device.
 *
 *   assertSameTrees   for devices that are in sync; it fails unless it has compared all of them
 *   checkAgreement    for a teardown, which stops devices at any moment; it compares those that happen to be in sync
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Epoch } from '../../lib/keys/epochs.js'
import { openKeyFile, type KeyFileContents } from '../../lib/keys/keyfile.js'
import { digestTree, stateOf } from '../../lib/maintenance/comparison/tree-digest.js'
import { openEpochs } from '../../lib/membership/epoch-secrets.js'
import { identitiesOf } from '../../lib/membership/identities.js'
import { loadRecords } from '../../lib/membership/record-table.js'
import { connect } from '../../lib/store/index/connect.js'
import type { Database, Db } from '../../lib/store/index/database.js'
import { until, type UntilOptions } from './until.js'

interface Tree {
  store: string
  /** Identifies the drive, and the entries that the store has applied. */
  entries: string
  buckets: Uint8Array
}

/** The errors of the stores that tests leave on purpose, or by killing a daemon. */
const LEFT_UNREADABLE = new Set([
  // The key file is locked, damaged or discarded.
  'PASSPHRASE_NEEDED',
  'STORE_DAMAGED',
  'STORE_MISSING',
  // The daemon was killed while it created an index, which left a rollback journal.
  'SQLITE_READONLY_ROLLBACK',
])

/** The first tree that a teardown has seen for each value of `entries`. */
const known = new Map<string, Tree>()
const exempt = new Set<string>()

/** Exempts a store from `checkAgreement`, because the test changes its tree on purpose. */
export function mayDiffer(store: string): void {
  exempt.add(store)
}

/** Whether the stores have applied the same entries. */
export function haveSameEntries(stores: string[]): boolean {
  return new Set(stores.map(entriesOf)).size <= 1
}

/** Identifies the entries that a store has applied. */
export function entriesOf(store: string): string {
  return readIndex(store, stateOf)
}

/**
 * Waits for a moment in which all stores have the same entries, and compares each tree with the first. Throws if a tree
 * differs, or if any store could not be compared.
 */
export async function assertSameTrees(stores: string[], options?: UntilOptions): Promise<void> {
  const [first, ...others] = new Set(stores)
  if (others.length === 0) throw new Error('a comparison of trees needs at least two stores')
  const comparablePairs = async (): Promise<[Tree, Tree][]> => {
    const [ours, ...theirs] = await Promise.all([first, ...others].map(treeOf))
    const pairs = theirs.flatMap((tree): [Tree, Tree][] =>
      ours && tree?.entries === ours.entries ? [[ours, tree]] : [],
    )
    if (pairs.length === others.length) return pairs
    throw new Error(`only ${pairs.length} of ${others.length} comparisons are possible`)
  }
  for (const pair of await until('all stores have the same entries', comparablePairs, options)) compare(...pair)
}

/** Throws if an earlier store of this process had the same entries and another tree. */
export async function checkAgreement(store: string): Promise<void> {
  if (exempt.has(store)) return
  const tree = await treeOf(store).catch((error: Error & { code?: string }) => {
    if (!LEFT_UNREADABLE.has(error.code ?? '')) throw error
  })
  if (!tree) return
  const first = known.get(tree.entries)
  if (first) compare(first, tree)
  else known.set(tree.entries, tree)
}

function compare(one: Tree, other: Tree): void {
  if (Buffer.compare(one.buckets, other.buckets) !== 0)
    throw new Error(`${one.store} and ${other.store} have applied the same entries, but have different trees`)
}

/** Returns undefined if the store has no tree that must equal those of other devices. */
async function treeOf(store: string): Promise<Tree | undefined> {
  if (!existsSync(join(store, 'index.db'))) return undefined
  const keyFile = await openKeyFile(join(store, 'keys'))
  const { keys } = keyFile
  if (!keys.canRead) return undefined
  return readIndex(store, (sql) => {
    if (!isSharedAndComplete(sql)) return undefined
    addLaterEpochs(sql, keyFile)
    const { state, buckets } = digestTree(sql, keys)
    return { store, entries: `${keys.driveName} ${state}`, buckets }
  })
}

/** The keys that removals have introduced are in the membership records, and not in the key file. */
function addLaterEpochs(sql: Db, { keys, device }: KeyFileContents): void {
  const { counting, voided } = loadRecords({ sql } as Database, keys.driveId)
  const held = new Map<string, Epoch>()
  openEpochs(held, [...voided.map(({ record }) => record), ...counting], identitiesOf(keys, device), true)
  keys.epochs.set([...held.values()])
}

function isSharedAndComplete(sql: Db): boolean {
  const flags = "SELECT key FROM meta WHERE key IN ('shared', 'joining', 'anew', 'another') AND value = 1"
  const hasSchema = sql.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'meta'").get() !== undefined
  return hasSchema && sql.prepare(flags).pluck().all().join() === 'shared'
}

/** Reads in one transaction, because the device may be running. */
function readIndex<T>(store: string, read: (sql: Db) => T): T {
  const sql = connect(join(store, 'index.db'), { readonly: true })
  try {
    sql.exec('BEGIN')
    return read(sql)
  } finally {
    sql.close()
  }
}
