/**
 * Lets the machine go to sleep while programs wait for other devices.
 *
 * Before it suspends, the kernel freezes all processes, in no order that helps: a program in read(2) of a mount cannot be frozen until its
 * request is answered (request_wait_answer in fs/fuse/dev.c, and the wait for a page), and who should answer is frozen already. After
 * 20 s (/sys/power/pm_freeze_timeout) it gives up, and the laptop stays awake in its bag. So whoever waits is answered before: systemd-logind
 * says when the machine is about to sleep, and waits a few seconds for those that asked it to (an inhibitor of the kind "delay").
 *
 * What waits ends with EIO, as when nobody has answered in time. Not with EINTR: programs that try again at once would be in the next
 * request when the kernel comes to them.
 *
 *   calm       nothing has waited for long
 *   watching   logind is listened to, and asked to wait for us
 *   sleeping   it has said so: waits end, also those that begin now, until it says that the machine is awake
 */
import { spawn, type ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { watchBus } from '../../lib/util/bus-signal.js'

const SIGNAL = {
  path: '/org/freedesktop/login1',
  interface: 'org.freedesktop.login1.Manager',
  member: 'PrepareForSleep',
}
/** Content of this device comes sooner, but from a disk that is very busy. */
const LOCAL_MS = 300

export interface SleepOptions {
  /** A wait is worth two small processes after so long. */
  patienceMs: number
  /** Nothing has waited for so long: they end. */
  calmMs: number
  /** If nobody says that the machine is awake again. */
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

  constructor(options: Partial<SleepOptions> = {}) {
    this.#options = { patienceMs: 1000, calmMs: 60_000, longestMs: 60_000, ...options }
  }

  /** A call waits that may wait for others. `end` answers it; not after the function returned was called. */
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

  close(): void {
    clearTimeout(this.#awake)
    clearTimeout(this.#quiet)
    this.#unwatch()
    this.#release()
    this.#state = 'calm'
  }

  /** Once in a while, as long as there is anything to see. */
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
    // Without a bus, or a logind, nobody tells: asked again when something waits after the next calm.
    this.#unwatch = watchBus(
      SIGNAL,
      (body, isLittle) => this.#told((isLittle ? body[0] : body[3]) === 1),
      () => this.#release(),
    )
    this.#inhibit()
  }

  /** As long as it runs, logind waits with going to sleep: 5 s, unless told otherwise (InhibitDelayMaxSec=). It ends with its input, and so with us. */
  #inhibit(): void {
    const inhibitor = spawn(
      'systemd-inhibit',
      ['--what=sleep', '--mode=delay', '--who=dfs', '--why=programs wait for content of other devices', 'cat'],
      { stdio: ['pipe', 'ignore', 'ignore'] },
    )
    inhibitor.on('error', () => {})
    inhibitor.stdin.on('error', () => {})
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

  /** Nobody waits any more: it may sleep. Not at once, for after a failed read ahead the kernel asks again for the page. */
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

/** Of all mounts of this process. */
export const sleepWatch = new SleepWatch()
