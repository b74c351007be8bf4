/**
 * Checks at the end of a test that devices with the same entries have the same tree. It reads their stores after the
 * daemons have ended, so it neither waits for them nor disturbs them.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { openKeyFile } from '../../lib/keys/keyfile.js'
import { digestTree, type TreeDigest } from '../../lib/maintenance/comparison/tree-digest.js'
import { connect } from '../../lib/store/index/connect.js'

/** By drive and state. */
const known = new Map<string, { store: string; buckets: Uint8Array }>()
const exempt = new Set<string>()

/** For a store whose tree the test changes on purpose. */
export function mayDiffer(store: string): void {
  exempt.add(store)
}

/** Throws if an earlier store of this process had the same entries and another tree. */
export async function checkAgreement(store: string): Promise<void> {
  // Tests also leave stores that are damaged, locked by a passphrase, or unfinished.
  const found = exempt.has(store) ? undefined : await digestOf(store).catch(() => undefined)
  if (!found) return
  const [id, { buckets }] = found
  const first = known.get(id) ?? { store, buckets }
  known.set(id, first)
  if (Buffer.compare(first.buckets, buckets) !== 0)
    throw new Error(`${first.store} and ${store} have applied the same entries, but have different trees`)
}

async function digestOf(store: string): Promise<[id: string, TreeDigest] | undefined> {
  if (!existsSync(join(store, 'index.db'))) return undefined
  const { keys } = await openKeyFile(join(store, 'keys'))
  const sql = connect(join(store, 'index.db'), { readonly: true })
  try {
    const flags = "SELECT key FROM meta WHERE key IN ('shared', 'joining', 'anew', 'another') AND value = 1"
    if (!keys.canRead || sql.prepare(flags).pluck().all().join() !== 'shared') return undefined
    const digest = digestTree(sql, keys)
    return [`${keys.driveName} ${digest.state}`, digest]
  } finally {
    sql.close()
  }
}
