/**
 * Lists the chunks of a file, and which devices hold each, as far as this device knows. A device that reported a group
 * as whole has all chunks of that group that the logs named up to its report (report.ts). Chunks named later count as
 * planned for that device until it reports again. A report stays valid while the device is offline.
 *
 * Devices that were set aside, are lost, or failed to prove what they reported are not counted.
 */
import type { ChunkHolder, FileChunk, FileChunks, FileChunksOptions, OnProgress } from '../api.js'
import { slicer } from '../clock.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Device } from '../keys/device.js'
import { knob } from '../knobs.js'
import { MAX_FILE_CHUNKS } from '../limits.js'
import { headerIn } from '../log/entry.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Files } from '../file/files.js'
import type { Inode } from '../tree/inode.js'
import { extentsOf } from '../tree/walk.js'
import type { ContentHashes } from '../vfs/content-hashes.js'
import type { Fleet } from './fleet.js'
import type { OwnShare } from './own-share.js'
import { groupOf } from './placement.js'
import { isStoring, isWhole, NO_PLAN, type Report } from './report.js'
import type { Reports } from './reports.js'

/** Bytes of log entries that are read at a time. */
const SLICE_BYTES = knob('file-chunks.SLICE_BYTES', 1 << 20, 256)

export interface FileChunksHost {
  readonly device: Pick<Device, 'publicKey'>
  readonly chunks: ChunkTable
  readonly replica: Pick<Replica, 'tree' | 'log' | 'members' | 'fencing' | 'deviceName'>
  readonly ownShare: Pick<OwnShare, 'plan'>
  readonly fleet: Pick<Fleet, 'devices'>
  readonly reports: Pick<Reports, 'of'>
  readonly files: Pick<Files, 'find' | 'flush'>
  readonly contentHashes: Pick<ContentHashes, 'of' | 'compute'>
  readonly cache: { readonly keepsEverything: boolean }
}

/** Another device, and which of the chunks in question its report does not cover yet. */
interface Other {
  key: string
  shown: ChunkHolder
  report: Report | undefined
  isStoring: boolean
  uncovered: Set<string> | 'all'
}

/** See DriveApi.chunksOf. */
export async function chunksOfFile(
  p: FileChunksHost,
  file: Inode,
  { from = 0, limit = MAX_FILE_CHUNKS, fetch = false }: FileChunksOptions,
  onProgress?: OnProgress,
): Promise<FileChunks> {
  const written = p.files.find(file.ino)
  if (written?.isDirty) await p.files.flush(written)
  const hash = from === 0 ? await hashOf(p, file, fetch, onProgress) : undefined
  return {
    size: file.size,
    ...(hash !== undefined && { hash: hash && hash.toString('hex') }),
    ...(await listChunks(p, file, from, Math.max(1, Math.min(limit, MAX_FILE_CHUNKS)))),
  }
}

/**
 * Returns the stored hash, or computes it from local content. Fetches content only if `mayFetch`, because that could
 * take hours.
 */
async function hashOf(
  { contentHashes, replica: { tree } }: FileChunksHost,
  file: Inode,
  mayFetch: boolean,
  onProgress?: OnProgress,
): Promise<Buffer | null> {
  const kept = await contentHashes.of(file)
  if (kept) return kept
  if (!mayFetch) for await (const { seg } of extentsOf(tree, file)) if (seg === ELSEWHERE) return null
  return contentHashes.compute(file, onProgress)
}

