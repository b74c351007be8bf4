/** Repacks one file: stores the new chunks, and then submits an op for each. */
import { isBug } from '../../faults/causes.js'
import { knob } from '../../knobs.js'
import type { ChunkRef, RepackOp } from '../../log/ops.js'
import type { Replica } from '../../replica/replica.js'
import type { Inode } from '../../tree/inode.js'
import { endOf, joined, lengthOf, movedTo } from '../../tree/repack.js'
import type { ReadExtent } from '../../tree/rows.js'
import { digestOf } from '../../tree/extent-digest.js'
import type { ContentHashes } from '../../vfs/content-hashes.js'
import type { ChunkBuilder } from './chunk-builder.js'
import { wastefulRanges } from './wasteful-ranges.js'
import type { Bits } from '../../util/bits.js'

/** A batch is stored with one sync, and applied in one turn of the event loop. */
const BATCH_BYTES = knob('repack-file.BATCH_BYTES', 4 << 20, 1024)
const BATCH_EXTENTS = knob('repack-file.BATCH_EXTENTS', 1024)
/** A range stays if more than this part of it is in chunks that other files use too. */
const MAX_SHARED = 0.25

export interface RepackFileHost {
  readonly replica: Replica
  readonly contentHashes: Pick<ContentHashes, 'identityOf'>
  readonly flusher: { guard(): () => void }
  readonly arrivals: { keep(num: number, sealed: Buffer): Promise<boolean> }
}

/** The decisions that concern all files of a pass. */
export interface Pass {
  readonly builder: ChunkBuilder
  /** Whether to download old chunks that are not here. */
  readonly mayFetch: boolean
  sharedChunks(): Promise<Bits>
  /** Asked before each batch is copied. */
  admits(batch: readonly ReadExtent[][]): Promise<boolean>
  /** Asked just before its ops are submitted. */
  maySubmit(): boolean
  /** Told of each op that has taken effect. */
  submitted(old: readonly ReadExtent[]): void
}

interface Copy {
  old: ReadExtent[]
  digest: Buffer
  ref: ChunkRef
  chunk: number
}

type Identity = Awaited<ReturnType<ContentHashes['identityOf']>>

/** Returns false if the pass has ended before the file was done. */
export async function repackFile(host: RepackFileHost, file: Inode, pass: Pass): Promise<boolean> {
  const { tree, engine, journal } = host.replica
  let identifying: Promise<Identity> | undefined
  for await (const batch of batchesOf(wastefulRanges(tree, file), pass)) {
    if (!(await pass.admits(batch))) return false
    const identity = await (identifying ??= host.contentHashes.identityOf(file))
    const held = new Set<number>()
    const releases = [tree.rows.chunks.hold((num) => held.has(num)), host.flusher.guard()]
    try {
      const copies = await storeCopies(host, pass.builder, batch, held)
      // A quorum may accept the ops even if this device crashes.
      if (!engine.ownLog) await journal.durable()
      if (!pass.maySubmit()) return false
      const stored = copies.filter(pass.builder.isHere)
      const outcomes = await Promise.all(stored.map(async (copy) => engine.submit(opFor(file, copy, identity))))
      await journal.whole(() => journal.commit())
      for (const [i, { old }] of stored.entries()) if (outcomes[i] === '') pass.submitted(old)
      if (stored.length < copies.length) return false
    } finally {
      for (const release of releases) release()
    }
  }
  return true
}

async function* batchesOf(ranges: AsyncIterable<ReadExtent[]>, pass: Pass): AsyncGenerator<ReadExtent[][]> {
  const batch: ReadExtent[][] = []
  for await (const range of ranges) {
    if (!pass.mayFetch && !range.every(pass.builder.isHere)) continue
    const shared = await pass.sharedChunks()
    if (lengthOf(range.filter(({ chunk }) => shared.has(chunk))) <= lengthOf(range) * MAX_SHARED) batch.push(range)
    const extents = batch.flat()
    if (extents.length >= BATCH_EXTENTS.value || lengthOf(extents) >= BATCH_BYTES.value) yield batch.splice(0)
  }
  if (batch.length > 0) yield batch
}

/** Skips the ranges that cannot be read: they have been overwritten meanwhile, or are damaged. */
async function storeCopies(
  { replica, arrivals }: RepackFileHost,
  builder: ChunkBuilder,
  batch: readonly ReadExtent[][],
  held: Set<number>,
): Promise<Copy[]> {
  const { rows } = replica.tree
  const made: (Omit<Copy, 'chunk'> & { sealed: Buffer })[] = []
  for (const old of batch) {
    if (!old.every(({ chunk }) => rows.chunks.placeOf(chunk))) continue
    try {
      made.push({ old, digest: digestOf(rows, old), ...builder.seal(await builder.read(old)) })
    } catch (error) {
      if (isBug(error)) throw error
    }
  }
  replica.journal.check()
  const storing = made.map(async ({ sealed, ...copy }) => {
    const chunk = replica.chunkNumber({ ...copy.ref })
    held.add(chunk)
    replica.journal.touched()
    if (!builder.isHere({ chunk })) await arrivals.keep(chunk, sealed)
    return { ...copy, chunk }
  })
  return Promise.all(storing)
}

/** Also brings the identity's fingerprint up to date. */
function opFor({ ino }: Inode, { old, digest, ref, chunk }: Copy, identity: Identity): RepackOp {
  const fresh = joined(movedTo(chunk, old)).map((extent) => ({ ...extent, h: ref.h }))
  for (const extent of [...old, ...fresh]) identity?.fingerprint.toggle(extent)
  return {
    type: 'repack',
    ino,
    from: old[0].off,
    to: endOf(old.at(-1)!),
    digest,
    chunk: ref,
    identity: identity?.fingerprint.identityWith(identity.digest) ?? Buffer.alloc(0),
  }
}
