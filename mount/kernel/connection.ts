/**
 * The kernel's end of a mount: /sys/fs/fuse/connections/N, where N is the minor number of its device. Source: Linux,
 * Documentation/filesystems/fuse.rst.
 *
 * A daemon that is killed may leave a thread behind that waits in the kernel for a page or a directory (mount/native/notify.c),
 * which is held by a program that waits for the dead daemon's answer. The thread keeps /dev/fuse open, so the kernel does not end
 * the connection by itself: its programs hang, and cannot be killed either. Aborting the connection frees all of them.
 */
import { spawn } from 'node:child_process'
import { closeSync, constants, openSync, promises as fs, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

import { native } from '../native/index.js'

const CONTROL = '/sys/fs/fuse/connections'
const MNT_DETACH = 2
/** How long the threads of a dead daemon may take to end once their connection has. */
const END_MS = 5000
const LOOK_MS = 20

/** Of a device, as "0:42". */
export function connectionOf(device: string): number {
  return Number(device.split(':')[1] ?? 0)
}

/**
 * Sees to it that the connection ends with this process, also when that is killed: a shell waits for the end of a pipe. It has
 * the file open already, which stays that of this connection, whatever gets its number later. Does nothing where that cannot be
 * had. Call what it gives when the session has ended. That aborts the connection, too: after a session that was cut short, the same
 * kind of thread can keep it open in a daemon that lives on.
 */
export async function guard(connection: number): Promise<() => void> {
  // Nothing inside the daemon could do this, and polling for its death would wake the machine. The shell costs 0.2 MB
  // per mount and belongs to the mounting user, so it also works for ordinary users.
  const fd = await openAbort(connection)
  if (fd === undefined) return () => {}
  const child = spawn('/bin/sh', ['-c', 'trap "" HUP INT TERM; read -r _; echo 1 >&3'], {
    cwd: '/',
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore', fd],
  })
  closeSync(fd)
  child.on('error', () => {}) // no shell: as without
  child.stdin!.on('error', () => {})
  child.unref()
  ;(child.stdin as unknown as { unref?: () => void }).unref?.()
  return () => child.stdin!.end()
}

/**
 * Aborts `connection` if it is that of a daemon of ours which was killed. Of nobody else's: who lives may only be slow, and what
 * belongs to another user is theirs to end. True when the threads that held it are gone.
 */
export async function abortDead(connection: number): Promise<boolean> {
  const pids = (await fs.readdir('/proc')).filter((name) => /^\d+$/.test(name)).map(Number)
  const killed = await Promise.all(pids.map(isKilled))
  for (const pid of pids.filter((_, i) => killed[i]))
    if ((await heldBy(pid)).has(connection)) return abort(pid, [connection])
  return false
}

/** Ends what is left of the process `pid`, if it was killed and is ours: it may still hold the store. True if there was something. */
export async function endRests(pid: number): Promise<boolean> {
  return (await isKilled(pid)) && abort(pid, [...(await heldBy(pid))])
}

async function abort(pid: number, connections: readonly number[]): Promise<boolean> {
  for (const connection of connections) {
    const fd = await openAbort(connection)
    if (fd === undefined) return false
    writeSync(fd, '1')
    closeSync(fd)
  }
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

/** Its first thread has ended, and others have not. */
async function isKilled(pid: number): Promise<boolean> {
  if (!/^\d+ \(.*\) Z/s.test(await fs.readFile(`/proc/${pid}/stat`, 'utf8').catch(() => ''))) return false
  const [owner, threads] = await Promise.all([
    fs.stat(`/proc/${pid}`).catch(() => undefined),
    fs.readdir(`/proc/${pid}/task`).catch(() => []),
  ])
  return owner?.uid === process.geteuid!() && threads.length > 1
}

/** The connections that threads of a dead process hold: as they are named by mount/native/notify.c, and as newer kernels say of their files. */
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

/** The file that ends the connection when it is written to. It belongs to whoever mounted; root can have it also where nobody has mounted the control file system. */
async function openAbort(connection: number): Promise<number | undefined> {
  const open = (dir: string) => {
    try {
      return openSync(join(dir, String(connection), 'abort'), constants.O_WRONLY)
    } catch {
      return undefined
    }
  }
  const found = open(CONTROL)
  if (found !== undefined || process.geteuid!() !== 0) return found
  const dir = await fs.mkdtemp(join(tmpdir(), 'dfs-control-'))
  try {
    return (await native().mount('none', dir, 'fusectl', 0, '')) === 0 ? open(dir) : undefined
  } finally {
    await native().unmount(dir, MNT_DETACH)
    await fs.rmdir(dir).catch(() => {})
  }
}
