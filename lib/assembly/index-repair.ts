/**
 * Repairs an index that has lost rows with the metadata of another device (docs/internals/rebuilding.md). The drive stays
 * in use until that has arrived. It then has to be reopened, as after a resync.
 */
import type { IndexRepair, OnProgress } from '../api.js'
import { fail } from '../errors.js'
import { JoiningLinks, joinerNet } from '../join/joining-links.js'
import { Resync } from '../join/resync.js'
import { checkIndexAside } from '../maintenance/index-check.js'
import { unreadablePaths } from '../maintenance/unreadable-paths.js'
import { giveUpLostRows } from '../rebuild/give-up.js'
import { replayEntries } from '../rebuild/replay-entries.js'
import { storedChunks } from '../rebuild/segment-records.js'
import { chunkId } from '../seal/chunk.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import { addNotes, isKnownDamaged } from '../store/index/damage-notes.js'
import type { Database } from '../store/index/database.js'
import { lostRowsOf } from '../store/index/lost-rows.js'
import { storedSegments } from '../store/object-table.js'
import { hasRoomForCopy } from '../store/replace-index.js'
import { openSegments } from '../store/segments/directory.js'
import { circleOf } from '../swarm/circle.js'
import type { NetOptions } from '../swarm/net/link.js'
import type { Net } from '../swarm/net/net.js'
import { Lifetime } from '../util/lifetime.js'
import { Signal } from '../util/signal.js'
import { delay } from '../util/wait.js'
import type { Parts } from './assemble.js'
import { openDisk } from './disk.js'
import { openMetadata } from './metadata.js'
import { systemPlatform } from './platform.js'

/** How long a repair waits for a device to begin or continue sending. */
const QUIET_MS = 20_000
const POLL_MS = 100

/** Checks every page. If one is damaged, it returns true, and the next open rebuilds the index. */
export async function needsRebuild({ db, keys, journal }: Pick<Parts, 'db' | 'keys' | 'journal'>): Promise<boolean> {
  journal.commit()
  const { problems } = await checkIndexAside(db, { hasTree: keys.canRead })
  if (problems.length === 0 && !isKnownDamaged(db.path)) return false
  if (!hasRoomForCopy(db.path, db.growthBytes()))
    throw fail('ENOSPC', 'the disk has no room to rebuild the damaged index; free some space on it, then try again')
  addNotes(db.path, 'asked')
  return true
}

export class IndexRepairer {
  /** The metadata has arrived. */
  readonly reopenNeeded = new Signal()
  readonly #parts: Parts
  #net: Net | undefined
  #resync: Resync | undefined
  #progress = { atMs: -Infinity, done: 0, total: 0 }
  #givesUp = false