/** A page of the chunks that the tree has for the file, without its hash. */
export async function listChunks(
  p: FileChunksHost,
  file: Inode,
  from: number,
  limit: number,
): Promise<Pick<FileChunks, 'chunks' | 'next'>> {
  const {
    chunks,
    replica: { tree, deviceName },
    ownShare: { plan },
  } = p
  const extents = tree.rows.extents(file.ino, from, file.size, limit)
  const pause = slicer()
  const ids = new Map<number, Buffer>()
  for (const { chunk } of extents) {
    const known = chunks.identity(chunk)
    // The chunk is unknown if the file has just changed and the chunk was deleted.
    if (known) ids.set(chunk, known.id)
    await pause()
  }
  const others = await othersOf(p, new Set([...ids.values()].map((id) => id.toString('latin1'))))
  const self: ChunkHolder = { device: encodeZ32(p.device.publicKey), name: deviceName }
  const found: FileChunk[] = []
  for (const { off, len, chunk, seg } of extents) {
    const id = ids.get(chunk)
    if (!id) continue
    const { holders, planned } = holdersOf(p, id, others)
    if (seg !== ELSEWHERE && !chunks.bad.has(chunk)) holders.unshift(self)
    else if (plan ? plan.isMine(id) : p.cache.keepsEverything) planned.unshift(self)
    found.push({ offset: off, length: len, id: id.toString('hex'), holders, planned })
    await pause()
  }
  const last = extents.at(-1)
  return {
    chunks: found,
    next: last && extents.length === limit && last.off + last.len < file.size ? last.off + last.len : null,
  }
}

function holdersOf(
  { ownShare: { plan } }: FileChunksHost,
  id: Buffer,
  others: readonly Other[],
): Pick<FileChunk, 'holders' | 'planned'> {
  const group = plan?.groupOf(id) ?? groupOf(id)
  const wanted = plan?.holdersOf(id)
  const name = id.toString('latin1')
  const holders: ChunkHolder[] = []
  const planned: ChunkHolder[] = []
  for (const { key, shown, report, isStoring, uncovered } of others) {
    if (report && uncovered !== 'all' && !uncovered.has(name) && isWhole(report, group, plan ?? { digest: NO_PLAN }))
      holders.push(shown)
    else if (wanted ? wanted.includes(key) : isStoring) planned.push(shown)
  }
  return { holders, planned }
}

/** `ids` are the ids of the chunks in question, as latin1. */
async function othersOf(p: FileChunksHost, ids: ReadonlySet<string>): Promise<Other[]> {
  const {
    device,
    replica: { members, fencing },
    reports,
    fleet,
    ownShare: { plan },
  } = p
  const distrusted = new Set(
    fleet
      .devices()
      .filter((d) => d.isLost || d.isDoubted || reports.of(d.key.toString('hex'))?.stage === 'left')
      .map((d) => d.key.toString('hex')),
  )
  const others = members
    .all()
    .filter(
      (c) =>
        !c.device.equals(device.publicKey) && !fencing.isAway(c.device) && !distrusted.has(c.device.toString('hex')),
    )
    .map((c): Other => {
      const key = c.device.toString('hex')
      const report = reports.of(key)
      const keepsAll = !plan && (report ? isStoring(report) : c.role !== 'read-only')
      return {
        key,
        shown: { device: encodeZ32(c.device), name: c.name },
        report,
        isStoring: keepsAll,
        uncovered: new Set(),
      }
    })
  await findUncovered(p, others, ids)
  return others
}

/** Scans the log entries that some device had not seen when it reported. */
async function findUncovered(
  { replica: { log } }: FileChunksHost,
  others: readonly Other[],
  ids: ReadonlySet<string>,
): Promise<void> {
  const pause = slicer()
  for (const [inc, last] of log.heads()) {
    const incarnation = log.incarnationId(inc).toString('latin1')
    const author = log.deviceOf(inc).toString('hex')
    const { first } = log.head(inc)
    const behind: { seen: number; uncovered: Set<string> }[] = []
    for (const other of others) {
      // A device has the chunks that its own entries name.
      if (!other.report || other.uncovered === 'all' || other.key === author) continue
      const seen = other.report.logs.get(incarnation) ?? 0
      if (seen >= last) continue
      if (seen + 1 < first) other.uncovered = 'all'
      else behind.push({ seen, uncovered: other.uncovered })
    }
    if (behind.length === 0) continue
    for (let at = Math.min(...behind.map((b) => b.seen)) + 1; at <= last;) {
      const entries = log.stored(inc, at, SLICE_BYTES.value)
      if (entries.length === 0) break
      for (const { signed } of entries) {
        for (const id of headerIn(signed).chunks) {
          const name = id.toString('latin1')
          if (ids.has(name)) for (const { seen, uncovered } of behind) if (seen < at) uncovered.add(name)
        }
        at++
        const wait = pause()
        if (wait) await wait
      }
    }
  }
}
