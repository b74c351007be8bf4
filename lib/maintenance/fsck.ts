/**
 * `dfs fsck`: is everything there, and does it fit together? The index's own
 * structure, the tree's invariants, the log's chain and signatures, that each
 * chunk lies where the index says; with `data`, that every sealed byte is what
 * was sealed. Problems name the paths that they concern.
 */
import { turn } from '../clock.js'
import { statSync } from 'node:fs'
import type { FsckProblem, FsckReport, OnProgress } from '../api.js'
import { knob } from '../knobs.js'
import { pathsOfChunks, pathsOfInodes } from './affected-paths.js'
import { understood } from '../errors.js'
import type { Journal } from '../log/journal.js'
import { checkIndexAside } from './index-check.js'
import type { Log } from '../log/log.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Tiering } from '../store/backends/tiering.js'
import { isUnreachable } from '../store/backends/unreachable.js'
import type { Database } from '../store/index/database.js'
import type { SegmentStore } from '../store/segments/segments.js'
import type { Tree } from '../tree/tree.js'
import { chunkId, sealedLength } from '../seal/chunk.js'
import { checkTree } from '../tree/check.js'
import { ROOT_INO } from '../tree/inode.js'

/** Chunks verified before progress is told and the loop gets a turn. */
const BATCH_CHUNKS = knob('fsck.BATCH_CHUNKS', 64)
/** The loop is had for so long. */
const SLICE_MS = 10
/** Paths named for one damaged chunk, and files in all. */
const MAX_PATHS = 20
const MAX_FILES = 100_000

/** The parts of a drive that it looks at. */
export interface FsckParts {
  readonly db: Database
  readonly journal: Journal
  readonly log: Log
  readonly store: SegmentStore
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly tiering: Pick<Tiering, 'check'>
  readonly replica: { readonly writtenLog: number }
  sync(): Promise<void>
}

interface ChunkPlace { num: number; seg: number; off: number; len: number; id: Buffer; refs: number }

