/**
 * The interface between the events of a mount and its driver. FUSE has no notification that raises an inotify event, so
 * a change that the kernel did not see is replayed: a thread repeats it as a system call on the mount. The driver shows
 * that thread the state before the change, and reports success without changing anything.
 *
 * Directories are identified by the kernel's node numbers here.
 */
import type { Entry } from '../../lib/vfs/tree-events.js'

/** In the order of `enum kind` in mount/native/replay.c. */
export const CALL_KINDS = [
  'mknod',
  'mkdir',
  /** Creates a file, modifies it and closes it. */
  'create',
  'unlink',
  'rmdir',
  'rename',
  /** Modifies a file and closes it. */
  'write',
  'close',
  'modify',
  /** Changes the attributes. */
  'touch',
  'look',
  'lookTwice',
] as const

export type CallKind = (typeof CALL_KINDS)[number]

/**
 * A real node, or a placeholder: an inode that exists only for one call. The kernel applies a replayed call to its own
 * copy of the inode, so a real node is shown only where that leaves the copy correct.
 */
export type Shown = number | 'file' | 'directory'

/** A name on the mount, as the replaying thread is to see it. */
export interface Step extends Entry {
  /** Answers a lookup, with undefined for ENOENT. If absent, the file system answers. */
  readonly show?: (() => Shown | undefined) | undefined
}

/** The steps from the root to a name. */
export type Route = readonly Step[]

export interface ReplayCall {
  readonly kind: CallKind
  /** The root itself is the name '.'. */
  readonly route: Route
  /** The new name of a rename. */
  readonly target?: Route
  /** Returns the result of a mkdir, if it is to be a real node. */
  readonly made?: () => number | undefined
  /** Asked while the kernel has locked the directories. If it returns false, the call fails. */
  readonly isValid?: () => boolean
}

export type ReplayOutcome =
  | { readonly state: 'done' | 'failed' }
  /** The kernel took this name from its cache instead of asking. The call may succeed once it has been invalidated. */
  | { readonly state: 'cached'; readonly entry: Entry }

export interface WatchScan {
  /** The nodes that are watched. Undefined if that cannot be found out. */
  readonly nodes: ReadonlySet<number> | undefined
  /** False if a few processes could not be inspected, because they are privileged or protect their memory. */
  readonly isComplete: boolean
  /** The cost of the scan, in system calls. */
  readonly calls: number
}

export interface Replayer {
  /** The thread's id in requests, or undefined before it has started. */
  readonly pid: number | undefined
  /**
   * Makes one call, which must have ended before the next begins. `onGiven` is told of each real node that `show` or
   * `made` hands to the kernel, which later sends a FORGET for it. Never rejects.
   */
  replay(call: ReplayCall, onGiven: (node: number) => void): Promise<ReplayOutcome>
  /** Never rejects. */
  scanWatches(): Promise<WatchScan>
}
