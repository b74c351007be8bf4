/**
 * A back end stores whole segments in place of the store's disk. This is the contract that every back end must keep,
 * and test/unit/backends.test.ts checks it for each. docs/reference/backends.md explains how to write one.
 *
 * dfs chooses the names: lower-case letters, digits and slashes, at most 100 characters. An object is written once and
 * never changed.
 */

export interface StoredObject {
  name: string
  bytes: number
}

/** Keeps an upload within the device's bandwidth limits. */
export interface Pace {
  /** Whether there was an upload limit when the put began. */
  readonly isLimited: boolean
  /** Yields the same bytes, no faster than the upload limit allows. */
  send(parts: AsyncIterable<Buffer>): AsyncIterable<Buffer>
  /** Waits until the download limit allows this many bytes. */
  receive(bytes: number): Promise<void>
}

export interface Backend {
  /** `put` and `putBytes` send their data through `pace`. Otherwise, dfs keeps to a limit by waiting before each put. */
  readonly usesPace?: boolean
  /** A notice for the user who chooses this back end. It is read after a first object has been put and removed. */
  readonly notice?: string | undefined
  /**
   * Stores the first `bytes` of the file at `path` as one object. Once the call resolves, the object survives a crash
   * of this machine or of the provider, and `read` returns it. If the call rejects or the process dies, the object is
   * either absent or complete. The same bytes may be put again under the same name.
   */
  put(name: string, path: string, bytes: number, signal: AbortSignal, pace?: Pace): Promise<void>
  /** Like `put`, from memory. Backups use it if it exists, and otherwise write a temporary file. */
  putBytes?(name: string, bytes: Buffer, signal: AbortSignal, pace?: Pace): Promise<void>
  /** Reads exactly `length` bytes at `offset`. Rejects with 'missing' if the object does not exist or is too short. */
  read(name: string, offset: number, length: number, signal: AbortSignal): Promise<Buffer>
  /** For the built-in back ends: takes back a result of `read` that is no longer used. */
  recycle?(bytes: Buffer): void
  /** All objects whose names begin with `prefix`, in any order. The list may not reflect very recent changes. */
  list(prefix: string, signal: AbortSignal): AsyncIterable<StoredObject>
  /** Succeeds even if the object does not exist. */
  remove(name: string, signal: AbortSignal): Promise<void>
  /** Removes what interrupted puts have left below `prefix`. No put to that prefix is running. */
  removeUnfinished?(prefix: string, signal: AbortSignal): Promise<void>
  /** Called once when the user chooses this back end, before anything is put. */
  begin?(signal: AbortSignal): Promise<void>
  /** Called after running requests have been aborted. */
  close?(): Promise<void>
}

/** The exports of a plug-in. The built-in back ends have the same interface. */
export interface BackendModule {
  /**
   * Collects secrets from the environment and files of the user who runs the command. dfs seals them and passes them to
   * `open`. Throws if there are none.
   */
  credentials?(address: URL, environment: NodeJS.ProcessEnv): Promise<Credentials>
  /** `address` is the URL that the user entered. Throws if it is invalid. Needs no network. */
  open(address: URL, credentials: Credentials): Promise<Backend>
}
export type Credentials = Readonly<Record<string, string>>

/**
 * Why a call failed, in the `fault` property of its error. An error without one counts as 'temporary'.
 *   missing    the object does not exist
 *   temporary  a retry may succeed: a lost connection, an overloaded provider
 *   denied     the credentials are invalid or have expired
 *   full       there is no space, or a quota is used up
 *   refused    anything else that the user has to fix, such as a missing bucket
 */
export const FAULTS = ['missing', 'temporary', 'denied', 'full', 'refused'] as const
export type Fault = (typeof FAULTS)[number]

export class BackendError extends Error {
  readonly fault: Fault
  /** How long the provider has asked us to wait before the next request. */
  readonly waitMs: number

  constructor(fault: Fault, message: string, { waitMs = 0, cause }: { waitMs?: number; cause?: unknown } = {}) {
    super(message, cause === undefined ? undefined : { cause })
    this.name = 'BackendError'
    this.fault = fault
    this.waitMs = waitMs
  }
}

/** The object exists, but the provider has moved it to a storage class from which it cannot be read directly. */
export class ArchivedError extends BackendError {
  constructor(message: string) {
    super('refused', message)
  }
}

export function isArchived(error: unknown): boolean {
  return error instanceof ArchivedError
}

/** The fault of an error that a back end threw, which need not be a BackendError. */
export function faultOf(error: unknown): Fault {
  const fault = (error as { fault?: unknown } | null)?.fault
  return FAULTS.find((f) => f === fault) ?? 'temporary'
}
