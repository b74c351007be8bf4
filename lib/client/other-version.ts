/**
 * A daemon lives on while dfs is updated, so a command may talk to an older or a newer one. The frames stay the same, and calls
 * gain arguments. A daemon ignores arguments that it does not know: a client must not send it those.
 */
import type { Args } from '../calls/fields.js'
import { CALLS, type CallName } from '../calls/table.js'
import { DfsError, fail } from '../errors.js'

/** Told in the greeting; released daemons that say nothing have 0. Raise it for a new field with `since`. */
export const CALLS_VERSION = 2

/** Whether a daemon with calls of `version` does what `args` say. */
export function isUnderstood(call: CallName, args: Args, version: number): boolean {
  return CALLS[call].params.every(({ fields }) =>
    fields.every(([name, { since = 0 }]) => version >= since || !args[name]),
  )
}

/** What a daemon answers to a call that it does not know. */
export function isUnknownCall({ code, message }: DfsError): boolean {
  return code === 'EINVAL' && message.startsWith('the daemon knows no call')
}

/** `node`: the address of another machine's. */
export function tooOld(pid: number, node: string | undefined): DfsError {
  if (node !== undefined)
    return fail('EOPNOTSUPP', `the node at ${node} is older than this command and cannot do that; update dfs there`)
  return fail(
    'EOPNOTSUPP',
    `the daemon (process ${pid}) is older than this command and cannot do that; run dfs stop, then dfs mount again (a service: dfs service restart)`,
  )
}

/** A daemon whose frames this command does not understand. It can still be ended, by a signal. */
export class OtherProtocol extends DfsError {
  readonly pid: number

  constructor(pid: number) {
    super(
      'DAEMON_UNREACHABLE',
      `the daemon (process ${pid}) is of another version of dfs, which this command cannot talk to; run dfs stop, then dfs mount again`,
    )
    this.pid = pid
  }
}
