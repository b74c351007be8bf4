/** The system calls of a program on a simulated device. They go to the code of a real mount, without a kernel cache. */
import { constants } from 'node:os'
import type { Drive } from '../../../../lib/drive.js'
import { isDfsError } from '../../../../lib/errors.js'
import { ROOT_INO, S_IFDIR, S_IFMT } from '../../../../lib/tree/inode.js'
import type { LockMode, LockRequest } from '../../../../lib/vfs/locks/mount-locks.js'
import { errnoOf, errnoOfCode } from '../../../../mount/errno.js'
import { Filesystem } from '../../../../mount/filesystem.js'
import type { Attr, Reply } from '../../../../mount/operations.js'
import type { SimDevice } from '../device.js'
import type { SimDrive } from '../whole.js'

const [O_RDWR, O_CREAT, O_EXCL, O_TRUNC, O_APPEND] = [2, 0o100, 0o200, 0o1000, 0o2000]
const FLAGS = {
  read: 0,
  update: O_RDWR,
  create: O_RDWR | O_CREAT,
  exclusive: O_RDWR | O_CREAT | O_EXCL,
  replace: O_RDWR | O_CREAT | O_TRUNC,
  append: O_RDWR | O_CREAT | O_APPEND,
}
const MAX_READ_BYTES = 1 << 17
const UNINTERRUPTED = { interrupted: false, onInterrupt: (): void => {} }

/** A call has failed with the errno that the message names. ENOTCONN means that the device has stopped. */
export class CallError extends Error {}

export interface Descriptor {
  readonly node: number
  readonly fh: number
  readonly appends: boolean
}

/** The first byte of a lock, and its length. */
export type Range = readonly [start: number, length: number]

const mounts = new WeakMap<SimDrive, Filesystem>()

function mountOf(drive: SimDrive): Filesystem {
  if (!mounts.has(drive)) {
    mounts.set(drive, new Filesystem(drive as unknown as Drive, { noAtime: true }))
    mounts.get(drive)!.init(undefined)
  }
  return mounts.get(drive)!
}

/** Returns `fallback` if the call fails with `code`. */
export function unless<T, F>(code: string, call: Promise<T>, fallback: F): Promise<T | F> {
  return call.catch((error: Error) => {
    if (error instanceof CallError && error.message === code) return fallback
    throw error
  })
}

/** Paths are relative to the top of the drive. */
export class Process {
  readonly device: SimDevice
  readonly #drive: SimDrive
  readonly #fs: Filesystem
  readonly #caller: { uid: number; gid: number; pid: number }
  readonly #open = new Set<Descriptor>()
  readonly #lookups: number[] = []

  constructor(device: SimDevice, pid: number) {
    this.device = device
    this.#drive = device.s.drive!
    this.#fs = mountOf(this.#drive)
    this.#caller = { uid: 1, gid: 1, pid }
  }

  /** False once the device has lost power or has restarted. */
  get isMounted(): boolean {
    return this.device.live?.drive === this.#drive
  }

