/**
 * A token bucket in shared memory, so that the main thread and the network thread draw on one limit.
 *
 * Its state is a single number: the time at which all bytes taken so far are paid for. `take` never refuses. It returns
 * how long the caller should wait before it takes more, so callers that wait are served in turn, and bytes that could
 * not wait delay the others.
 */

/** Unused allowance is kept for this long, which makes up for timers that fire late. */
const BURST_MS = 300
/**
 * Callers count payload. Packet headers add about 4 %, so with half of that a limit holds closely whether or not the
 * observer counts them.
 */
const WIRE_FACTOR = 1.02

const nowUs = (): number => Number(process.hrtime.bigint() / 1000n)

/** Debt is forgiven beyond the larger of these. */
export interface MaxDebt {
  ms: number
  bytes: number
}

/** Enough for several of the largest chunks, but a large burst of metadata does not stop content for hours. */
const MAX_DEBT: MaxDebt = { ms: 20_000, bytes: 8 << 20 }

export class Bucket {
  readonly memory: SharedArrayBuffer
  readonly #paidAtUs: BigInt64Array
  /** The rate, and 1 if the local network is exempt. */
  readonly #rate: Uint32Array
  readonly #maxDebt: MaxDebt

  /** `memory`: that of a bucket in another thread. */
  constructor({
    memory = new SharedArrayBuffer(16),
    maxDebt = MAX_DEBT,
  }: { memory?: SharedArrayBuffer; maxDebt?: MaxDebt } = {}) {
    this.memory = memory
    this.#paidAtUs = new BigInt64Array(memory, 0, 1)
    this.#rate = new Uint32Array(memory, 8, 2)
    this.#maxDebt = maxDebt
  }

  /** 0: unlimited. Changing it forgives all debt. */
  get bytesPerS(): number {
    return Atomics.load(this.#rate, 0)
  }

  set bytesPerS(rate: number) {
    if (Atomics.exchange(this.#rate, 0, rate) !== rate) Atomics.store(this.#paidAtUs, 0, 0n)
  }

  set limitsLan(isLimited: boolean) {
    Atomics.store(this.#rate, 1, isLimited ? 0 : 1)
  }

  /** Whether there is a limit for a destination. `isOnLan` is called only if that matters. */
  covers(isOnLan: () => boolean): boolean {
    return this.bytesPerS > 0 && (Atomics.load(this.#rate, 1) === 0 || !isOnLan())
  }

  /** The time until all bytes taken so far are paid for. */
  get debtMs(): number {
    return Math.max(0, (Number(Atomics.load(this.#paidAtUs, 0)) - nowUs()) / 1000)
  }

  /** The bytes that the limit allows in this time. */
  bytesIn(ms: number): number {
    return Math.ceil((this.bytesPerS * ms) / 1000)
  }

  /** Returns the resulting `debtMs`. A negative amount gives back bytes that were not transferred after all. */
  take(bytes: number): number {
    const rate = this.bytesPerS
    if (rate === 0) return 0
    const usPerByte = (1e6 * WIRE_FACTOR) / rate
    const maxDebtUs = Math.max(this.#maxDebt.ms * 1000, this.#maxDebt.bytes * usPerByte)
    for (;;) {
      const now = nowUs()
      const before = Atomics.load(this.#paidAtUs, 0)
      const after = Math.min(now + maxDebtUs, Math.max(Number(before), now - BURST_MS * 1000) + bytes * usPerByte)
      if (Atomics.compareExchange(this.#paidAtUs, 0, before, BigInt(Math.round(after))) === before)
        return Math.max(0, (after - now) / 1000)
    }
  }
}
