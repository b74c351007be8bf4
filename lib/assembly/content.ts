/** The content layer: open files, flushing, reading, and the POSIX calls on top of them. */
import { SourceSlot, type ChunkSource } from '../file/fetch.js'
import { Files } from '../file/files.js'
import { FlushEngine } from '../file/flush.js'
import { NamedContent } from '../file/named-content.js'
import { ReadEngine } from '../file/read.js'
import { RecordedChanges } from '../file/recorded-changes.js'
import { SyncedAppends } from '../file/synced-appends.js'
import { UnflushedFiles } from '../file/unflushed-files.js'
import { READ_DEADLINE_MS } from '../limits.js'
import { ChunkSealer } from '../seal/chunk.js'
import type { SealPool } from '../seal/pool.js'
import { Arrivals } from '../swarm/chunks/received-chunks.js'
import { Receipts } from '../swarm/receipts.js'
import type { Inode } from '../tree/inode.js'
import { ContentHashes } from '../vfs/content-hashes.js'
import { revealEdits } from '../vfs/hidden-edits.js'
import { MergedFiles } from '../vfs/merged-files.js'
import { Posix } from '../vfs/posix.js'
import { ReplicatedSync } from '../vfs/replicated-sync.js'
import { Unfinished } from '../vfs/temporary-names.js'
import type { Disk } from './disk.js'
import type { Metadata } from './metadata.js'

export interface ContentOptions {
  /** Supplies chunks that are known but not on this device. Without one, reading them fails with EIO. */
  source?: ChunkSource
  /** How long a read waits for its content. The default is READ_DEADLINE_MS. */
  readDeadlineMs?: number
}

export interface Content {
  readonly pool: SealPool
  readonly sealer: ChunkSealer
  readonly files: Files
  readonly flusher: FlushEngine
  readonly reader: ReadEngine
  readonly source: SourceSlot
  readonly arrivals: Arrivals
  /** Tracks what other devices have made durable. */
  readonly receipts: Receipts
  readonly replicatedSync: ReplicatedSync
  readonly posix: Posix
  readonly contentHashes: ContentHashes
  readonly unfinished: Unfinished
  readonly readDeadlineMs: number
}

export function openContent(below: Disk & Metadata, options: ContentOptions): Content {
  const { platform, life, keys, clock, timers, db, store, space, chunks, replica, tree, journal, engine, inbox } = below
  const { readDeadlineMs = READ_DEADLINE_MS } = options
  const pool = life.own('disk', platform.makeSealPool(keys))
  const sealer = new ChunkSealer(keys.forWorkers())
  life.defer(
    'disk',
    keys.epochs.changed.on(() => {
      for (const part of [pool, sealer]) part.setKeys(keys.forWorkers())
      journal.intents.renewKey()
    }),
  )
  const source = new SourceSlot(options.source ?? null)
  const files = life.own('flush', new Files({ clock, timers, space, tree, journal, engine }))
  const receipts = life.own('network', new Receipts(below))
  const replicatedSync = new ReplicatedSync({ ...below, receipts })
  // The flusher is created later, because it needs the reader. It submits its ops through Posix.
  const arrivals: Arrivals = life.own(
    'upkeep',
    new Arrivals({ ...below, files, flusher: { guard: () => flusher.guard() } }),
  )
  const reader = life.own('upkeep', new ReadEngine({ ...below, pool, sealer, files, source, arrivals, readDeadlineMs }))
  const flusher: FlushEngine = new FlushEngine({
    tree,
    chunks,
    store,
    space,
    journal,
    engine,
    pool,
    sealer,
    files,
    reader,
    posix: { content: (op) => posix.content(op) },
  })
  const named = new NamedContent({ space, engine, replica, flusher })
  files.connect(flusher, named, new SyncedAppends({ flusher, journal, space, timers }))
  const isSpecial = (inode: Inode): boolean =>
    posix.views.to.divertsWrites(inode) || replica.localLog.isTakenBack(inode.ino)
  files.recorder = new RecordedChanges({ files, journal, timers, isSpecial })
  const posix: Posix = new Posix({
    tasks: below.tasks,
    keys,
    clock,
    timers,
    space,
    chunks,
    replica,
    tree,
    journal,
    engine,
    files,
    flusher,
    receipts,
    replicatedSync,
  })
  const contentHashes = life.own('upkeep', new ContentHashes({ ...below, files, reader }))
  life.own('upkeep', posix.watchers)
  const unfinished = new Unfinished(db, () => journal.touched())

  journal.pending.bind(new UnflushedFiles({ files, flusher, named, timers }))
  tree.companions.reader.bind(reader)
  inbox.openFiles.bind(new MergedFiles({ tree, engine, files, posix }))
  inbox.applied.on((arrived, changes) => {
    // A shared log also returns this device's own calls.
    const foreign = arrived.filter(({ ops: [op] }) => op?.type !== 'call' || op.session !== journal.incarnation)
    const closed = posix.watchers.unfinished.follow(foreign.flatMap(({ ops }) => ops))
    revealEdits(below, changes)
    posix.received(changes)
    posix.watchers.closed(closed)
  })
  replica.reapplied.on((changes) => posix.watchers.changed(changes))
  replica.gone.on((ino) => posix.forget(ino))
  replica.settings.submitted.on((ino) => posix.watchers.tell(null, (w) => w.inodeChanged(ino, -1, 0)))
  replica.localLog.holding.on(() => {
    for (const ino of journal.writes.files) void files.leaveJournal(ino)
  })
  replica.localLog.renewed.on(() => receipts.renewed())
  replica.localLog.renumbered.on((ino, to) => files.renumbered(ino, to))
  files.pool.streaming.on(() => queueMicrotask(() => db.releaseCache()))
  life.defer('flush', () => journal.stopped ?? posix.sync())
  return {
    pool,
    sealer,
    files,
    flusher,
    reader,
    source,
    arrivals,
    receipts,
    replicatedSync,
    posix,
    contentHashes,
    unfinished,
    readDeadlineMs,
  }
}
