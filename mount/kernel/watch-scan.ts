/**
 * Finds the inodes of a mount that are being watched, from the descriptors of all processes. Source: Linux,
 * Documentation/filesystems/proc.rst, "Fsnotify files".
 *
 * All reads are asynchronous, because one may wait for a process that is waiting for this mount.
 */
import { readdir, readFile, readlink } from 'node:fs/promises'
import type { WatchScan } from '../events/replay.js'

/** PROC_PID_INIT_INO in the kernel. Processes of an outer namespace cannot be seen from any other. */
const OUTERMOST = 'pid:[4026531836]'
const WATCHING = /^anon_inode:(inotify|\[fanotify\])$/
/** Leaves threads of the pool to the store. */
const LINKS_AT_ONCE = 16
/** Reading this much of an fdinfo file costs about as much as one call. */
const BYTES_PER_CALL = 2000
const MIN_INSPECTED_PER_REFUSED = 4

class Unknown extends Error {}

/** `device` is "major:minor". Unless `allowsOthers` is set, only this user's processes can have watches. */
export async function scanWatches(device: string, allowsOthers: boolean): Promise<WatchScan> {
  const scan = new Scan(device, allowsOthers)
  const nodes = await scan.run().catch(() => undefined)
  return { nodes, isComplete: scan.refused === 0, calls: scan.calls }
}

class Scan {
  calls = 0
  /** The processes that may use the mount, and whose descriptors could not be read. */
  refused = 0
  #inspected = 0
  readonly #nodes = new Set<number>()
  /** The device number as fdinfo prints it. */
  readonly #device: string
  readonly #allowsOthers: boolean

  constructor(device: string, allowsOthers: boolean) {
    const [major, minor] = device.split(':').map(Number)
    this.#device = (major * 2 ** 20 + minor).toString(16)
    this.#allowsOthers = allowsOthers
  }

  async run(): Promise<Set<number>> {
    if ((await readlink('/proc/self/ns/pid')) !== OUTERMOST) throw new Unknown()
    const seen = new Set<string>()
    // The second pass finds a watcher that has forked and exited during the first.
    for (let pass = 0; pass < 2; pass++) {
      const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name))
      // With the option hidepid, /proc omits processes.
      if (!pids.includes('1')) throw new Unknown()
      for (const pid of pids) if (!seen.has(pid)) await this.#process(pid)
      for (const pid of pids) seen.add(pid)
    }
    // Then it is this process that is confined.
    if (this.refused * MIN_INSPECTED_PER_REFUSED > this.#inspected) throw new Unknown()
    return this.#nodes
  }

  async #process(pid: string): Promise<void> {
    try {
      const fds = (await this.#call(readdir(`/proc/${pid}/fd`))) ?? []
      // Threads of the kernel have no descriptors.
      if (fds.length === 0) return
      while (fds.length > 0) await Promise.all(fds.splice(-LINKS_AT_ONCE).map((fd) => this.#descriptor(pid, fd)))
      this.#inspected++
    } catch (error) {
      if (!['EACCES', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
      if (this.#allowsOthers || (await this.#isOwn(pid))) this.refused++
    }
  }

  async #isOwn(pid: string): Promise<boolean> {
    const status = (await this.#call(readFile(`/proc/${pid}/status`, 'latin1'))) ?? ''
    return /^Uid:\s*(\d+)/m.exec(status)?.[1] === String(process.getuid!())
  }

  async #descriptor(pid: string, fd: string): Promise<void> {
    if (!WATCHING.test((await this.#call(readlink(`/proc/${pid}/fd/${fd}`))) ?? '')) return
    const info = (await this.#call(readFile(`/proc/${pid}/fdinfo/${fd}`, 'latin1'))) ?? ''
    this.calls += info.length / BYTES_PER_CALL
    // fanotify can also watch a whole mount or file system.
    if (info.includes('fanotify mnt_id:') || info.includes(`fanotify sdev:${this.#device} `)) throw new Unknown()
    for (const [, ino] of info.matchAll(new RegExp(` ino:([0-9a-f]+) sdev:${this.#device} `, 'g')))
      this.#nodes.add(parseInt(ino, 16))
  }

  /** Returns undefined if the process or the descriptor has gone. */
  #call<T>(result: Promise<T>): Promise<T | undefined> {
    this.calls++
    return result.catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT' || error.code === 'ESRCH') return undefined
      throw error
    })
  }
}
