/**
 * A daemon keeps running while dfs is upgraded, so a command may talk to an older or a newer one. The frames stay the
 * same, but calls gain arguments. A daemon silently ignores unknown arguments, so a client must not send them.
 */
import type { Args } from '../calls/fields.js'
import { CALLS, type CallName } from '../calls/table.js'
import { DfsError, fail } from '../errors.js'

/** Sent in the greeting; released daemons that omit it have version 0. Raise it for a new field with `since`. */
export const CALLS_VERSION = 7

/** Whether a daemon with this calls `version` supports all of `args`. */
export function isUnderstood(call: CallName, args: Args, version: number): boolean {
  return CALLS[call].params.every(({ fields }) =>
    fields.every(([name, { since = 0 }]) => version >= since || !args[name]),
  )
}

/** Whether this is a daemon's answer to an unknown call. */
export function isUnknownCall({ code, message }: DfsError): boolean {
  return code === 'EINVAL' && message.startsWith('the daemon knows no call')
}

/** `node`: the address, if the daemon is a remote node. */
export function tooOld(pid: number, node: string | undefined): DfsError {
  if (node !== undefined)
    return fail(
      'EOPNOTSUPP',
      `the device at ${node} runs an older version of dfs that does not support this; upgrade dfs there`,
    )
  return fail(
    'EOPNOTSUPP',
    `the daemon (process ${pid}) runs an older version of dfs that does not support this; restart it with dfs stop and dfs mount, or with dfs service restart`,
  )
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
