/** The random logs in test/fixtures/logs, which releases wrote, and the ways in which a device that only reads merges them. */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import type { Device, Entry } from './convergence/device.js'
import { REPOSITORY } from './run.js'

/** An entry with its ops in hexadecimal. */
type StoredEntry = Omit<Entry, 'ops'> & { ops: string }

export interface Log {
  seed: number
  /** The entries of three writers, in the order of the merge. */
  entries: StoredEntry[]
  /** The indexes of the entries, in the order in which they reached one of the writers. */
  arrival: number[]
}

/** Each digest covers the tree after every entry, because a later write can hide a difference. */
export interface Outcome {
  /** The last tree of the merge in order, as `Device.dump` shows it. */
  tree: string[]
  /** Nothing is undone or finalized. */
  inOrder: string
  /** A late entry makes the device undo and reapply others. */
  asArrived: string
  /** The same, and entries are finalized as early as possible. That affects the rules of release 1.0. */
  finalized: string
}

const WRITERS = [[1], [2], [3]]

export function recordedLogs(name: string): (Log & { outcome: Outcome })[] {
  const bytes = brotliDecompressSync(readFileSync(join(REPOSITORY, 'test/fixtures/logs', `${name}.json.br`)))
  return JSON.parse(bytes.toString()) as (Log & { outcome: Outcome })[]
}

/** Merges a log three times. `newReader` returns an empty device that is none of the writers. */
export function outcomeOf(log: Log, newReader: () => Device): Outcome {
  const entries = log.entries.map((entry) => ({ ...entry, ops: Buffer.from(entry.ops, 'hex') }))
  const arrived = log.arrival.map((index) => entries[index])
  const { tree, digest } = merged(newReader(), entries, false)
  return {
    tree,
    inOrder: digest,
    asArrived: merged(newReader(), arrived, false).digest,
    finalized: merged(newReader(), arrived, true).digest,
  }
}

function merged(reader: Device, entries: Entry[], finalizes: boolean): { tree: string[]; digest: string } {
  const hash = createHash('sha256')
  try {
    for (const entry of entries) {
      reader.receive([entry])
      if (finalizes) reader.engine.settle(WRITERS, Infinity)
      if (entry.ops.length > 0) hash.update(JSON.stringify(reader.dump()))
    }
    return { tree: reader.dump(), digest: hash.digest('hex').slice(0, 16) }
  } finally {
    reader.store.release()
  }
}
