/**
 * Gives a first name to a file whose ops do not fit into one call. The file is created under a temporary name, filled
 * call by call, and renamed, so no device sees a part of it under its name.
 *
 * Each call waits for the previous one. Calls that were queued together would delay the changes of other programs for
 * longer than the proposer allows.
 */
import type { Timers } from '../../clock.js'
import { MAX_CALL_BYTES } from '../../limits.js'
import type { ContentOp, CreateOp, Op } from '../../log/ops.js'
import type { Outcome } from '../../tree/tree.js'
import { Port } from '../../util/port.js'
import { opBytes } from './call.js'

/** Leaves room for the small chunks that travel in a call. */
const MAX_OPS_BYTES = MAX_CALL_BYTES - 64 * 1024
/** How long a file whose name was taken at the last moment can be linked under another one. */
const RETRY_MS = 30_000

/** Records temporary names, so that the next session removes them after a crash. */
export interface StagingNames {
  begin(parent: number): Buffer
  ended(parent: number, name: Buffer): void
}

export interface StagedLinksHost {
  readonly timers: Timers
  /** Resolves with the outcome of the first op. `isPatient`: it waits for a majority without a timeout. */
  propose(ops: Op[], isPatient?: boolean): Promise<Outcome>
  isTaken(parent: number, name: Buffer): boolean
}

type Place = Pick<CreateOp, 'parent' | 'name' | 'time'>

export class StagedLinks {
  readonly names = new Port<StagingNames | undefined>(undefined)
  readonly #host: StagedLinksHost
  /** The files that are being sent. */
  readonly #sending = new Map<number, Promise<unknown>>()
  /** Complete files that still have their temporary name. */
  readonly #staged = new Map<number, { place: Place; cancel: () => void }>()

  constructor(host: StagedLinksHost) {
    this.#host = host
  }

  /** Other ops on a file must wait for this, or its remaining calls would overwrite them. */
  sending(ino: number): Promise<unknown> | undefined {
    return this.#sending.get(ino)
  }

  /** Proposes the ops that create a file. The first one is its `create`. */
  introduce(ops: Op[]): Promise<Outcome> {
    const { names } = this
    if (!names.to || inCalls(ops).length === 1) return this.#host.propose(ops)
    const create = ops[0] as CreateOp
    if (this.#host.isTaken(create.parent, create.name)) return Promise.resolve('EEXIST')
    const done = this.#send(create, ops.slice(1), names.to).finally(() => this.#sending.delete(create.ino))
    this.#sending.set(
      create.ino,
      done.catch(() => {}),
    )
    return done
  }

  /** Gives a staged file its name. Returns undefined if the file is not staged. */
  link(ino: number, to: Place): Promise<Outcome> | undefined {
    const staged = this.#staged.get(ino)
    if (!staged) return undefined
    this.#staged.delete(ino)
    staged.cancel()
    return this.#rename(ino, staged.place, to)
  }

  close(): void {
    for (const { cancel } of this.#staged.values()) cancel()
    this.#staged.clear()
  }

  async #send(create: CreateOp, rest: Op[], names: StagingNames): Promise<Outcome> {
    const place = { parent: create.parent, name: names.begin(create.parent), time: create.time }
    const growing = rest.map((op, i) => (op.type === 'content' ? asGrowing(op, i === rest.length - 1) : op))
    let outcome: Outcome = 'EIO'
    try {
      for (const ops of inCalls([{ ...create, ...place }, ...growing])) {
        outcome = 'EIO'
        outcome = await this.#host.propose(ops)
        if (outcome !== '') return outcome
      }
    } finally {
      if (outcome !== '') this.#remove(place)
    }
    return this.#rename(create.ino, place, create)
  }

  async #rename(ino: number, from: Place, to: Place): Promise<Outcome> {
    const outcome = await this.#host.propose([
      { type: 'rename', ...from, ino: 0, newParent: to.parent, newName: to.name, over: 0, exchange: false },
    ])
    if (outcome === '') this.names.to?.ended(from.parent, from.name)
    else if (outcome !== 'EEXIST') this.#remove(from)
    else {
      const cancel = this.#host.timers.after(RETRY_MS, () => {
        this.#staged.delete(ino)
        this.#remove(from)
      })
      this.#staged.set(ino, { place: from, cancel })
    }
    return outcome
  }

  /** The removal is ordered before any later link, which could otherwise name an incomplete file. */
  #remove(place: Place): void {
    this.#host
      .propose([{ type: 'unlink', ...place, ino: 0, dir: false }], true)
      .then((outcome) => {
        if (outcome === '' || outcome === 'ENOENT') this.names.to?.ended(place.parent, place.name)
      })
      .catch(() => {
        /* the next session removes the name */
      })
  }
}

/**
 * Makes the file grow on other devices, where an unchanged size would count as a hidden edit (merged-edits.ts). This
 * device has all of the content, and keeps it because the op does not cut.
 */
function asGrowing(op: ContentOp, isLast: boolean): ContentOp {
  const piece = op.pieces.at(-1)
  return { ...op, cut: Infinity, size: isLast || !piece ? op.size : piece.off + piece.len }
}

function inCalls(ops: Op[]): Op[][] {
  const calls: Op[][] = []
  let bytes = Infinity
  for (const op of ops) {
    const size = opBytes(op)
    if (bytes + size > MAX_OPS_BYTES) {
      calls.push([])
      bytes = 0
    }
    calls.at(-1)!.push(op)
    bytes += size
  }
  return calls
}
