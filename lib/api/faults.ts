/** Internal errors and crashes, as `status` reports them (docs/reference/recovery.md#crashes). */

/** Work that a drive can do without for a while. Later versions may add tasks. */
export type Task =
  | 'receiving'
  | 'history'
  | 'previous-versions'
  | 'gc'
  | 'scrub'
  | 'backups'
  | 'mailboxes'
  | 'prefetching'
  | 'events'
  | 'thumbnails'
  | 'git'
  | 'comparing'
  | 'merge-bases'
  | 'superseded-copies'
  | 'offline-work'
  | 'whole-folders'
  | 'alerts'

export interface Fault {
  atMs: number
  /** The process in which it happened. */
  pid: number
  /**
   * 'killed': by SIGKILL, for example for lack of memory. 'died': killed or crashed, which only systemd knows.
   * 'startup': a daemon could not be started again. 'link': a connection to another device ended because invalid
   * data arrived on it.
   */
  cause: 'bug' | 'disk' | 'freeze' | 'crash' | 'killed' | 'died' | 'startup' | 'link'
  /** The class and code of an error, or a signal. It never has an error's message, which may name a file. */
  detail: string
  /** The task that failed. If that is not known, the tasks that were running. */
  tasks: Task[]
  /** Whether the drive had to be closed, so that programs lost their open files. */
  isFatal: boolean
}

export interface Suspension {
  task: Task
  cause: Fault['cause']
  retryAtMs: number
}

export interface FaultStatus {
  /** How often a fault has closed the drive on this device. */
  restarts: number
  /** The latest faults of the last day, oldest first. */
  recent: Fault[]
  suspended: Suspension[]
}
