/**
 * Tests run dfs as other users, who cannot reach a clone or a Node below a private folder such as /root. The runner
 * then works in a mount namespace of its own, in which a tmpfs with the same entries covers each of those folders. Paths
 * stay the same, and nothing changes for the rest of the machine.
 */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { realpathSync, statSync } from 'node:fs'
import { dirname } from 'node:path'

const SEARCH_BY_OTHERS = 0o001

/** Takes the folders, `--` and a command. Relative paths still lead into a folder after it has been covered. */
const COVER = `
start=$PWD
while [ "$1" != -- ]; do
  cd "$1"
  mount -t tmpfs -o mode=755 tmpfs "$1"
  for name in * .[!.]* ..?*; do
    if [ -L "./$name" ]; then cp -P "./$name" "$1/$name"; continue
    elif [ -d "./$name" ]; then mkdir "$1/$name"
    elif [ -e "./$name" ]; then : > "$1/$name"
    else continue
    fi
    mount --no-canonicalize --rbind "./$name" "$1/$name"
  done
  shift
done
shift
cd "$start"
exec "$@"`

/** The folders that keep other users from reaching or entering these folders. Each comes after those above it. */
export function closedFolders(folders: readonly string[]): string[] {
  const upFrom = (dir: string): string[] => (dir === '/' ? [] : [...upFrom(dirname(dir)), dir])
  const all = new Set(folders.flatMap((folder) => upFrom(realpathSync(folder))))
  return [...all].filter((dir) => !(statSync(dir).mode & SEARCH_BY_OTHERS))
}

/** The arguments with which `unshare` runs a command for which the `closed` folders are open. */
export function opening(closed: readonly string[], ...command: string[]): string[] {
  return ['--mount', '--propagation', 'slave', 'sh', '-ec', COVER, 'sh', ...closed, '--', ...command]
}

/**
 * Runs this program again with these folders open to all users, and returns its exit code. Returns undefined if they are
 * open already, or if this process may not create a mount namespace.
 */
export async function rerunWithOpenFolders(folders: readonly string[]): Promise<number | undefined> {
  const closed = process.geteuid!() === 0 ? closedFolders(folders) : []
  if (closed.length === 0 || spawnSync('unshare', ['--mount', 'true']).status !== 0) return undefined
  const args = opening(closed, process.execPath, ...process.execArgv, ...process.argv.slice(1))
  const child = spawn('unshare', args, { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => child.kill(signal))
  const [code] = (await once(child, 'exit')) as [number | null]
  return code ?? 1
}
