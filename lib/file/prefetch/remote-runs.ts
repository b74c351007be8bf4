/**
 * Decides how far to fetch ahead within one file whose content is elsewhere. A run is a series of reads that
 * continue each other. The window grows with the run, but a run that is expected to end, because the previous one did,
 * is fetched up to that end at once and no further.
 */
/** At 200 MB/s this covers a round trip of 80 ms, and it leaves part of the plaintext cache (read.ts) to others. */
const MAX_WINDOW_BYTES = 16 << 20
/** The window opens after this many bytes, and is WINDOW_TIMES as large as what was read. */
const WINDOW_AFTER_BYTES = 64 << 10
const WINDOW_TIMES = 4
const MAX_EXPECTED_BYTES = 4 << 20
/** A read may skip this much and still continue a run: the kernel leaves out the pages that it has. */
const GAP_BYTES = 64 << 10
/** A read may lag this much, since parallel reads overtake each other. Content further back may have been evicted. */
const LATE_BYTES = 2 << 20
/** Several programs may read one file at different places. */
const MAX_RUNS = 4

/** A chunk that is being fetched ahead. */
export interface Ahead {
  /** Where its extent ends in the file. */
  readonly end: number
  /** Gives it up, unless a reader waits for it. */
  cancel(): void
}

/** Starts to fetch what is missing of [from, to). */
export type FetchRange = (from: number, to: number) => Ahead[]

interface Run {
  readonly from: number
  end: number
  /** How long the run is expected to get; 0 if that is unknown. */
  readonly expectedBytes: number
  /** Bytes that were read beyond the expected ones. */
  surplusBytes: number
  fetchedTo: number
  ahead: Ahead[]
}

export class RemoteRuns {
  /** The one that was read last comes first. */
  #runs: Run[]

  /** The file has been read from `from` up to `end` so far. `headBytes`: how much of its start will probably be read. */
  constructor(from: number, end: number, headBytes: number) {
    const expectedBytes = from === 0 ? headBytes : 0
    const surplusBytes = Math.max(0, end - from - expectedBytes)
    this.#runs = from === 0 || end > from ? [{ from, end, expectedBytes, surplusBytes, fetchedTo: end, ahead: [] }] : []
  }

  /** Notes a read of [off, end), and fetches ahead of it. Returns true if it begins a new run. */
  read(off: number, end: number, mayGuess: boolean, fetch: FetchRange): boolean {
    const known = this.#runs.find(
      (run) => off >= Math.max(run.from, run.end - LATE_BYTES) && off <= run.end + GAP_BYTES,
    )
    const run = known ?? this.#jump(off, end, mayGuess)
    if (this.#runs[0] !== run) this.#runs = [run, ...this.#runs.filter((other) => other !== run)].slice(0, MAX_RUNS)
    const expectedEnd = run.from + run.expectedBytes
    run.surplusBytes += Math.max(0, end - Math.max(off, run.end, expectedEnd))
    run.end = Math.max(run.end, end)
    const isOpen = run.surplusBytes >= WINDOW_AFTER_BYTES
    const window = isOpen ? Math.min(MAX_WINDOW_BYTES, WINDOW_TIMES * run.surplusBytes) : 0
    const from = Math.max(run.end, run.fetchedTo)
    const to = Math.max(mayGuess ? expectedEnd : 0, run.end + window)
    // In steps, not at each read.
    if (to > from && to - from >= window / 4) {
      run.ahead = run.ahead.filter((chunk) => chunk.end > off).concat(fetch(from, to))
      run.fetchedTo = to
    }
    return !known
  }

  #jump(off: number, end: number, mayGuess: boolean): Run {
    const last = this.#runs.at(0)
    let expectedBytes = 0
    if (last) {
      // Requests for the previous position would delay this read.
      for (const chunk of last.ahead.splice(0))
        if (chunk.end <= off || chunk.end > off + MAX_WINDOW_BYTES) chunk.cancel()
      last.fetchedTo = last.end
      // The length of a header says nothing about the parts that follow.
      if (mayGuess && last.from > 0) expectedBytes = Math.min(MAX_EXPECTED_BYTES, last.end - last.from)
    }
    return { from: off, end, expectedBytes, surplusBytes: 0, fetchedTo: end, ahead: [] }
  }
}
