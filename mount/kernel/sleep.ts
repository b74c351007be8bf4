/**
 * Lets the machine suspend while programs wait for other devices.
 *
 * Before it suspends, the kernel freezes all processes in arbitrary order. A program in read(2) on a mount cannot be
 * frozen until its request is answered (request_wait_answer in fs/fuse/dev.c, and the wait for a page), but the daemon
 * may be frozen already. After 20 s (/sys/power/pm_freeze_timeout) the kernel gives up, and the laptop stays awake in
 * its bag. So waiting requests are answered beforehand: systemd-logind announces the suspend, and waits a few seconds
 * for processes that hold a "delay" inhibitor.
 *
 * Waiting requests fail with EIO, as on a timeout. EINTR would not work: programs that retry immediately would be in
 * their next request by the time the kernel freezes them. For the same reason, the delay is of no use against a program
 * that is simply busy on the mount. Only stopping it would help, and its shell would then take it for a suspended job.
 *
 *   calm       no request has waited for long, and no change has been replayed
 *   watching   subscribed to logind, and holding an inhibitor
 *   sleeping   logind has announced a suspend: current and new waits fail until it reports that the machine is awake
 */
import type { ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { hasBus, watchBus } from '../../lib/util/bus-signal.js'
import { startProgram } from '../../lib/util/start-program.js'

const SIGNAL = {
  path: '/org/freedesktop/login1',
  interface: 'org.freedesktop.login1.Manager',
  member: 'PrepareForSleep',
}
/** Reads of local content finish within this time, unless the disk is very busy. */
const LOCAL_MS = 300

export interface SleepOptions {
  /** Watching starts once a request has waited this long. It costs two small processes. */
  patienceMs: number
  /** Watching stops after this much time without a long wait. */
  calmMs: number
  /** The 'sleeping' state ends after this time if logind does not report a wake-up. */
  longestMs: number
}

interface Wait {
  sinceMs: number
  end: () => void
  timer?: NodeJS.Timeout
}

export class SleepWatch {
  readonly #options: SleepOptions
  readonly #waits = new Set<Wait>()
  #state: 'calm' | 'watching' | 'sleeping' = 'calm'
  #looks = false
  #lastMs = 0
  #unwatch = () => {}
  #inhibitor: ChildProcess | undefined
  #awake: NodeJS.Timeout | undefined
  #quiet: NodeJS.Timeout | undefined
  readonly #postponed: (() => void)[] = []

  constructor(options: Partial<SleepOptions> = {}) {
    this.#options = { patienceMs: 1000, calmMs: 60_000, longestMs: 60_000, ...options }
  }

  /**
   * Registers a waiting call that may depend on other devices. `end` must answer the call. It is never called after the
   * returned function has been called.
   */
  begin(end: () => void): () => void {
    const wait: Wait = { sinceMs: performance.now(), end }
    this.#waits.add(wait)
    if (this.#state === 'sleeping') this.#endSoon(wait)
    else this.#look()
    return () => {
      clearTimeout(wait.timer)
      this.#waits.delete(wait)
      if (this.#state === 'sleeping') this.#letGo()
    }
  }

  /**
   * Call this before each short call that this process makes on its own mount. Starts watching, and returns a promise
   * if the call must wait until the machine is awake again.
   */
  whenAwake(): Promise<void> | undefined {
    if (this.#state === 'sleeping') return new Promise((resolve) => this.#postponed.push(resolve))
    this.#lastMs = performance.now()
    if (this.#state === 'calm') this.#watch()
    this.#look()
    return undefined
  }

  close(): void {
    clearTimeout(this.#awake)
    clearTimeout(this.#quiet)
    this.#unwatch()
    this.#release()
    this.#state = 'calm'
    for (const resume of this.#postponed.splice(0)) resume()
  }

  /** Checks the waits periodically, as long as there are any or the state is 'watching'. */
  #look(): void {
    if (this.#looks) return
    this.#looks = true
    setTimeout(() => {
      this.#looks = false
      const nowMs = performance.now()
      const [oldest] = this.#waits
      if (oldest && nowMs - oldest.sinceMs >= this.#options.patienceMs) {
        this.#lastMs = nowMs
        if (this.#state === 'calm') this.#watch()
      } else if (this.#state === 'watching' && nowMs - this.#lastMs > this.#options.calmMs) {
        this.close()
      }
      if (this.#waits.size > 0 || this.#state === 'watching') this.#look()
    }, this.#options.patienceMs).unref()
  }

  #watch(): void {
    this.#state = 'watching'
    // Without a bus or logind no signal arrives. The next long wait after a calm period tries again.
    this.#unwatch = watchBus(
      SIGNAL,
      (body, isLittle) => this.#told((isLittle ? body[0] : body[3]) === 1),
      () => this.#release(),
    )
    this.#inhibit()
  }

  /**
   * While the inhibitor runs, logind delays a suspend, by default for 5 s (InhibitDelayMaxSec=). The inhibitor exits
   * when its stdin closes, so it cannot outlive this process.
   *
   * This process must have no file of its own mounts open for writing. The child would close it at execve(2), and wait
   * for this thread to answer the FLUSH request while this thread waits for the child.
   */
  #inhibit(): void {
    if (!hasBus()) return
    const inhibitor = startProgram(
      'systemd-inhibit',
      ['--what=sleep', '--mode=delay', '--who=dfs', '--why=programs are waiting for data from other devices', 'cat'],
      { stdio: ['pipe', 'ignore', 'ignore'] },
    )
    inhibitor.on('error', () => {})
    inhibitor.stdin!.on('error', () => {})
    inhibitor.unref()
    ;(inhibitor.stdin as Socket).unref()
    this.#inhibitor = inhibitor
  }

  #told(isComing: boolean): void {
    clearTimeout(this.#awake)
    if (!isComing) {
      if (this.#state !== 'sleeping') return
      this.#state = 'watching'
      for (const wait of this.#waits) clearTimeout(wait.timer)
      for (const resume of this.#postponed.splice(0)) resume()
      this.#inhibit()
      return this.#look()
    }
    this.#state = 'sleeping'
    this.#awake = setTimeout(() => this.#told(false), this.#options.longestMs).unref()
    for (const wait of this.#waits) this.#endSoon(wait)
    this.#letGo()
  }

  #endSoon(wait: Wait): void {
    wait.timer = setTimeout(wait.end, Math.max(0, wait.sinceMs + LOCAL_MS - performance.now()))
  }

  /**
   * Allows the suspend if no request is waiting after a short delay. The delay is needed because the kernel requests a
   * page again after a failed readahead.
   */
  #letGo(): void {
    clearTimeout(this.#quiet)
    this.#quiet = setTimeout(() => {
      if (this.#waits.size === 0) this.#release()
    }, LOCAL_MS).unref()
  }

  #release(): void {
    this.#inhibitor?.stdin?.end()
    this.#inhibitor = undefined
  }
}

/** Shared by all mounts of this process. */
export const sleepWatch = new SleepWatch()
