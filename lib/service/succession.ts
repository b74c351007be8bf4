/** Lets a daemon take over from one that has died, and prepares the same for its own successor. */
import { constants } from 'node:os'
import { isDfsError, type DfsErrorCode } from '../errors.js'
import { activity } from '../faults/activity.js'
import { traceOf } from '../faults/causes.js'
import { FaultLog, type TracedFault } from '../faults/fault-log.js'
import { StateFile, type DaemonState } from '../client/daemon-state.js'
import type { Supervision } from '../client/supervisor.js'
import { readNote } from '../util/note-file.js'
import { orElse } from '../util/processes.js'

/** After these errors, another attempt would fail in the same way. */
const LASTING: readonly DfsErrorCode[] = [
  'PASSPHRASE_NEEDED',
  'PASSPHRASE_WRONG',
  'STORE_NEWER',
  'STORE_DAMAGED',
  'MOUNTPOINT_BUSY',
]
const NOTE_TASKS_MS = 3_600_000

export class Succession {
  /** The state of a daemon that has died, and that was going to be restarted. */
  readonly former: DaemonState | undefined
  readonly #store: string
  readonly #file: StateFile
  readonly #supervision: Supervision | undefined
  /** What starts the next daemon. */
  readonly keeper: DaemonState['keeper'] | undefined
  #own: DaemonState | undefined

  constructor(store: string, supervision: Supervision | undefined, isService = false) {
    this.#supervision = supervision
    this.#store = store
    this.#file = new StateFile(store)
    this.keeper = this.#supervision?.pid ?? (isService ? 'systemd' : undefined)
    const former = this.#file.read()
    const isAlive = former && former.pid !== process.pid && readNote(`/proc/${former.pid}/cmdline`) !== ''
    this.former = isAlive || (former?.keeper === 'systemd' && !isService) ? undefined : former
  }

  /** Whether the supervisor has started this daemon by itself, so that no command is waiting for it. */
  get isRestart(): boolean {
    return this.#supervision?.lastStatus !== undefined
  }

  /** Returns the fault that ended the former daemon. One that was killed could not record it, so this call does. */
  noteDeath(): TracedFault | undefined {
    if (!this.former || this.former.isRestarting) return undefined
    const { pid, running } = this.former
    const log = new FaultLog(this.#store)
    const status = this.#supervision?.lastStatus ?? 0
    const signal = Object.entries(constants.signals).find(([, number]) => number === status - 128)?.[0]
    const known = log.faults.findLast((fault) => fault.pid === pid && fault.isFatal)
    // After a bug or an I/O error, the daemon may have reopened its store and died later.
    if (known && !(signal && ['bug', 'disk'].includes(known.cause))) return known
    if (status > 0 && !signal && log.faults.at(-1)?.cause === 'startup') return undefined
    const cause = signal === 'SIGKILL' ? 'killed' : status > 0 ? 'crash' : 'died'
    const detail = signal ?? (status > 0 ? `exit code ${status}` : `process ${pid}`)
    return log.add({ pid, cause, detail, tasks: running, isFatal: true, stack: [] })
  }

  /** Call it once this daemon holds the lock of the store. */
  begin(log: FaultLog): void {
    // The former daemon has died together with its supervisor.
    if (this.#file.exists && !this.#file.read() && !this.former)
      log.add({ cause: 'died', detail: 'with its supervisor', tasks: [], isFatal: true, stack: [] })
    this.#dismissFormerSupervisor()
    if (this.keeper === undefined) return this.#file.remove()
    this.#own = { mounts: [], servers: [], ...this.former, keeper: this.keeper, pid: process.pid, running: [] }
    this.update({})
    // Noting every task would keep an idle disk awake, so it starts only after a death without a known cause.
    if (log.status().recent.some(({ cause }) => ['killed', 'crash', 'died'].includes(cause))) this.#noteTasks()
  }

  update(change: Partial<DaemonState>): void {
    if (this.#own) this.#file.write(Object.assign(this.#own, change))
  }

  /** No daemon is to take the place of this one. */
  end(): void {
    if (this.#own || (this.former && this.former.keeper === this.keeper)) this.#file.remove()
  }

  /** Records why a restart has failed. The supervisor tries again unless that is hopeless. */
  failed(error: unknown): void {
    const trace = isDfsError(error) ? { ...traceOf(error), detail: error.code } : traceOf(error)
    new FaultLog(this.#store).add({ cause: 'startup', tasks: [], isFatal: false, ...trace })
    if (isDfsError(error) && LASTING.includes(error.code)) this.end()
  }

  /** Its mounts would make programs wait, and could not be replaced. */
  #dismissFormerSupervisor(): void {
    const pid = this.former?.keeper
    if (typeof pid !== 'number' || pid === this.keeper) return
    for (const signal of ['SIGTERM', 'SIGCONT']) orElse(false, () => process.kill(pid, signal))
  }

  #noteTasks(): void {
    const stop = activity.changed.on(() => {
      const running = activity.suspects
      if (running.join() !== this.#own?.running.join()) this.update({ running })
    })
    setTimeout(() => {
      stop()
      this.update({ running: [] })
    }, NOTE_TASKS_MS).unref()
  }
}
