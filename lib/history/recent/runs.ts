/** Divides the history into runs: the ops that one device has made without a pause. */
import { knob } from '../../knobs.js'
import { CHANGE_PAUSE_MS as PAUSE_MS } from '../../tree/history.js'
import type { Folders } from '../folders.js'
import type { OpRange } from './change-id.js'
import { spotOf } from './effects.js'
import { authorOf, readOps, type Batch, type OpsHost, type PastOp } from './read-ops.js'
import { Trails } from './trails.js'
import { Whereabouts } from './whereabouts.js'

/** One listing follows this many files in all, and then only a sample of each further run. */
const FOLLOWED_FILES = knob('runs.FOLLOWED_FILES', 10_000)
const SAMPLED_FILES = knob('runs.SAMPLED_FILES', 200)
const REMEMBERED_FILES = 65_536

export interface Run extends OpRange {
  startMs: number
  endMs: number
  trails: Trails
  /** `trails` has only its last ops and its first one. */
  isPartial: boolean
}

interface OpenRun extends Run {
  /** When it last came to another file. A log that keeps growing must not tie everything else into one run. */
  progressMs: number
  /** The earliest op so far, if it was not followed. It often creates the folder of all the others. */
  earliest?: () => { id: number; trails: Trails } | undefined
}

export class Runs {
  readonly #host: OpsHost
  readonly #folders: Folders
  readonly #after: Whereabouts
  readonly #open = new Map<number, OpenRun>()
  #followed = 0

  constructor(host: OpsHost, folders: Folders) {
    this.#host = host
    this.#folders = folders
    this.#after = new Whereabouts(host.tree, REMEMBERED_FILES)
  }

  /** Yields the runs in the scope of the folders. No run that follows one ends after its `boundMs`. `check` may throw. */
  async *read(check: () => void): AsyncGenerator<{ run: Run; boundMs: number }> {
    for await (const op of readOps(this.#host, (batch) => (check(), this.#skips(batch)))) {
      const isInScope = this.#isInScope(op)
      for (const [author, run] of this.#open) {
        const isOwn = isInScope && author === authorOf(op.id)
        if (isOwn ? this.#continues(run, op) : op.boundMs >= run.startMs - PAUSE_MS) continue
        yield this.#close(author, op.boundMs)
      }
      if (isInScope) this.#add(op)
      this.#after.rewind(op)
    }
    for (const author of this.#open.keys()) yield this.#close(author, -Infinity)
  }

  /** Where files were before the run that `read` has yielded last. */
  get before(): Pick<Whereabouts, 'pathOf'> {
    return this.#after
  }

  #close(author: number, boundMs: number): { run: Run; boundMs: number } {
    const run = this.#open.get(author)!
    this.#open.delete(author)
    const earliest = run.earliest?.()
    if (earliest) {
      run.first = earliest.id
      run.trails.all.push(...earliest.trails.all.filter(({ ino }) => !run.trails.has(ino)))
    }
    return { run, boundMs: Math.max(boundMs, ...[...this.#open.values()].map(({ endMs }) => endMs)) }
  }

  #skips(batch: Batch): boolean {
    const { minId, maxId, minMs, maxMs, isSteady, folders } = batch
    const run = authorOf(minId) === authorOf(maxId) ? this.#open.get(authorOf(minId)) : undefined
    const isConfined = this.#folders.names.length > 0
    const isOutside = (): boolean => folders().every((dir) => !this.#has(dir))
    if (!run?.isPartial || Math.abs(run.startMs - maxMs) > PAUSE_MS || minId > run.first || !isSteady())
      return isOutside()
    if (isConfined && isOutside()) return true
    run.first = minId
    run.startMs = Math.min(run.startMs, minMs)
    run.earliest = () => {
      const op = batch.oldest()
      return op && this.#alone(op)
    }
    return true
  }

  #continues(run: OpenRun, op: PastOp): boolean {
    if (op.id > run.first || Math.abs(run.startMs - op.tMs) > PAUSE_MS) return false
    return run.isPartial || run.progressMs - op.tMs <= PAUSE_MS || !this.#isNew(run, op)
  }

  #add(op: PastOp): void {
    const { id, tMs, lastId } = op
    const run = this.#open.get(authorOf(id)) ?? this.#begin(op)
    run.first = id
    run.lastWrite = Math.max(run.lastWrite, lastId)
    run.startMs = Math.min(run.startMs, tMs)
    const count = run.trails.all.length
    run.isPartial ||= count >= SAMPLED_FILES.value && this.#followed >= FOLLOWED_FILES.value
    if (run.isPartial) {
      const earliest = this.#alone(op)
      run.earliest = () => earliest
      return
    }
    // The start of a large file leads on to the file that was copied before it.
    if (this.#isNew(run, op) || op.born.some((ino) => this.#isOrdinary(ino))) run.progressMs = tMs
    run.trails.add(op, this.#after)
    this.#followed += run.trails.all.length - count
  }

  #begin({ id, tMs }: PastOp): OpenRun {
    const times = { startMs: tMs, endMs: tMs, progressMs: tMs }
    const run = { first: id, last: id, lastWrite: id, ...times, trails: new Trails(), isPartial: false }
    this.#open.set(authorOf(id), run)
    return run
  }

  #alone(op: PastOp): { id: number; trails: Trails } {
    const trails = new Trails()
    trails.add(op, this.#after)
    return { id: op.id, trails }
  }

  /** Whether an op concerns a file that the run does not have yet, other than a temporary one. */
  #isNew({ trails }: OpenRun, { names, born, written }: PastOp): boolean {
    return (
      names.some((name) => name.was !== 0 && !trails.has(name.was) && this.#isOrdinary(name.was, name)) ||
      [...born, ...written].some((ino) => !trails.has(ino) && this.#isOrdinary(ino))
    )
  }

  #isOrdinary(ino: number, place = this.#after.placeOf(ino)): boolean {
    return spotOf(this.#host.tree, this.#folders, place)?.kind === 'ordinary'
  }

  #isInScope({ names, born, written }: PastOp): boolean {
    return (
      names.some(({ dir }) => this.#has(dir)) ||
      [...born, ...written].some((ino) => this.#has(this.#after.placeOf(ino)?.dir ?? 0))
    )
  }

  #has(dir: number): boolean {
    const folder = this.#folders.get(dir)
    return folder !== undefined && this.#folders.isInScope(folder)
  }
}
