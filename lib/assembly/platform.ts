/** A device's interface to its machine, apart from the index and the segments. The simulator has its own. */
import { join } from 'node:path'
import { SystemClock, systemTimers, type Clock, type Timers } from '../clock.js'
import { formerIndexIn, type FormerIndex } from '../join/resync.js'
import type { DriveKeys } from '../keys/derive.js'
import { setIncarnation } from '../keys/keyfile.js'
import { Checkpointer } from '../log/checkpoint.js'
import { DiskRingFile, INTENTS_FILE, type RingFile } from '../log/intents/ring-file.js'
import type { Journal } from '../log/journal.js'
import { checkIndexAside } from '../maintenance/index-check.js'
import type { ScrubParts } from '../maintenance/scrub.js'
import { Verifier } from '../maintenance/verifier.js'
import { SealPool } from '../seal/pool.js'
import type { Backend } from '../store/backends/backend.js'
import type { Database } from '../store/index/database.js'
import { replacedIndex } from '../store/index/restored-backup.js'
import { Space, type SpaceParts } from '../store/space.js'
import { FaultLog } from '../faults/fault-log.js'

export interface Platform {
  readonly clock: Clock
  readonly timers: Timers
  /** Undefined if there is no redo file, so that every sync is a commit. */
  readonly redoPath: string | undefined
  /** Replaces the target of every mailbox. */
  readonly mailboxBackend?: Backend | undefined
  /** Undefined if there is no intent ring, so that a change is safe only after its commit. */
  openRing(): RingFile | undefined
  makeFaultLog(): FaultLog
  makeSpace(parts: SpaceParts): Space
  makeSealPool(keys: DriveKeys): SealPool
  makeVerifier(): ScrubParts['verifier']
  /** It uses a thread and the real time. Without it, a scrub skips the metadata. */
  readonly checkIndex?: typeof checkIndexAside
  makeCheckpointer(db: Database, journal: Journal): { close(): unknown }
  /** Undefined unless the index is a copy or a restored backup. Call the result once the device has caught up. */
  replacedIndex(db: Database): (() => void) | undefined
  /** The index from before a resync, if it still has changes that must be reapplied. */
  formerIndex(db: Database): FormerIndex | undefined
  /** Records the device's incarnation for people and other tools. dfs itself reads it from the index. */
  noteIncarnation(id: Buffer): Promise<void>
}

/** The platform of a store in the folder `dir`. */
export function systemPlatform(dir: string, clock: Clock = new SystemClock(), faultLog?: FaultLog): Platform {
  return {
    clock,
    timers: systemTimers,
    redoPath: join(dir, 'redo'),
    openRing: () => new DiskRingFile(join(dir, INTENTS_FILE)),
    makeFaultLog: () => faultLog ?? new FaultLog(dir, clock),
    makeSpace: (parts) => new Space(dir, parts),
    makeSealPool: (keys) => new SealPool(keys.forWorkers()),
    makeVerifier: () => new Verifier(),
    checkIndex: checkIndexAside,
    makeCheckpointer: (db, journal) => new Checkpointer(db, journal),
    replacedIndex,
    formerIndex: (db) => formerIndexIn(dir, db),
    noteIncarnation: (id) => setIncarnation(join(dir, 'keys'), id),
  }
}
