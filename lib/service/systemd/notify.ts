/**
 * Tells the service manager how it goes, as sd_notify(3). Node has no datagram
 * sockets of the Unix kind: systemd's own program sends what is said.
 *
 * `systemd-notify` waits until systemd has taken the message, so nothing is lost when it exits. Sending from the addon
 * would save these short processes, but needs a second way to build it. Two more minutes cover a single sync of a slow
 * disk, during which the kernel counts no work.
 */
import { startProgram } from '../../util/start-program.js'

export interface Notifier {
  /** It serves from now on; the manager is told regularly that it is alive. */
  ready(status: string): void
  /** Runs work that may hold the event loop for longer than the manager's watchdog allows. */
  unwatched<T>(work: () => Promise<T>): Promise<T>
  /** One line for people. */
  status(text: string): void
  /**
   * It ends. All that is said after is that it needs more time, each time that `isBusy` says that work was done since it was asked last:
   * one that hangs is killed.
   */
  stopping(isBusy?: () => boolean): void
}

/** Where nobody listens. */
export const SILENT: Notifier = { ready() {}, unwatched: (work) => work(), status() {}, stopping() {} }

/** So long the manager waits at least after each such word; one slow sync of a disk fits in. Said four times as often. */
const MORE_TIME_MS = 120_000

/** Three chances before the manager takes us for dead. */
const BEATS_PER_LIMIT = 3
const UNWATCHED_MS = 86_400_000

/** Undefined unless a manager has started this process and listens. `onFault`: its program cannot be run. */
export function notifierOf(env: NodeJS.ProcessEnv, onFault: (error: unknown) => void, moreTimeMs = MORE_TIME_MS): Notifier | undefined {
  const socket = env['NOTIFY_SOCKET']
  if (!socket) return undefined
  const limitMs = !env['WATCHDOG_PID'] || Number(env['WATCHDOG_PID']) === process.pid ? Number(env['WATCHDOG_USEC'] ?? 0) / 1000 : 0
  return new ProgramNotifier({ NOTIFY_SOCKET: socket, PATH: env['PATH'] }, limitMs > 0 ? limitMs / BEATS_PER_LIMIT : undefined, onFault, moreTimeMs)
}

class ProgramNotifier implements Notifier {
  readonly #env: NodeJS.ProcessEnv
  readonly #beatMs: number | undefined
  readonly #onFault: (error: unknown) => void
  readonly #moreTimeMs: number
  #timer: NodeJS.Timeout | undefined
  /** In order, one at a time. */
  #last: Promise<void> = Promise.resolve()
  #said = ''
  #isOver = false

  constructor(env: NodeJS.ProcessEnv, beatMs: number | undefined, onFault: (error: unknown) => void, moreTimeMs: number) {
    this.#moreTimeMs = moreTimeMs
    this.#env = env
    this.#beatMs = beatMs
    this.#onFault = onFault
  }

  ready(status: string): void {
    this.#said = status
    this.#send('READY=1', `STATUS=${status}`)
    if (this.#beatMs !== undefined) this.#timer = setInterval(() => this.#send('WATCHDOG=1'), this.#beatMs).unref()
  }

  async unwatched<T>(work: () => Promise<T>): Promise<T> {
    if (this.#beatMs === undefined) return work()
    const limitMs = this.#beatMs * BEATS_PER_LIMIT
    this.#send(`WATCHDOG_USEC=${UNWATCHED_MS * 1000}`)
    await this.#last
    return work().finally(() => this.#send(`WATCHDOG_USEC=${Math.round(limitMs * 1000)}`))
  }

  status(text: string): void {
    if (text === this.#said) return
    this.#said = text
    this.#send(`STATUS=${text}`)
  }

  stopping(isBusy?: () => boolean): void {
    if (this.#isOver) return
    this.#send('STOPPING=1', 'STATUS=flushing')
    clearInterval(this.#timer)
    this.#isOver = true
    if (!isBusy) return
    // The manager's own limit counts from now on: it is longer than this, but for who has set a short one.
    this.#timer = setInterval(() => { if (isBusy()) this.#say(`EXTEND_TIMEOUT_USEC=${this.#moreTimeMs * 1000}`) }, this.#moreTimeMs / 4).unref()
  }

  #send(...lines: string[]): void {
    if (!this.#isOver) this.#say(...lines)
  }

  #say(...lines: string[]): void {
    const assignments = lines.map((line) => line.replaceAll('\n', ' '))
    this.#last = this.#last.then(() => new Promise((resolve) => {
      const child = startProgram('systemd-notify', assignments, { env: this.#env, stdio: 'ignore' })
      child.once('error', (error) => {
        this.#onFault(error)
        resolve()
      })
      child.once('exit', () => resolve())
    }))
  }
}
