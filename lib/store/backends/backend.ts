/**
 * Where whole segments can lie instead of the store's disk: the contract that every back end keeps, and that test/unit/backends.test.ts
 * tries on each. docs/backends.md is the guide for writing one.
 *
 * Names are given by dfs: lower-case letters, digits and slashes, at most 80 characters. An object is put once and never changed.
 */

export interface StoredObject {
  name: string
  bytes: number
}

export interface Backend {
  /** Something that the person who chooses this back end should know. It is read after a first object was put and removed. */
  readonly notice?: string | undefined
  /**
   * Stores the first `bytes` of the file at `path` as a whole object. Once it resolves the object survives a crash of this machine and of
   * the provider, and `read` gives it. If it rejects, or the process dies, there is either nothing under the name or all of it. The same
   * bytes may be put again under the same name.
   */
  put(name: string, path: string, bytes: number, signal: AbortSignal): Promise<void>
  /** Exactly `length` bytes from `offset` on. 'missing' if there is no such object, or it ends before. */
  read(name: string, offset: number, length: number, signal: AbortSignal): Promise<Buffer>
  /** All objects whose names begin with `prefix`, in any order. One that was put or removed a moment ago may be wrong. */
  list(prefix: string, signal: AbortSignal): AsyncIterable<StoredObject>
  /** Resolves also if there is no such object. */
  remove(name: string, signal: AbortSignal): Promise<void>
  /** Called once when a person chooses this back end, before anything is put. */
  begin?(signal: AbortSignal): Promise<void>
  /** Requests under way were aborted before. */
  close?(): Promise<void>
}

/** What a plug-in exports. dfs has the same for its own back ends. */
export interface BackendModule {
  /** Secrets, from the environment and files of whoever runs the command; dfs seals them and gives them back to `open`. Throws if there are none. */
  credentials?(address: URL, environment: NodeJS.ProcessEnv): Promise<Credentials>
  /** `address` is the URL that a person gave. Throws for one that makes no sense; needs no network. */
  open(address: URL, credentials: Credentials): Promise<Backend>
}
export type Credentials = Readonly<Record<string, string>>

/**
 * Why a call failed, as `fault` of the error. What has none counts as 'temporary'.
 *   missing    there is no such object
 *   temporary  it may work in a moment: a lost connection, an overloaded provider
 *   denied     the credentials are not accepted, or no longer
 *   full       there is no room, or a quota is used up
 *   refused    anything else that a person has to see to: no such bucket, say
 */
export const FAULTS = ['missing', 'temporary', 'denied', 'full', 'refused'] as const
export type Fault = (typeof FAULTS)[number]

export class BackendError extends Error {
  readonly fault: Fault
  /** The provider wants no request before. */
  readonly waitMs: number

  constructor(fault: Fault, message: string, { waitMs = 0, cause }: { waitMs?: number; cause?: unknown } = {}) {
    super(message, cause === undefined ? undefined : { cause })
    this.name = 'BackendError'
    this.fault = fault
    this.waitMs = waitMs
  }
}

/** Of an error that a back end threw, also one that does not know the class. */
export function faultOf(error: unknown): Fault {
  const fault = (error as { fault?: unknown } | null)?.fault
  return FAULTS.find((f) => f === fault) ?? 'temporary'
}
