/** Finds the program behind a request. FUSE names only the thread, and editors often read and save in different ones. */
import { existsSync } from 'node:fs'
import { Program, SAVE_GAP_SECONDS } from '../lib/tree/save-recorder.js'
import { readNote } from '../lib/util/note-file.js'
import type { Caller } from './operations.js'

/** A thread that has been silent for this long is looked up again, because its number may have been reused. */
const TRUSTED_MS = SAVE_GAP_SECONDS * 1000
const MIN_SWEPT_THREADS = 256

interface Process {
  program: Program
  /** With the number, it identifies the process. */
  startTicks: string
}

interface Thread {
  program: Program | undefined
  usedMs: number
}

export class Programs {
  readonly #threads = new Map<number, Thread>()
  readonly #processes = new Map<number, Process>()
  #sweepAt = MIN_SWEPT_THREADS

  /** Undefined for a caller outside the daemon's pid namespace, and with a driver that names the daemon itself. */
  of({ pid }: Caller): Program | undefined {
    if (pid === 0 || pid === process.pid) return undefined
    const nowMs = Date.now()
    const known = this.#threads.get(pid)
    if (known && nowMs - known.usedMs < TRUSTED_MS) {
      known.usedMs = nowMs
      return known.program
    }
    if (this.#threads.size >= this.#sweepAt) this.#sweep(nowMs)
    const program = this.#lookUp(pid)
    this.#threads.set(pid, { program, usedMs: nowMs })
    return program
  }

  #lookUp(tid: number): Program | undefined {
    const pid = Number(/^Tgid:\s*(\d+)/m.exec(readNote(`/proc/${tid}/status`))?.[1])
    if (!pid) return undefined
    // See proc_pid_stat(5): the start time is field 22, and field 2 is a name in parentheses that may contain anything.
    const stat = readNote(`/proc/${pid}/stat`)
    const startTicks = stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19]
    if (this.#processes.get(pid)?.startTicks !== startTicks)
      this.#processes.set(pid, { program: new Program(), startTicks })
    return this.#processes.get(pid)!.program
  }

  /** A new file keeps a reference to its program, so a process is not needed here once it has ended. */
  #sweep(nowMs: number): void {
    for (const pid of this.#processes.keys()) if (!existsSync(`/proc/${pid}`)) this.#processes.delete(pid)
    for (const [tid, { usedMs }] of this.#threads)
      if (nowMs - usedMs >= TRUSTED_MS || !existsSync(`/proc/${tid}`)) this.#threads.delete(tid)
    this.#sweepAt = Math.max(MIN_SWEPT_THREADS, 2 * this.#threads.size)
  }
}