  /** Closes all files, and with them releases all locks. */
  async exit(): Promise<void> {
    for (const file of this.#open) await this.close(file)
    for (const node of this.#lookups.splice(0)) await this.#call(() => void this.#fs.forget(node, 1))
  }

  /** Now and then a program is slow, so that failures and other devices' changes meet it halfway. */
  async dawdle(): Promise<void> {
    const { world } = this.device
    if (world.chance(0.15)) await new Promise<void>((resolve) => world.net.after(world.between(1, 1500), resolve))
  }

  // --- names ----------------------------------------------------------------

  exists(path: string): Promise<boolean> {
    return unless('ENOENT', this.#find(path).then(Boolean), false)
  }

  async mkdir(path: string): Promise<void> {
    const [dir, name] = await this.#place(path)
    await this.#entry(() => this.#fs.mkdir(dir, name, 0o755, 0, this.#caller))
  }

  async link(from: string, to: string): Promise<void> {
    const [{ ino }, [dir, name]] = [await this.#find(from), await this.#place(to)]
    await this.#entry(() => this.#fs.link(ino, dir, name, this.#caller))
  }

  async unlink(path: string): Promise<void> {
    const [dir, name] = await this.#place(path)
    await this.#call(() => this.#fs.unlink(dir, name, this.#caller))
  }

  async rename(from: string, to: string): Promise<void> {
    const [source, target] = [await this.#place(from), await this.#place(to)]
    await this.#call(() => this.#fs.rename(...source, ...target, 0, this.#caller))
  }

  /** The paths of all files below a folder, sorted. */
  async filesBelow(path: string): Promise<string[]> {
    const { ino } = await this.#find(path)
    const entries = new Map<string, boolean>()
    const add = (name: Buffer, _ino: number, mode: number): boolean =>
      Boolean(entries.set(name.toString(), (mode & S_IFMT) === S_IFDIR))
    await this.#call(() => this.#fs.readdir(this.#fs.directoryOf(ino), 2, { plus: false, add }))
    const files: string[] = []
    for (const [name, isDir] of entries)
      files.push(...(isDir ? await this.filesBelow(`${path}/${name}`) : [`${path}/${name}`]))
    return files.sort()
  }

  /** The fsync of a folder. */
  async syncNames(): Promise<void> {
    await this.#call(() => this.#fs.fsyncdir(ROOT_INO, UNINTERRUPTED))
  }

  // --- open files -------------------------------------------------------------

  /** Like the kernel, it looks the name up a second time after ESTALE. */
  async open(path: string, how: keyof typeof FLAGS): Promise<Descriptor> {
    const file = (await unless('ESTALE', this.#openOnce(path, how), undefined)) ?? (await this.#openOnce(path, how))
    this.#open.add(file)
    return file
  }

  /** Walks a path now. The result sends the open, as a kernel that has not been told of later changes. */
  async walk(path: string): Promise<() => Promise<unknown>> {
    const { ino } = await this.#find(path)
    return async () => {
      const { fh } = await this.#call(() => this.#fs.open(ino, FLAGS.update, false, this.#caller))
      this.#open.add({ node: ino, fh, appends: false })
    }
  }

  async close(file: Descriptor): Promise<void> {
    this.#open.delete(file)
    await this.#call(async () => void (await this.#fs.locks!.closed(file.node, String(this.#caller.pid), false)))
    await this.#call(() => this.#fs.release(file.node, file.fh))
  }

  async read({ node, fh }: Descriptor): Promise<Buffer> {
    return Buffer.concat([await this.#call(() => this.#fs.read(node, fh, 0, MAX_READ_BYTES, UNINTERRUPTED))].flat())
  }

  async write({ node, fh, appends }: Descriptor, offset: number, data: Buffer | string): Promise<void> {
    await this.#call(() => this.#fs.write(node, fh, offset, Buffer.from(data), { appends }))
  }

  async truncate({ node, fh }: Descriptor, size: number): Promise<void> {
    await this.#call(() => this.#fs.setattr(node, { size, fh }, this.#caller))
  }

  async fsync({ node, fh }: Descriptor): Promise<void> {
    await this.#call(() => this.#fs.fsync(node, fh, false, UNINTERRUPTED))
  }

  /** Undefined if there is no such file. */
  async readFile(path: string): Promise<Buffer | undefined> {
    const file = await unless('ENOENT', this.open(path, 'read'), undefined)
    if (!file) return undefined
    const data = await this.read(file)
    await this.close(file)
    return data
  }

  async writeFile(path: string, how: keyof typeof FLAGS, data: Buffer | string, isSynced = false): Promise<void> {
    const file = await this.open(path, how)
    await this.write(file, 0, data)
    if (isSynced) await this.fsync(file)
    await this.close(file)
  }

  // --- fcntl locks, which never wait ------------------------------------------

  async lock(file: Descriptor, range: Range, mode: LockMode | 'unlock'): Promise<void> {
    const [locks, request] = [this.#fs.locks!, this.#request(file, range)]
    await this.#call(async () => {
      const result = await (mode === 'unlock' ? locks.unlock(request) : locks.lock(request, mode, false, () => {}))
      return result === '' ? 0 : errnoOfCode(result)
    })
  }

  isLocked(file: Descriptor, range: Range): Promise<boolean> {
    return this.#call(async () => (await this.#fs.locks!.test(this.#request(file, range), true)) !== undefined)
  }

  #request({ node }: Descriptor, [start, length]: Range): LockRequest {
    const { pid } = this.#caller
    return { ino: node, owner: String(pid), pid, isFlock: false, start, end: start + length }
  }

  // --- internals --------------------------------------------------------------

  async #openOnce(path: string, how: keyof typeof FLAGS): Promise<Descriptor> {
    const [flags, appends] = [FLAGS[how], how === 'append']
    const found = await (flags & O_CREAT ? unless('ENOENT', this.#find(path), undefined) : this.#find(path))
    if (found && flags & O_EXCL) throw new CallError('EEXIST')
    if (found) {
      const { fh } = await this.#call(() => this.#fs.open(found.ino, flags, false, this.#caller))
      return { node: found.ino, fh, appends }
    }
    const [dir, name] = await this.#place(path)
    const { attr, fh } = await this.#call(() => this.#fs.create(dir, name, 0o644, flags, 0, this.#caller))
    this.#lookups.push(attr.ino)
    return { node: attr.ino, fh, appends }
  }

  async #place(path: string): Promise<[dir: number, name: Buffer]> {
    const slash = path.lastIndexOf('/')
    const node = slash < 0 ? ROOT_INO : (await this.#find(path.slice(0, slash))).ino
    // As in mount/router.ts: a saved version of a whole folder has taken over the nodes of its directories.
    return [this.#fs.directoryOf(node), Buffer.from(path.slice(slash + 1))]
  }

  async #find(path: string): Promise<Attr> {
    const [dir, name] = await this.#place(path)
    return this.#entry(() => this.#fs.lookup(dir, name, this.#caller))
  }

  async #entry(request: () => Reply<Attr>): Promise<Attr> {
    const attr = await this.#call(request)
    this.#lookups.push(attr.ino)
    return attr
  }

  async #call<T>(request: () => Reply<T>): Promise<T> {
    let reply: T | number | undefined
    try {
      if (this.isMounted) reply = await request()
    } catch (error) {
      if (this.isMounted && !isDfsError(error)) throw error
      reply = errnoOf(error)
    }
    if (!this.isMounted) throw new CallError('ENOTCONN')
    if (typeof reply === 'number' && reply > 0)
      throw new CallError(Object.entries(constants.errno).find(([, n]) => n === reply)![0])
    return reply as T
  }
}
