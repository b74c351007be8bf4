/**
 * The daemon's log: `daemon.log` in the store, and the lines before it in
 * `daemon.log.1`; together at most twice MAX_LOG_BYTES. It lies beside sealed
 * data, so it never says what is in the drive: of an error, the code and where
 * in the program, not the message, which may name a file.
 */
import { closeSync, fstatSync, ftruncateSync, writeSync } from 'node:fs'
import { isDfsError } from '../errors.js'
import { leadsIntoOwnMount } from '../util/own-mounts.js'
import { copyFileSync, openSync } from '../util/store-fs.js'

/** Weeks of a daemon's life; a fault that repeats must not fill the disk. */
const MAX_LOG_BYTES = 1024 * 1024

export class DaemonLog {
  readonly #path: string
  readonly #fd: number
  readonly #mirror: ((line: string) => void) | undefined

  /** `mirror` also gets each line (onlooker.ts). */
  constructor(path: string, mirror?: (line: string) => void) {
    this.#path = path
    this.#fd = openSync(path, 'a', 0o600)
    this.#mirror = mirror
  }

  /** Never throws: a full disk must not end the daemon. */
  line(text: string): void {
    try {
      // Emptied in place, for standard error of the process is open on the same file, in append mode.
      if (fstatSync(this.#fd).size > MAX_LOG_BYTES) {
        const older = `${this.#path}.1`
        if (![this.#path, older].some(leadsIntoOwnMount)) copyFileSync(this.#path, older)
        ftruncateSync(this.#fd, 0)
      }
      writeSync(this.#fd, `${new Date().toISOString()} [${process.pid}] ${text}\n`)
    } catch {
      // Nowhere to say so.
    }
    this.#mirror?.(`dfs: ${text}\n`)
  }

  fault(during: string, error: unknown): void {
    this.line(`unexpected error (${during}): ${describe(error)}`)
  }

  close(): void {
    closeSync(this.#fd)
  }
}

/** Without the message. */
function describe(error: unknown): string {
  if (!(error instanceof Error)) return typeof error
  const code = isDfsError(error) ? error.code : ((error as NodeJS.ErrnoException).code ?? '')
  const frames = (error.stack ?? '').split('\n').slice(error.message.split('\n').length).filter((line) => /^\s+at /.test(line)).map((line) => line.trim())
  return [`${error.name} ${code}`, ...frames.slice(0, 12), ...(error.cause ? [`caused by ${describe(error.cause)}`] : [])].join(' | ')
}
