import type { DriveApi, DriveStatus } from '../api.js'
import type { Tasks } from '../faults/tasks.js'

/** The drive that a server serves. */
export interface Host {
  readonly drive: DriveApi & { readonly tasks?: Tasks }
  /** While the drive is being replaced, returns a promise that resolves when the new one is ready. */
  ready?(): Promise<void> | undefined
  status(): Promise<DriveStatus>
}

/** Receives internal errors. */
export type OnFault = (what: string, error: unknown) => void