  /** Adds its steps to the lifetime of the parts. */
  constructor(parts: Parts) {
    this.#parts = parts
    const { life, dir } = parts
    life.inTurn('network', [() => this.#resync?.end(), () => this.#net?.close()])
    life.inTurn('release', [
      (isSound) => this.#resync?.close(isSound),
      (isSound) => isSound && this.#givesUp && !this.#resync?.isReady && giveUpLostRows(dir),
    ])
  }

  /** Looks for a device that has the metadata, in place of the drive's usual network. */
  async connect(network: Partial<NetOptions>): Promise<void> {
    const { db, keys, device, clock, timers, membership, replica, notices, life } = this.#parts
    if (this.#net || !lostRowsOf(db)?.hasPeers) return
    const joiner = { keys, device, name: replica.deviceName, membership, timers }
    const net = joinerNet(joiner, db, clock.nowMs(), { ...network, circle: circleOf(membership, keys) })
    await net.ready().catch((error: unknown) => net.close().then(() => Promise.reject(error as Error)))
    this.#net = net
    life.defer(
      'intake',
      membership.changed.on(() => net.setCircle(circleOf(membership, keys))),
    )
    const links = new JoiningLinks(net, joiner)
    life.defer('network', () => links.close())
    this.#resync = Resync.begin(this.#parts, {
      links,
      onNotice: (text) => notices.emit(text),
      onProgress: ({ done, total }) => (this.#progress = { atMs: timers.nowMs(), done, total }),
      complete: (former, taken) => this.#complete(former, taken),
      onReady: () => this.reopenNeeded.emit(),
    })
    links.start()
  }

  dial(addresses: readonly string[]): void {
    for (const address of addresses) this.#net?.addPeer(address)
  }

  /** See DriveApi.repairIndex. */
  async run(isForced: boolean, onProgress?: OnProgress): Promise<IndexRepair> {
    try {
      return await this.#run(isForced, onProgress)
    } catch (error) {
      // The metadata can arrive at any moment, and the daemon then closes this index.
      if (this.#parts.life.isClosing) return { state: 'reopening', problems: [] }
      throw error
    }
  }

  async #run(isForced: boolean, onProgress?: OnProgress): Promise<IndexRepair> {
    const { db, tree, timers, journal, life } = this.#parts
    if (await needsRebuild(this.#parts)) return { state: 'reopening', problems: [] }
    const lost = lostRowsOf(db)
    if (!lost) return { state: 'sound', problems: [] }
    const startMs = timers.nowMs()
    const isWaiting = (): boolean => timers.nowMs() < Math.max(startMs, this.#progress.atMs) + QUIET_MS
    while (this.#resync && !this.#resync.isReady && !life.isClosing && !isForced && isWaiting()) {
      onProgress?.({
        phase: 'getting the metadata from another device',
        done: this.#progress.done,
        total: this.#progress.total,
        unit: 'bytes',
      })
      await delay(timers, POLL_MS)
    }
    if (this.#resync?.isReady) return { state: 'reopening', problems: [] }
    journal.check()
    const problems = await unreadablePaths(tree, lost)
    if (!isForced) return { state: lost.hasPeers ? 'waiting' : 'alone', problems }
    this.#refuseWhileShared()
    this.#givesUp = true
    return { state: 'reopening', problems }
  }

  /** A device that was only set aside would resync to this tree when it returns, and lose its intact files. */
  #refuseWhileShared(): void {
    const { members, device, keys } = this.#parts
    if (!keys.canWrite) throw fail('KEY_KIND', 'a read-only device can only be repaired from another device')
    const other = members.all().find((one) => !one.device.equals(device.publicKey))
    if (other)
      throw fail(
        'EBUSY',
        `${other.name} may have the files that are damaged here; start dfs there and run dfs repair, or, if that device is gone or damaged too, remove it with dfs devices remove`,
      )
  }

  /** Adds what only the former index had to the new one, before that takes its place. */
  async #complete(former: Database, db: Database): Promise<void> {
    const { dir, keys, device } = this.#parts
    const life = new Lifetime()
    await life.open(async () => {
      const store = life.own('disk', openSegments(dir, keys.driveId, storedSegments(db)))
      const platform = { ...systemPlatform(dir), replacedIndex: () => undefined }
      const disk = openDisk(platform, { dir, keys, device, db, store }, life)
      const metadata = openMetadata(disk, {})
      disk.chunks.indexIds()
      if (metadata.engine.ownLog) await replayEntries(former, metadata)
      if (lostRowsOf(former)?.tables.includes('chunk')) findChunks(former, disk.chunks, dir)
      metadata.journal.touched()
      await metadata.journal.durable()
    })
    await life.close()
  }
}

/** Finds the sealed bytes of chunks whose rows the former index had lost. */
function findChunks(former: Database, chunks: ChunkTable, dir: string): void {
  const lacked = (id: Buffer): number => {
    const num = chunks.findById(id)
    return chunks.placeOf(num)?.seg === ELSEWHERE ? num : 0
  }
  const inline = former.sql.prepare(`SELECT data FROM chunk_inline JOIN chunk USING (num) WHERE seg = ${ELSEWHERE}`)
  for (const data of inline.pluck().iterate() as Iterable<Buffer>) {
    const num = lacked(chunkId(data))
    if (num) chunks.moveInline(num, data)
  }
  for (const { id, seg, off } of storedChunks(dir)) {
    const num = lacked(id)
    if (num) chunks.move(num, seg, off)
  }
}
