import type { DriveApi, DriveStatus } from '../api.js'
import type { Tasks } from '../faults/tasks.js'
import type { DriveKeys } from '../keys/derive.js'

/** The drive that a server serves. */
export interface Host {
  readonly drive: DriveApi & { readonly tasks?: Tasks; readonly keys?: Pick<DriveKeys, 'epochs'> }
  /** While the drive is being replaced, returns a promise that resolves when the new one is ready. */
  ready?(): Promise<void> | undefined
  status(): Promise<DriveStatus>
}

/** Receives internal errors. */
export type OnFault = (what: string, error: unknown) => void
