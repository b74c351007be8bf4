/** What happened during one seed, and the faults that were found. */
import { appendFileSync } from 'node:fs'

export class Journal {
  readonly lines: string[] = []
  readonly faults: string[] = []
  /** How often each program and each trouble ran. */
  readonly counts = new Map<string, number>()
  readonly #path: string
  readonly #onLine: ((line: string) => void) | undefined
  #isClosed = false

  constructor(path: string, onLine?: (line: string) => void) {
    this.#path = path
    this.#onLine = onLine
  }

  /** Lines begin with the time in UTC, as those of the daemons' logs do. */
  note(text: string): void {
    if (this.#isClosed) return
    const line = `${new Date().toISOString().slice(11, 23)} ${text.trim().replaceAll('\n', ' | ')}`
    this.lines.push(line)
    appendFileSync(this.#path, `${line}\n`)
    this.#onLine?.(line)
  }

  /** Ignores what programs report while the devices are torn down. */
  close(): void {
    this.#isClosed = true
  }

  count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1)
  }

  fault(text: string): void {
    if (this.#isClosed) return
    this.faults.push(text)
    this.note(`FAULT ${text}`)
  }
}
