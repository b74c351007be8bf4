/**
 * A daemon keeps running while dfs is upgraded, so a client may meet an older or a newer one. A daemon serves older
 * clients. A client refuses an older daemon, which would silently ignore the arguments that it does not know.
 */
import { DfsError } from '../errors.js'

/**
 * Sent in the greeting; daemons that omit it have version 0. Raise it for a new call, a new argument, or a new field
 * of a result that a client relies on.
 */
export const CALLS_VERSION = 9
export const FIRST_WITH_RESTART = 8

/** The daemon's calls version is lower than this client's. `node` is the address of a remote node. */
export class OlderDaemon extends DfsError {
  constructor(pid: number, node: string | undefined) {
    super(
      'DAEMON_UNREACHABLE',
      node === undefined
        ? `the daemon (process ${pid}) runs an older version of dfs; restart it with dfs stop and dfs mount, or with dfs service restart`
        : `the device at ${node} runs an older version of dfs; upgrade dfs there, and restart its daemon`,
    )
  }
}

/** The daemon uses frames that this command does not understand. It can still be stopped with a signal. */
export class OtherProtocol extends DfsError {
  readonly pid: number

  constructor(pid: number) {
    super(
      'DAEMON_UNREACHABLE',
      `the daemon (process ${pid}) runs an incompatible version of dfs; run dfs stop, then dfs mount again`,
    )
    this.pid = pid
  }
}
