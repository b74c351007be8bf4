/** What the addon offers to mounts. */
import type { AddonReader } from '../../lib/file/addon-reads.js'
import { addon } from '../../lib/util/addon.js'

/** The session's own functions, as given by `start`. */
export interface NativeSession extends AddonReader {
  /** Where requests begin in the request area; the data of a WRITE, 80 bytes on, is page aligned. */
  readonly offset: number
  /**
   * Only within `onRequest`. Answers the request in hand with `length` bytes of the reply area (0: not at all, or later;
   * READ_IN_ADDON: the addon can answer it now). Gives the length of the next request; a negated errno if the reply could
   * not be delivered, which is answered with 0; or 0 when `onRequest` is to return.
   */
  next(length: number): number
  /** Writes the first `length` bytes of the reply area. 0 or an errno (ENOENT: the request was aborted). */
  send(length: number): number
  /** The same, followed by `data`: at most 1,000 pieces. */
  sendData(length: number, data: Uint8Array | Uint8Array[]): number
  /**
   * Queues a whole notification (fuse_out_header included, copied) for a thread of the addon; messages of one key (32
   * bits) keep their order. The bytes now queued, or -1 when 4 MiB are and nothing was taken.
   */
  notify(key: number, message: Uint8Array): number
  /** Bytes of notifications not written yet. */
  pending(): number
  /**
   * The number of the mount's connection (mount/kernel/connection.ts): threads that write notifications bear it. Before the first one.
   * They write to `fd`, if it is given, which must stay open until `stop`.
   */
  name(connection: number, fd?: number): void
  /** Stops or resumes reading requests. Replies can still be sent. Returns whether the addon's threads owe none. */
  pause(isPaused: boolean): boolean
  /** Closes the fd. May be called twice. */
  stop(): void
}

/** Results below 0 are negated errnos, unless said otherwise. */
export interface Native {
  /**
   * Reads requests from `fd` (which it owns from now on) on this thread's event loop.
   * @param request at least max_write + 3 pages
   * @param reply where sync answers are encoded
   * @param spinUs how long to look for the next request before sleeping, microseconds; 0 = not at all
   * @param onRequest a request of that many bytes is in the request area; it calls `next` until that gives 0
   * @param onEnd the session is over; ENODEV = unmounted
   */
  start(fd: number, request: ArrayBuffer, reply: ArrayBuffer, spinUs: number,
    onRequest: (length: number) => void, onEnd: (errno: number) => void): NativeSession
  /** mount(2), in the thread pool. `flags` are MS_*. `isBeneath`: beneath the topmost mount at `target` (MOVE_MOUNT_BENEATH). */
  mount(source: string, target: string, type: string, flags: number, data: string, isBeneath?: boolean): Promise<number>
  /** umount2(2), in the thread pool. `flags`: MNT_FORCE 1, MNT_DETACH 2. */
  unmount(target: string, flags: number): Promise<number>
  /** A connected pair of Unix stream sockets, close-on-exec. */
  socketPair(): [number, number] | number
  /** The same with SOCK_SEQPACKET. */
  packetPair(): [number, number] | number
  /** A Unix datagram socket that is connected to `address`. An abstract address begins with a zero byte. */
  datagramSocket(address: Uint8Array): number
  /** Sends one message, which must not be empty, with at most 253 descriptors. Does not wait. */
  sendFds(socket: number, data: Uint8Array, fds: readonly number[]): number
  /** Discards all but the newest of the messages that wait in a packet socket. */
  dropOlder(socket: number): number
  /** As `dropOlder`, and returns that message with copies of its descriptors. It stays in the socket. */
  peekFds(socket: number): { data: Buffer; fds: number[] } | number
  /** Another descriptor of a FUSE connection. When it is closed, the requests that were read from it fail. */
  cloneFuse(fd: number): number
  /** False once a FUSE connection has been unmounted or aborted. */
  isConnected(fd: number): boolean
  /** memfd_create(2). Only the pages that are used take memory. */
  memoryFile(bytes: number): number
  /** A shared mapping, which lasts until it is garbage collected. `offset` is a multiple of the page size. */
  mapShared(fd: number, offset: number, bytes: number): ArrayBuffer | number
  /** Another descriptor of the same open file, close-on-exec. */
  duplicate(fd: number): number
  /** The descriptor that was sent over `socket` (SCM_RIGHTS); does not wait. */
  receiveFd(socket: number): number
  /**
   * Starts the thread of replay.c, which serves the commands on `socket` until its other end is closed. The thread first
   * sends its id, or a negated errno. The caller closes `socket` after that.
   */
  replayOn(socket: number): number
  close(fd: number): number
  /** fallocate(2). mode: 0, or a sum of FALLOC_FL_KEEP_SIZE 1, PUNCH_HOLE 2, ZERO_RANGE 16. Blocks this thread. */
  fallocate(fd: number, mode: number, offset: number, length: number): number
  /** flock(2), exclusive, without waiting: -EAGAIN (-11) when another open file holds it. */
  lock(fd: number): number
  /** listxattr(2): the names, each with its closing NUL. Follows symlinks. Blocks this thread, as the next two. */
  listXattr(path: Uint8Array): Buffer | number
  /** getxattr(2). Follows symlinks. */
  getXattr(path: Uint8Array, name: Uint8Array): Buffer | number
  /** lsetxattr(2). */
  setXattr(path: Uint8Array, name: Uint8Array, value: Uint8Array): number
}

/** The addon; loaded once, at the first call. Linux only. Throws MOUNT_FAILED where there is none. */
export function native(): Native { return addon() as Native }
