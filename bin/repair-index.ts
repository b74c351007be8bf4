/** The first part of `dfs repair`: rebuilds a damaged index, and completes it from another device. */
import { join } from 'node:path'
import type { FsckProblem, IndexRepair } from '../lib/api.js'
import { Client } from '../lib/client/client.js'
import { fail, isDfsError } from '../lib/errors.js'
import { addNotes, lastRebuildSec } from '../lib/store/index/damage-notes.js'
import type { Context } from './context.js'

/** The index is rebuilt, replaced and given up at most once each, and so is that of the local folders. */
const MAX_REOPENS = 6

export interface IndexOutcome extends IndexRepair {
  /** Whether anything was done. */
  wasDamaged: boolean
  /** The paths that `isForced` has given up. */
  givenUp: FsckProblem[]
}

export async function repairIndex(context: Context, isForced: boolean, peers: string[]): Promise<IndexOutcome> {
  const givenUp: FsckProblem[] = []
  const index = join(context.config.store, 'index.db')
  const rebuiltSec = lastRebuildSec(index)
  let drive = await context.drive().catch((error: unknown) => openAsked(context, index, error))
  for (let reopens = 0; reopens <= MAX_REOPENS; reopens++) {
    if (!(drive instanceof Client)) await connect(context)
    else if (peers.length > 0) await drive.addPeers(peers)
    const report = await context.working((onProgress) => drive.repairIndex({ force: isForced }, onProgress))
    const wasDamaged = reopens > 0 || lastRebuildSec(index) !== rebuiltSec
    if (report.state !== 'reopening') return { ...report, wasDamaged, givenUp }
    givenUp.push(...report.problems)
    // A daemon reopens its store by itself.
    if (!(drive instanceof Client)) drive = await context.reopen()
  }
  throw fail('STORE_DAMAGED', 'the index keeps getting damaged; check the disk and the memory of this machine')
}

/** An index that is missing, or of which nothing can be read, is replaced only when the user asks for it. */
async function openAsked(context: Context, index: string, error: unknown): ReturnType<Context['drive']> {
  if (!isDfsError(error, 'STORE_DAMAGED') || !error.message.includes('dfs repair') || context.config.node) throw error
  addNotes(index, 'asked')
  return context.drive()
}

async function connect(context: Context): Promise<void> {
  const [{ Drive }, { connectForRepair }] = await Promise.all([
    import('../lib/drive.js'),
    import('../lib/service/network.js'),
  ])
  const drive = await context.drive()
  if (drive instanceof Drive) await connectForRepair(drive, context.config.network)
}
