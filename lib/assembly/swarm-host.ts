/** Builds the network layer's host interface from the layers below it. */
import { GitFolders } from '../git/directories.js'
import { mayBeginResync } from '../join/resync.js'
import { filesOfChunks } from '../maintenance/affected-paths.js'
import { FreedChunks } from '../maintenance/freed-chunks.js'
import { deadChunks } from '../maintenance/unreferenced-chunks.js'
import { tidyingOf } from '../replica/after-merge.js'
import { smallSlice } from '../swarm/chunks/small-files.js'
import type { ReaderHost } from '../swarm/host.js'
import { within } from '../util/wait.js'
import type { Parts } from './assemble.js'
import type { Disk } from './disk.js'
import type { Metadata } from './metadata.js'

/** A flush can wait for a quorum, and the peer gives up after 15 seconds of silence. */
const FLUSH_BEFORE_SNAPSHOT_MS = 10_000

/** Restarts a device with new metadata or a new identity. */
export type Restarts = Pick<ReaderHost, 'beginResync' | 'becomeAnother'>

/** The parts of higher layers that the network needs, or can use. */
type Above = Omit<
  ReaderHost,
  | keyof Disk
  | keyof Metadata
  | keyof Restarts
  | 'role'
  | 'deviceName'
  | 'settings'
  | 'isInFile'
  | 'noteKeyKind'
  | 'smallSlice'
  | 'isInGitDirectory'
  | 'mayBeginResync'
  | 'share'
  | 'snapshot'
>

export function metadataHostOf(below: Disk & Metadata, above: Above, restarts: Restarts): ReaderHost {
  const {
    keys,
    device,
    timers,
    clock,
    db,
    chunks,
    store,
    space,
    replica,
    log,
    journal,
    members,
    deviceVersions,
    inbox,
  } = below
  return {
    role: 'reader',
    keys,
    device,
    timers,
    clock,
    settings: replica.settings,
    chunks,
    store,
    space,
    room: below.room,
    replica,
    log,
    journal,
    members,
    membership: below.membership,
    tasks: below.tasks,
    trafficRules: below.trafficRules,
    deviceVersions,
    inbox,
    ...above,
    get deviceName() {
      return replica.deviceName
    },
    get mayBeginResync() {
      return mayBeginResync(db, clock.nowMs())
    },
    isInFile: async (num) => (await filesOfChunks(below, new Set([num]), 0)).files > 0,
    noteKeyKind: (key, kind) => {
      // Removing such a device has to replace the read-only key too.
      if (kind !== 'storage' && members.get(key)?.role === 'storage' && tidyingOf(below) === 'now')
        replica.settings.setOfDevice(key, 'key-kind', 'read-only')
    },
    smallSlice: (afterIno) => smallSlice(below, afterIno),
    isInGitDirectory: (ino) =>
      replica.settings.knowsGit && new GitFolders(replica.tree).of(replica.tree.get(ino)?.parent ?? 0) !== undefined,
    share: () => replica.share(),
    snapshot: async (withChunks) => {
      if (replica.engine.isSettling) await replica.finishSettling()
      return replica.snapshot(withChunks)
    },
    beginResync: (links, onNotice) => restarts.beginResync(links, onNotice),
    becomeAnother: (why) => restarts.becomeAnother(why),
  }
}

/** The simulator passes no `treeChecks`, and is the only one to pass the other options. */
export function swarmHostOf(
  parts: Parts,
  restarts: Restarts,
  options: Pick<ReaderHost, 'treeChecks' | 'random' | 'freshMs' | 'meshShape'> = {},
): ReaderHost {
  const { files, source, arrivals, receipts, cache, ownShare, fleet, reports, factors, repair, order } = parts
  const { delegations, follower, voter } = order
  const freed = new FreedChunks(parts.chunks)
  const host = metadataHostOf(
    parts,
    {
      files,
      source,
      arrivals,
      receipts,
      cache,
      ownShare,
      fleet,
      reports,
      factors,
      repair,
      pendingRepacks: parts.pendingRepacks,
      delegations,
      follower,
      voter,
      deadChunks: (ids, withoutHistory) => deadChunks(parts, ids, withoutHistory),
      freedChunks: (cursor, limit) => {
        parts.replica.tree.rows.flush()
        parts.replica.journal.touched('derived')
        return freed.after(cursor, limit)
      },
      ...options,
    },
    restarts,
  )
  const snapshot = host.snapshot.bind(host)
  host.snapshot = async (withChunks) => {
    // Otherwise a joining device would start with an empty file in place of one that has just been saved. If a flush
    // fails, the next sync of its file reports that.
    if (!withChunks) await within(FLUSH_BEFORE_SNAPSHOT_MS, Promise.allSettled([files.flushAll()]), parts.timers)
    return snapshot(withChunks)
  }
  return host
}
