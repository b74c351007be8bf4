/** Measures the CPU time of a group of processes, including daemons that have left their parent. */
import { readFileSync } from 'node:fs'

const SAMPLE_MS = 500
/** USER_HZ, the unit of /proc/PID/stat. */
const TICKS_PER_SECOND = 100

interface Sample {
  parent: number
  /** Its own time, and that of the children that it has waited for. */
  ticks: number
}

/** A daemon's time between the last sample and its end is not counted. */
export class CpuMeter {
  readonly #pids: () => number[]
  readonly #timer = setInterval(() => this.#sample(), SAMPLE_MS).unref()
  #living = new Map<number, Sample>()
  #endedTicks = 0
  #takenTicks = 0

  constructor(pids: () => number[]) {
    this.#pids = pids
  }

  /** The seconds of CPU time since the previous call. */
  take(): number {
    const ticks = Math.max(this.#sample() - this.#takenTicks, 0)
    this.#takenTicks += ticks
    return ticks / TICKS_PER_SECOND
  }

  close(): void {
    clearInterval(this.#timer)
  }

  #sample(): number {
    const before = this.#living
    this.#living = new Map(this.#pids().flatMap(sampleOf))
    // A parent inherits the time of a child that it waits for, so that child must not be counted again.
    const isInherited = ({ parent }: Sample): boolean =>
      this.#living.has(parent) || (before.has(parent) && isInherited(before.get(parent)!))
    for (const [pid, last] of before) if (!this.#living.has(pid) && !isInherited(last)) this.#endedTicks += last.ticks
    return [...this.#living.values()].reduce((sum, { ticks }) => sum + ticks, this.#endedTicks)
  }
}

function sampleOf(pid: number): [number, Sample][] {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    // The fields from the third on. The second is the program's name, which may contain anything.
    const fields = stat.slice(stat.lastIndexOf(') ') + 2).split(' ')
    const ticks = fields.slice(11, 15).reduce((sum, field) => sum + Number(field), 0)
    return [[pid, { parent: Number(fields[1]), ticks }]]
  } catch {
    return []
  }
}
