/**
 * The process of an etcd member. It never outlives this one: a shell beside it reads from a socket pair whose other end
 * is here, and kills the member when that closes without a word, as after kill -9.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { copyFileSync, fstatSync, ftruncateSync, openSync, closeSync } from 'node:fs'
import { join } from 'node:path'
import type { Writable } from 'node:stream'
import type { Timers } from '../../../clock.js'
import { Alarm } from '../../../util/alarm.js'
import { Backoff } from '../../../util/backoff.js'
import { SETTINGS_FILE } from './folder.js'

/** After a member that ended by itself; twice as long each time. */
const PAUSE_MS = 500
const LONGEST_PAUSE_MS = 60_000
/** A member that ran for so long was well. */
const WELL_MS = 60_000
/** A leader hands over to another one first. */
const END_MS = 5000
/** As the daemon's own log. */
const MAX_LOG_BYTES = 1024 * 1024
const LOOK_AT_LOG_MS = 60_000
/** `$$` is the shell, whose process the member then has. */
const WATCHED = '{ read -r _ || kill -9 $$; } <&3 >/dev/null 2>&1 & exec "$0" "$@" 3<&-'

export interface MemberProcessParts {
  /** Its working directory: addresses of sockets are relative to it. */
  readonly dir: string
  readonly timers: Timers
  /** Before each start: writes the settings, and gives the path of the program. */
  prepare(): Promise<string>
  /** It ended by itself, or could not start; undefined: it runs. */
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

  /** From now on it runs, until `close`. */
  start(): void {
    this.#over ??= this.#run()
    if (!this.#logTrimmer.isSet) this.#logTrimmer.every(LOOK_AT_LOG_MS, () => this.#trimLog())
  }

  /** It ends, and begins at once. */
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

  /** Resolves with how it ended. */
  async #once(): Promise<string> {
    const program = await this.#p.prepare()
    if (this.#isClosed) return ''
    const log = openSync(this.logPath, 'a', 0o600)
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('ETCD')))
    // The makers of etcd test it on few processors, and have it refuse to start on others.
    if (process.arch === 'arm64') env.ETCD_UNSUPPORTED_ARCH = 'arm64'
    const child = spawn('/bin/sh', ['-c', WATCHED, program, '--config-file', SETTINGS_FILE], {
      cwd: this.#p.dir,
      env,
      stdio: ['ignore', log, log, 'pipe'],
    })
    closeSync(log)
    const lifeline = child.stdio[3] as Writable
    lifeline.on('error', () => {
      /* the shell has gone with the member */
    })
    this.#child = child
    const how = new Promise<string>((resolve) => {
      child.once('error', (e) => resolve(e.message))
      child.once('exit', (code, signal) => resolve(signal ? `it was killed by ${signal}` : `exit code ${code}`))
    })
    this.#p.onTrouble(undefined)
    const why = await how
    // Its number may soon be that of another process: the shell is to leave that alone.
    lifeline.end('\n')
    this.#child = null
    return `the etcd member of this device ended (${why}); ${this.logPath} says why`
  }

  /** Emptied in place: the member has it open, in append mode. */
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
