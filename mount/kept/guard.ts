/**
 * Limits how long programs wait for a mount that has no daemon. A shell sleeps until the daemon has gone, and aborts the
 * connection unless a successor dismisses it in time. It does so at once if nothing is left that could start one.
 *
 * It also notices a dead daemon that cannot exit, because one of its threads waits in the kernel for a program that
 * waits for the next daemon (mount/native/notify.c). The supervisor is then told to go on without it. systemd would
 * wait for that thread, so there the connection is aborted.
 */
import { closeSync } from 'node:fs'
import type { Socket } from 'node:net'
import { startProgram } from '../../lib/util/start-program.js'
import { native } from '../native/index.js'

/**
 * Longer than the supervisor's longest pause. Other devices wait equally long (lib/vfs/locks/delegations.ts).
 * Tests shorten it.
 */
const WAIT_SECONDS = Number(process.env['DFS_KEEP_SECONDS']) || 60

/**
 * Standard input ends with the daemon. Descriptor 3 is the connection's abort file, 4 brings the dismissal, and 5 is the
 * socket that holds /dev/fuse. Reading from that closes the connection even if there is no abort file.
 */
const SCRIPT = `
trap '' HUP INT TERM
seconds=$1 daemon=$2 supervisor=$3
finish() { kill -s KILL 0; }
abort() { echo 1 >&3; read -r _ <&5; finish; }
exec 6<&0
read -r order
[ "$order" != abort ] || abort
{ read -r answer <&4; [ "$answer" = dismissed ] || abort; finish; } &
{
  while read -r _; do :; done <&6
  while sleep 1; [ -e "/proc/$daemon" ]; do
    if [ "$supervisor" ]; then kill -s USR1 "$supervisor"; else sleep 2; [ ! -e "/proc/$daemon" ] || abort; fi
  done
} &
sleep "$seconds"
abort`

export interface Guard {
  /** Any process with this descriptor can dismiss the guard. The caller owns it. */
  readonly dismissal: number
  /** Starts the time limit although this process still runs. */
  startWaiting(): void
  abort(): void
}

/** `box` is the socket that holds /dev/fuse. Undefined if the guard cannot be started. */
export function startGuard(box: number, abortFile: number | undefined, isSupervised: boolean): Guard | undefined {
  const stream = native().socketPair()
  if (typeof stream === 'number') return undefined
  const words = [WAIT_SECONDS, process.pid, isSupervised ? process.ppid : ''].map(String)
  const child = startProgram('/bin/sh', ['-c', 'eval "$DFS_GUARD_SCRIPT"', 'dfs-guard', ...words], {
    // In its own process group, all of which it kills in the end.
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore', abortFile ?? 'ignore', stream[1], box],
    env: { PATH: `${process.env.PATH}:/usr/bin:/bin`, DFS_GUARD_SCRIPT: SCRIPT },
  })
  closeSync(stream[1])
  child.on('error', () => {}).unref()
  if (child.pid === undefined) return void closeSync(stream[0])
  const input = (child.stdin as Socket).on('error', () => {}).unref()
  return {
    dismissal: stream[0],
    startWaiting: () => void input.write('wait\n'),
    abort: () => void input.end('abort\n'),
  }
}

/** Ends the guard of an earlier daemon, if it still runs, and closes `dismissal`. */
export function dismissGuard(dismissal: number): void {
  native().sendFds(dismissal, Buffer.from('dismissed\n'), [])
  closeSync(dismissal)
}
