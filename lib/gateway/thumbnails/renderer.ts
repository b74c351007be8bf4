/**
 * Controls one process that renders thumbnails. It starts at the first job and ends when it is idle. A picture that
 * crashes it or exceeds a limit gets no thumbnail, and the next job starts a new process.
 */
import type { ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { systemTimers } from '../../clock.js'
import { fail } from '../../errors.js'
import { Alarm } from '../../util/alarm.js'
import { isProgramReplaced } from '../../util/program.js'
import type { Job, Outcome } from './job.js'
import { startProgram } from '../../util/start-program.js'

const SCRIPT = new URL('./render-process.js', import.meta.url)
const JOB_LIMIT_MS = 30_000
const IDLE_MS = 30_000
const MEMORY_LIMIT_KIB = 1536 << 10
/** Sets the limits, which the converters inherit. A core dump would write decrypted data to the disk. */
const LIMITS = `ulimit -c 0 && { ulimit -d ${MEMORY_LIMIT_KIB} || :; } && exec "$@"`
/** The daemon's environment may contain credentials, so it is not passed on. libvips must not spill to the disk. */
const ENVIRONMENT = { VIPS_DISC_THRESHOLD: '100g', MALLOC_ARENA_MAX: '2' }

export class Renderer {
  readonly #limitMs: number
  readonly #alarm = new Alarm(systemTimers)
  #running: { child: ChildProcess; scratch: string } | undefined
  /** Set during a job. */
  #answer: ((outcome: Outcome) => void) | undefined
  #isClosed = false

  constructor(limitMs = JOB_LIMIT_MS) {
    this.#limitMs = limitMs
  }

  /** Must not be called during another job. Throws EBUSY if no process can be started. */
  render(job: Job): Promise<Outcome> {
    const { child } = (this.#running ??= this.#start())
    return new Promise((resolve) => {
      this.#answer = resolve
      this.#alarm.after(this.#limitMs, () => this.#stop('rendering the picture takes too long'))
      child.send(job)
    })
  }

  /** May be called twice. */
  close(): void {
    this.#isClosed = true
    this.#alarm.close()
    this.#stop('the server is stopping')
  }

  #start(): { child: ChildProcess; scratch: string } {
    if (this.#isClosed) throw fail('EBUSY', 'the server is stopping')
    if (isProgramReplaced()) throw fail('EBUSY', 'dfs was upgraded; restart the daemon to get new thumbnails')
    const scratch = `/dev/shm/dfs-thumbnail-${randomBytes(16).toString('hex')}`
    const child = startProgram('/bin/sh', ['-c', LIMITS, 'sh', process.execPath, fileURLToPath(SCRIPT), scratch], {
      env: { ...ENVIRONMENT, PATH: process.env.PATH },
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      serialization: 'advanced',
      // Its own process group, so that the converters can be killed with it.
      detached: true,
    })
    const ended = (): void => {
      if (this.#running?.child === child) this.#stop('the picture needs too much memory, or its decoder has crashed')
    }
    child.on('error', ended).on('exit', ended)
    child.on('message', (outcome: Outcome) => {
      if (this.#running?.child !== child) return
      this.#alarm.after(IDLE_MS, () => this.#stop(''))
      this.#finish(outcome)
    })
    return { child, scratch }
  }

  #stop(problem: string): void {
    if (!this.#running) return
    const { child, scratch } = this.#running
    this.#running = undefined
    this.#alarm.cancel()
    try {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL')
    } catch {
      /* the group has ended already */
    }
    rmSync(scratch, { recursive: true, force: true, maxRetries: 3 })
    this.#finish({ problem })
  }

  #finish(outcome: Outcome): void {
    this.#answer?.(outcome)
    this.#answer = undefined
  }
}
