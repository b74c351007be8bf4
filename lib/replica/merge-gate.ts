import type { Arrived } from '../order/engine.js'

/** The port through which upkeep holds back an entry of another device until it has prepared for it. */
export interface MergeGate {
  /** Returns a test of whether an entry may be applied now. Use it for one slice, on the entries in their order. */
  check(): ((entry: Arrived) => boolean) | undefined
  /** Prepares for the entries that the last check has refused. Undefined if nothing can be done now. */
  prepare(): Promise<void> | undefined
}

export const OPEN_GATE: MergeGate = { check: () => undefined, prepare: () => undefined }
