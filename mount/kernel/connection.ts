/**
 * The kernel's end of a mount: /sys/fs/fuse/connections/N, where N is the minor number of its device. Source: Linux,
 * Documentation/filesystems/fuse.rst.
 *
 * A killed daemon may leave behind a thread that waits in the kernel for the lock of a page or a directory
 * (mount/native/notify.c), while the program that holds the lock waits for the dead daemon's reply. The thread keeps
 * /dev/fuse open, so the kernel does not end the connection, and programs on the mount hang and cannot be killed.
 * Aborting the connection releases all of them.
 */
import { closeSync, constants, openSync, promises as fs, writeSync } from 'node:fs'
import { join } from 'node:path'

import { native } from '../native/index.js'
import { localTempFolder } from '../../lib/util/own-mounts.js'
import { startProgram } from '../../lib/util/start-program.js'

const CONTROL = '/sys/fs/fuse/connections'
const MNT_DETACH = 2
/** How long the threads of a dead daemon may take to exit after their connection is aborted. */
const END_MS = 5000
const LOOK_MS = 20

/** Returns the connection number of a device such as "0:42". */
export function connectionOf(device: string): number {
  return Number(device.split(':')[1] ?? 0)
}

/**
 * Ensures that the connection is aborted when this process exits, even if it is killed. A shell waits for a pipe to
 * close. It already has the abort file open, so it cannot abort a later connection that reuses the number. Does nothing
 * if that file cannot be opened.
 *
 * Call the returned function when the session has ended. That also aborts the connection, because after an interrupted
 * session a blocked thread can keep it open even though the daemon is still running.
 */
export async function guard(connection: number): Promise<() => void> {
  // Nothing inside the daemon could do this, and polling for its death would wake the machine. The shell costs 0.2 MB
  // per mount and belongs to the mounting user, so it also works for ordinary users.
  const fd = await openAbort(connection)
  if (fd === undefined) return () => {}
  const child = startProgram('/bin/sh', ['-c', 'trap "" HUP INT TERM; read -r _; echo 1 >&3'], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore', fd],
  })
  closeSync(fd)
  child.on('error', () => {}) // without a shell there is no guard
  child.stdin!.on('error', () => {})
  child.unref()
  ;(child.stdin as unknown as { unref?: () => void }).unref?.()
  return () => child.stdin!.end()
}

/**
 * Aborts `connection` if it belongs to a killed daemon of this user. Other connections are left alone: a live daemon
 * may only be slow, and other users must abort their own. Returns true once the threads that held the connection have
 * released it.
 */
export async function abortDead(connection: number): Promise<boolean> {
  const pids = (await fs.readdir('/proc')).filter((name) => /^\d+$/.test(name)).map(Number)
  const killed = await Promise.all(pids.map(isKilled))
  for (const pid of pids.filter((_, i) => killed[i]))
    if ((await heldBy(pid)).has(connection)) return abort(pid, [connection])
  return false
}

/**
 * Aborts the connections of the process `pid` if it was killed and belongs to this user, because its leftover threads
 * may still hold the store. Returns true if there were connections and they have ended.
 */
export async function endRests(pid: number): Promise<boolean> {
  return (await isKilled(pid)) && abort(pid, [...(await heldBy(pid))])
}

/** Fails all requests of a mount, and leaves it in place. Returns false if this user cannot do that. */
export async function abortConnection(connection: number): Promise<boolean> {
  const fd = await openAbort(connection)
  if (fd === undefined) return false
  writeSync(fd, '1')
  closeSync(fd)
  return true
}

async function abort(pid: number, connections: readonly number[]): Promise<boolean> {
  for (const connection of connections) if (!(await abortConnection(connection))) return false
  for (
    const end = performance.now() + END_MS;
    performance.now() < end;
    await new Promise((resolve) => setTimeout(resolve, LOOK_MS))
  ) {
    const left = await heldBy(pid)
    if (!connections.some((connection) => left.has(connection))) return connections.length > 0
  }
  return false
}

/** Whether the process belongs to this user, and its main thread has exited while other threads remain. */
async function isKilled(pid: number): Promise<boolean> {
  if (!/^\d+ \(.*\) Z/s.test(await fs.readFile(`/proc/${pid}/stat`, 'utf8').catch(() => ''))) return false
  const [owner, threads] = await Promise.all([
    fs.stat(`/proc/${pid}`).catch(() => undefined),
    fs.readdir(`/proc/${pid}/task`).catch(() => []),
  ])
  return owner?.uid === process.geteuid!() && threads.length > 1
}

/**
 * Returns the connections that the threads of a dead process hold. They are found from the thread names that
 * mount/native/notify.c sets, or from fdinfo on newer kernels.
 */
async function heldBy(pid: number): Promise<Set<number>> {
  const threads = await fs.readdir(`/proc/${pid}/task`).catch(() => [])
  const found = await Promise.all(
    threads.map(async (id) => {
      const task = `/proc/${pid}/task/${id}`
      const named = /^fuse-(\d+)$/m.exec(await fs.readFile(`${task}/comm`, 'utf8').catch(() => ''))
      if (named && named[1] !== '0') return [Number(named[1])]
      const files = await fs.readdir(`${task}/fdinfo`).catch(() => [])
      const texts = await Promise.all(files.map((fd) => fs.readFile(`${task}/fdinfo/${fd}`, 'utf8').catch(() => '')))
      return texts.flatMap((text) => /^fuse_connection:\s*(\d+)$/m.exec(text)?.[1] ?? []).map(Number)
    }),
  )
  return new Set(found.flat())
}

/**
 * Opens the file that aborts the connection when written to. It belongs to the user who mounted. Root can open it even
 * if the control file system is not mounted.
 */
export async function openAbort(connection: number): Promise<number | undefined> {
  const open = (dir: string) => {
    try {
      return openSync(join(dir, String(connection), 'abort'), constants.O_WRONLY)
    } catch {
      return undefined
    }
  }
  const found = open(CONTROL)
  if (found !== undefined || process.geteuid!() !== 0) return found
  let dir: string | undefined
  // In a container, any of these may be read-only.
  for (const parent of [localTempFolder(), '/run', '/dev/shm'])
    dir ??= await fs.mkdtemp(join(parent, 'dfs-control-')).catch(() => undefined)
  if (dir === undefined) return undefined
  try {
    return (await native().mount('none', dir, 'fusectl', 0, '')) === 0 ? open(dir) : undefined
  } finally {
    await native().unmount(dir, MNT_DETACH)
    await fs.rmdir(dir).catch(() => {})
  }
}
