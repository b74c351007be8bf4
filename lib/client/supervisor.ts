/**
 * The shell process that starts a daemon again after it has died. It sleeps while the daemon runs.
 *
 * It keeps the daemon's order, which may contain a passphrase, only in its memory. It restarts the daemon as long as the
 * first line of the store's state file (daemon-state.ts) is its own process id. So it ends when the daemon has removed
 * that file, or when another daemon has taken over.
 *
 * It also holds the sockets in which the daemon leaves its mounts (mount/kept/descriptor-store.ts).
 */
import { randomUUID } from 'node:crypto'
import { addon } from '../util/addon.js'
import { readNote } from '../util/note-file.js'
import { orElse } from '../util/processes.js'

export const STATE_FILE = 'daemon.state'
const NAME = 'dfs-supervisor'
const VARIABLE = 'DFS_SUPERVISED_BY'
const SECRET = 'DFS_SUPERVISOR_SECRET'
const HAS_SOCKETS = 'DFS_SUPERVISOR_SOCKETS'
/** The exit code of a daemon that was asked to restart: EX_TEMPFAIL of sysexits.h. */
export const RESTART_STATUS = 75

/**
 * Descriptor 3 is for the answer of the first daemon, and 4 and 5 are the sockets. The status 143 is that of a daemon
 * that got SIGTERM early. SIGUSR1 says that the daemon may be dead although it cannot exit (mount/kept/guard.ts).
 */
const SCRIPT = `
unset order child
state=$1/${STATE_FILE}; shift
IFS= read -r order
is_wanted() { read -r owner <"$state" && [ "$owner" = $$ ]; } 2>/dev/null
is_dead() { read -r stat </proc/$child/stat && case \${stat##*) } in Z*) ;; *) false ;; esac; } 2>/dev/null
trap : USR1
trap 'trap "" TERM INT HUP USR1; exec 4<&- 5<&-; kill $child 2>/dev/null; wait; exit 143' TERM INT HUP
status= failures=0
while :; do
  IFS=. read -r began rest </proc/uptime
  printf '%s\\n' "$order" | ${VARIABLE}="$$ $status" "$@" &
  child=$!
  exec 3>/dev/null
  cd /
  while wait $child 2>/dev/null; status=$?; [ $status = 138 ] && [ -e /proc/$child ]; do
    if is_dead; then status=137; break; fi
  done
  [ $status != 0 ] && [ $status != 143 ] && is_wanted || exit $status
  [ $status != ${RESTART_STATUS} ] || continue
  IFS=. read -r now rest </proc/uptime
  failures=$((now - began < 30 ? failures + 1 : 1))
  sleep $((failures <= 5 ? 1 : failures <= 10 ? 5 : 20)) 4<&- 5<&- &
  child=$!
  wait $child
  is_wanted || exit $status
done`

export interface Supervision {
  pid: number
  /** Absent at the first start. Otherwise the exit code of the previous daemon, or 128 plus the number of its signal. */
  lastStatus?: number
}

/**
 * The command line that runs `daemon` under a supervisor, the variables to set or unset for it, and its descriptors from
 * 4 on, which the caller closes.
 */
export function supervised(
  store: string,
  daemon: string[],
): { command: string[]; env: NodeJS.ProcessEnv; fds: number[] } {
  const pair = orElse(-1, () => (addon() as { packetPair(): number[] | number }).packetPair())
  const fds = typeof pair === 'number' ? [] : pair
  // In the environment, the script does not clutter the list of processes.
  const command = ['/bin/sh', '-c', 'eval "$DFS_SUPERVISOR_SCRIPT"', NAME, store, ...daemon]
  // bash takes its options from SHELLOPTS, where xtrace would print the order, and allexport would export it.
  return {
    command,
    fds,
    env: {
      DFS_SUPERVISOR_SCRIPT: SCRIPT,
      [HAS_SOCKETS]: fds.length > 0 ? '1' : undefined,
      [SECRET]: randomUUID(),
      SHELLOPTS: undefined,
      BASHOPTS: undefined,
    },
  }
}

/** The supervisor of this process, if it has one. Call it only once. */
export function ownSupervision(): Supervision | undefined {
  const [pid, status] = process.env[VARIABLE]?.split(' ') ?? []
  // Programs that the daemon starts must not inherit it.
  delete process.env[VARIABLE]
  if (!pid) return undefined
  return { pid: Number(pid), ...(status && { lastStatus: Number(status) }) }
}

/** The sockets that this process has got from its supervisor. Call it only once. */
export function supervisorsSockets(): [number, number] | undefined {
  const hasSockets = process.env[HAS_SOCKETS] !== undefined
  delete process.env[HAS_SOCKETS]
  return hasSockets ? [4, 5] : undefined
}

/** A secret that only root knows, if the process `pid` is a supervisor that root has started. */
export function rootsSecret(pid: number): string | undefined {
  if (!/^Uid:\s+0\s/m.test(readNote(`/proc/${pid}/status`))) return undefined
  return readNote(`/proc/${pid}/environ`)
    .split('\0')
    .find((variable) => variable.startsWith(`${SECRET}=`))
}

/** The store for which the process `pid` is the supervisor, if it is one. */
export function supervisedStore(pid: number): string | undefined {
  const [name, store] = readNote(`/proc/${pid}/cmdline`).split('\0').slice(3)
  return name === NAME ? store : undefined
}