export async function fsck(drive: FsckParts, options: { data?: boolean; repair?: boolean }, onProgress?: OnProgress): Promise<FsckReport> {
  const { db, journal, log, store, tree } = drive
  const problems: FsckProblem[] = []
  await drive.sync()

  onProgress?.({ phase: 'index', done: 0, total: 0, unit: 'rows' })
  // What is checked is what was committed.
  journal.commit()
  const index = await checkIndexAside(db)
  problems.push(...index.problems)
  const mended = options.repair && index.findings.some((f) => f.isMendable) ? mendTree(drive) : new Set<string>()
  const named = await pathsOfInodes(drive, new Set(index.findings.map((f) => f.ino))).catch(unreadableNames(problems))
  const pathOf = new Map(named.reverse())
  for (const { kind, detail, ino } of index.findings) {
    problems.push({ kind, detail, mended: mended.has(detail), ...(ino ? { path: ino === ROOT_INO ? '/' : pathOf.get(ino) ?? `inode ${ino}` } : {}) })
  }

  onProgress?.({ phase: 'log', done: 0, total: 0, unit: 'rows' })
  let entries = 0
  const written = drive.replica.writtenLog
  try {
    let sliceEnd = performance.now() + SLICE_MS
    for (const _ of log.entries(written, 0, log.deviceOf(written))) {
      entries++
      if (performance.now() < sliceEnd) continue
      onProgress?.({ phase: 'log', done: entries, total: 0, unit: 'rows' })
      await turn()
      sliceEnd = performance.now() + SLICE_MS
    }
  } catch (e) {
    problems.push({ kind: 'log-chain', detail: (e as Error).message, mended: false })
  }

  // Where chunks lie.
  const sizes = new Map<number, number>()
  const measure = (seg: number) => { try { sizes.set(seg, store.isHere(seg) ? statSync(store.pathOf(seg)).size : store.bytesOf(seg) ?? 0) } catch { /* missing: size 0 */ } }
  // What a back end has lost is marked as damaged.
  const away = (e: Error) => void (problems.some(({ kind }) => kind === 'backend') || problems.push({ kind: 'backend', detail: `cannot check the data in the back end: ${e.message}`, mended: false }))
  await drive.tiering.check().catch(away)
  for (const seg of index.segments) measure(seg)
  const chunks = index.rows.chunk
  let bytesRead = 0
  let seen = 0
  const list = db.sql.prepare('SELECT num, seg, off, len, id, refs - past AS refs FROM chunk WHERE num > ? ORDER BY num LIMIT ?')
  const found = new Map<number, FsckProblem>()
  for (let from = 0; ;) {
    const rows = list.all(from, BATCH_CHUNKS.value) as ChunkPlace[]
    if (rows.length === 0) break
    for (const r of rows) {
      from = r.num
      seen++
      const bad = (kind: string, detail: string) => {
        // Evicted, or moved by compaction, since the row was read.
        const now = drive.chunks.get(r.num)
        if (!now || now.seg !== r.seg || now.off !== r.off) return
        drive.chunks.bad.add(r.num)
        found.set(r.num, { kind, detail, mended: false })
      }
      const length = sealedLength(r.len)
      // It has grown meanwhile, maybe.
      if (r.seg > 0 && r.off + length > (sizes.get(r.seg) ?? 0)) measure(r.seg)
      if (r.seg > 0 && r.off + length > (sizes.get(r.seg) ?? 0)) {
        bad('chunk-missing', `chunk ${r.num} should be at offset ${r.off} of segment ${r.seg}, which ${sizes.has(r.seg) ? 'is too short' : 'is missing'}`)
        continue
      }
      if (!options.data && r.refs > 0 && drive.chunks.bad.has(r.num)) bad('chunk-damaged', `chunk ${r.num} in segment ${r.seg} is already known to be damaged`)
      if (!options.data || r.seg === ELSEWHERE) continue
      try {
        const sealed = r.seg === 0 ? drive.chunks.inlineData(r.num) : await readTwice(store, r)
        bytesRead += length
        if (!sealed || !chunkId(sealed).equals(r.id)) bad('chunk-damaged', `chunk ${r.num} in segment ${r.seg} does not match its hash`)
        else drive.chunks.bad.delete(r.num)
      } catch (e) {
        if (isUnreachable(e)) away(e as Error)
        else bad('chunk-damaged', `cannot read chunk ${r.num}: ${(e as Error).message}`)
      }
    }
    onProgress?.({ phase: options.data ? 'chunks' : 'chunk locations', done: seen, total: chunks, unit: 'chunks' })
    await turn()
  }
  tree.rows.flush()
  const files = new Map(await pathsOfChunks(drive, new Set(found.keys()), MAX_FILES).catch(unreadableNames(problems)))
  for (const [num, problem] of found) {
    const paths = files.get(num)?.slice(0, MAX_PATHS)
    if (paths) for (const path of paths) problems.push({ ...problem, path })
    else problems.push(problem)
  }
  if (options.repair) await journal.durable()
  return { inodes: index.rows.inode, dentries: index.rows.dentry, extents: index.rows.extent, chunks, entries, bytesRead, problems }
}

/** A read that failed once may not fail again. */
async function readTwice(store: SegmentStore, { seg, off, len }: ChunkPlace): Promise<Buffer> {
  // One request for many chunks: the copy stays for a while.
  if (!store.isHere(seg)) (await store.borrow(seg)).release()
  return store.read(seg, off, sealedLength(len)).catch(() => store.read(seg, off, sealedLength(len)))
}

/** Mends what can be, as it is at this moment: all in one turn of the loop, for nothing may change in between. Gives what it has mended. */
function mendTree({ db, tree, journal }: FsckParts): Set<string> {
  const mended = new Set<string>()
  tree.rows.flush()
  for (const { detail, mend } of checkTree(db)) {
    if (!mend) continue
    mend()
    mended.add(detail)
  }
  journal.touched()
  tree.rows.forget()
  return mended
}

/** For damaged names: nothing is found by them, and that is told. */
function unreadableNames(problems: FsckProblem[]): (e: unknown) => [] {
  return (e) => {
    const damage = understood(e)
    if (!damage) throw e
    problems.push({ kind: 'index', detail: `cannot read the file names: ${damage.message}`, mended: false })
    return []
  }
}
