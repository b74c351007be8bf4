/**
 * The process of an etcd member. It never outlives this process: a watchdog shell reads from a socket pair whose other
 * end is held here, and kills the member if that end closes without sending a line, as after kill -9.
 */
import type { ChildProcess } from 'node:child_process'
import { fstatSync, ftruncateSync, closeSync } from 'node:fs'
import { join } from 'node:path'
import type { Writable } from 'node:stream'
import type { Timers } from '../../../clock.js'
import { Alarm } from '../../../util/alarm.js'
import { Backoff } from '../../../util/backoff.js'
import { SETTINGS_FILE } from './folder.js'
import { startProgram } from '../../../util/start-program.js'
import { asOwnerOf, copyFileSync, openSync } from '../../../util/store-fs.js'

/** Pause before restarting a member that exited unexpectedly. It doubles each time. */
const PAUSE_MS = 500
const LONGEST_PAUSE_MS = 60_000
/** A member that ran this long counts as healthy, which resets the pause. */
const WELL_MS = 60_000
/** Time between SIGTERM and SIGKILL, during which a leader transfers its leadership. */
const END_MS = 5000
/** The same limit as for the daemon's log. */
const MAX_LOG_BYTES = 1024 * 1024
const LOOK_AT_LOG_MS = 60_000
/** `$$` is the shell's pid, which the member takes over through `exec`. */
const WATCHED = '{ read -r _ || kill -9 $$; } <&3 >/dev/null 2>&1 & exec "$0" "$@" 3<&-'

export interface MemberProcessParts {
  /** The member's working directory. Socket addresses are relative to it. */
  readonly dir: string
  readonly timers: Timers
  /** Called before each start. Writes the settings, and returns the path of the program. */
  prepare(): Promise<string>
  /** Called with the reason if the member exits unexpectedly or cannot start, and with undefined when it starts. */
  onTrouble(why: string | undefined): void
}

export class MemberProcess {
  readonly #p: MemberProcessParts
  #child: ChildProcess | null = null
  #isClosed = false
  #isRestarting = false
  readonly #pause = new Backoff(PAUSE_MS, LONGEST_PAUSE_MS)
  #endPause: (() => void) | null = null
  #over: Promise<void> | null = null
  readonly #logTrimmer: Alarm

  constructor(parts: MemberProcessParts) {
    this.#p = parts
    this.#logTrimmer = new Alarm(parts.timers)
  }

  get logPath(): string {
    return join(this.#p.dir, 'etcd.log')
  }

  /** Undefined while it does not run. */
  get pid(): number | undefined {
    return this.#child?.pid
  }

  /** Keeps the member running until `close`. */
  start(): void {
    this.#over ??= this.#run()
    if (!this.#logTrimmer.isSet) this.#logTrimmer.every(LOOK_AT_LOG_MS, () => this.#trimLog())
  }

  /** Stops the member, and starts it again without a pause. */
  restart(): void {
    if (!this.#child) return
    this.#isRestarting = true
    this.#end()
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#logTrimmer.close()
    this.#endPause?.()
    this.#end()
    await this.#over
  }

  #end(): void {
    const child = this.#child
    if (!child) return
    child.kill('SIGTERM')
    const cancel = this.#p.timers.after(END_MS, () => child.kill('SIGKILL'))
    child.once('exit', cancel)
  }

  async #run(): Promise<void> {
    while (!this.#isClosed) {
      const startedMs = this.#p.timers.nowMs()
      const why = await this.#once().catch((e: Error) => e.message)
      if (this.#isClosed) return
      if (this.#isRestarting) {
        this.#isRestarting = false
        continue
      }
      this.#p.onTrouble(why)
      if (this.#p.timers.nowMs() - startedMs >= WELL_MS) this.#pause.reset()
      await new Promise<void>((go) => {
        const cancel = this.#p.timers.after(this.#pause.next(), go)
        this.#endPause = () => {
          cancel()
          go()
        }
      })
      this.#endPause = null
    }
  }

  /** Runs the member once, and resolves with a description of how it exited. */
  async #once(): Promise<string> {
    const program = await this.#p.prepare()
    if (this.#isClosed) return ''
    const owner = asOwnerOf(this.#p.dir)
    const log = openSync(this.logPath, 'a', 0o600)
    const env = Object.fromEntries(
      Object.entries(owner?.env ?? process.env).filter(([name]) => !name.startsWith('ETCD')),
    )
    // etcd refuses to start on architectures that its developers do not test, unless this is set.
    if (process.arch === 'arm64') env.ETCD_UNSUPPORTED_ARCH = 'arm64'
    const child = startProgram('/bin/sh', ['-c', WATCHED, program, '--config-file', SETTINGS_FILE], {
      ...owner,
      cwd: this.#p.dir,
      env,
      stdio: ['ignore', log, log, 'pipe'],
    })
    closeSync(log)
    const lifeline = child.stdio[3] as Writable
    lifeline.on('error', () => {
      /* the watchdog has exited with the member */
    })
    this.#child = child
    const how = new Promise<string>((resolve) => {
      child.once('error', (e) => resolve(e.message))
      child.once('exit', (code, signal) => resolve(signal ? `killed by ${signal}` : `exit code ${code}`))
    })
    this.#p.onTrouble(undefined)
    const why = await how
    // Dismiss the watchdog, because the pid may soon be reused by another process.
    lifeline.end('\n')
    this.#child = null
    return `the etcd member on this device exited (${why}); see ${this.logPath} for the cause`
  }

  /** Truncates the log in place, because the member has it open in append mode. */
  #trimLog(): void {
    try {
      const fd = openSync(this.logPath, 'r+')
      try {
        if (fstatSync(fd).size <= MAX_LOG_BYTES) return
        copyFileSync(this.logPath, `${this.logPath}.1`)
        ftruncateSync(fd, 0)
      } finally {
        closeSync(fd)
      }
    } catch {
      // It has not started yet, or the disk is full.
    }
  }
}
