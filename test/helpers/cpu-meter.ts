/** Measures the CPU time of a group of processes, including daemons that have left their parent. */
import { readdirSync, readFileSync } from 'node:fs'

const SAMPLE_MS = 500
/** A process that is just being started may not show its environment yet. */
const CHECKS_OF_STRANGERS = 2
/** USER_HZ, the unit of /proc/PID/stat. */
const TICKS_PER_SECOND = 100

interface Sample {
  parent: number
  /** Its own time, and that of the children that it has waited for. */
  ticks: number
}

/** A daemon's time between the last sample and its end is not counted. */
export class CpuMeter {
  readonly #isMember: (pid: number) => boolean
  readonly #timer = setInterval(() => this.#sample(), SAMPLE_MS).unref()
  #living = new Map<number, Sample>()
  /** How often each other process has been checked. Checking all of them for each sample would slow the tests. */
  #strangers = new Map<number, number>()
  #endedTicks = 0
  #takenTicks = 0

  constructor(isMember: (pid: number) => boolean) {
    this.#isMember = isMember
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

  #members(): number[] {
    const checked = this.#strangers
    this.#strangers = new Map()
    return allProcesses().filter((pid) => {
      const checks = checked.get(pid) ?? 0
      const isMember = this.#living.has(pid) || (checks < CHECKS_OF_STRANGERS && this.#isMember(pid))
      if (!isMember) this.#strangers.set(pid, checks + 1)
      return isMember
    })
  }

  #sample(): number {
    const before = this.#living
    this.#living = new Map(this.#members().flatMap(sampleOf))
    // A parent inherits the time of a child that it waits for, so that child must not be counted again.
    const isInherited = ({ parent }: Sample): boolean =>
      this.#living.has(parent) || (before.has(parent) && isInherited(before.get(parent)!))
    for (const [pid, last] of before) if (!this.#living.has(pid) && !isInherited(last)) this.#endedTicks += last.ticks
    return [...this.#living.values()].reduce((sum, { ticks }) => sum + ticks, this.#endedTicks)
  }
}

export function allProcesses(): number[] {
  return readdirSync('/proc').map(Number).filter(Number.isInteger)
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
