/** Drives in this process that are backed up to a folder, and restored from it. */
import { createHash, randomBytes } from 'node:crypto'
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { Assert } from 'brittle'
import type { AddBackupOptions } from '../../lib/api/backups.js'
import { restoreBackup, type RestoreBackupOptions, type RestoredBackup } from '../../lib/backup/restore.js'
import { fromMs, type Clock } from '../../lib/clock.js'
import { Drive, type CreateOptions } from '../../lib/drive.js'
import { FolderBackend } from '../../lib/store/backends/folder.js'
import { setKnobs } from './knobs.js'
import { otherDiskDir, scratchDir } from './scratch.js'

/** The environment of a daemon whose backup is on "another disk", which may be a tmpfs. */
export const TMPFS_IS_DISK = { DFS_TMPFS_IS_DISK: '1' }

export const DAY_MS = 86_400_000

/** The system's clock, which a test can move. */
export class MovableClock implements Clock {
  #aheadMs = 0

  nowMs(): number {
    return Date.now() + this.#aheadMs
  }

  now(): ReturnType<Clock['now']> {
    return fromMs(this.nowMs())
  }

  advance(ms: number): void {
    this.#aheadMs += ms
  }
}

/** A folder as a backup target. */
export class FolderTarget {
  readonly dir: string

  /** Only a target on another disk counts as a backup. */
  constructor(t: Assert, { isOtherDisk = false } = {}) {
    this.dir = join(isOtherDisk ? otherDiskDir(t) : scratchDir(t), 'usb')
    if (!isOtherDisk || process.env.DFS_TMPFS_IS_DISK) return
    Object.assign(process.env, TMPFS_IS_DISK)
    t.teardown(() => void delete process.env.DFS_TMPFS_IS_DISK, { force: true })
  }

  get address(): string {
    return pathToFileURL(this.dir).href
  }

  /** The paths of the objects of one kind, such as 'packs', in the order of their sets. */
  objects(kind = ''): string[] {
    const last = (path: string): string => path.slice(path.lastIndexOf('/'))
    return readdirSync(this.dir, { recursive: true, encoding: 'utf8' })
      .map((name) => join(this.dir, name))
      .filter((path) => path.includes(`/${kind}`, this.dir.length) && statSync(path).isFile())
      .sort((a, b) => (last(a) < last(b) ? -1 : 1))
  }

  get bytes(): number {
    return this.objects().reduce((sum, path) => sum + statSync(path).size, 0)
  }
}

export interface BackedUp {
  drive: Drive
  key: string
  clock: MovableClock
  target: FolderTarget
}

/** A new drive with a backup named 'usb', which has not run yet. */
export async function backedUpDrive(
  t: Assert,
  options: Partial<AddBackupOptions> = {},
  create: CreateOptions = {},
  target = new FolderTarget(t),
): Promise<BackedUp> {
  const [dir, clock] = [scratchDir(t), new MovableClock()]
  await (await Drive.create(dir, create)).close()
  const drive = await Drive.open(dir, { clock })
  t.teardown(() => drive.close(), { force: true })
  await drive.addBackup('usb', { address: target.address, ...options })
  return { drive, key: await drive.key('full'), clock, target }
}

export async function restored(
  t: Assert,
  key: string,
  options: RestoreBackupOptions,
): Promise<RestoredBackup & { copy: Drive }> {
  const dir = join(scratchDir(t), 'store')
  const report = await restoreBackup(dir, key, options)
  const copy = await Drive.open(dir)
  t.teardown(() => copy.close(), { force: true })
  return { ...report, copy }
}

/** The description of what a restore gives. */
export async function restoredTree(t: Assert, key: string, options: RestoreBackupOptions): Promise<string> {
  const { copy } = await restored(t, key, options)
  return describe(copy).finally(() => copy.close())
}

/** One line for each file: its attributes, and a hash of its contents. */
export async function describe(drive: Drive, path = '/'): Promise<string> {
  const { type, mode, uid, gid, nlink, size, mtimeMs } = await drive.lstat(path)
  const fields: unknown[] = [path, type, mode, uid, gid, nlink, size, mtimeMs]
  for (const name of await drive.listXattrs(path)) fields.push(name, await drive.getXattr(path, name))
  if (type === 'symlink') fields.push(await drive.readlink(path))
  if (type === 'file') fields.push(sha256(await drive.fs.readFile(path)))
  const names = type === 'directory' ? (await drive.fs.readdir(path)).sort() : []
  const lines = [fields.join(' ')]
  for (const name of names) lines.push(await describe(drive, join(path, name)))
  return lines.join('\n')
}

const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex')

export async function writeRandom(drive: Drive, path: string, bytes: number): Promise<Buffer> {
  const content = randomBytes(bytes)
  await drive.fs.writeFile(path, content)
  return content
}

/** A negative `offset` counts from the end. */
export function flipByte(path: string, offset: number): void {
  const bytes = readFileSync(path)
  bytes[offset < 0 ? bytes.length + offset : offset] ^= 1
  writeFileSync(path, bytes)
}

/** Makes the changes of a drive's only device final now, instead of within seconds. Deleted data is then unused. */
export async function makeFinal(drive: Drive): Promise<void> {
  await drive.sync()
  drive.journal.commit()
  drive.engine.settle(drive.replica.roster.awaited(), Infinity)
}

/** Calls `before` ahead of each request that changes a folder. Returns the function that ends this. */
export function beforeChanges(t: Assert, before: (kind: 'put' | 'remove', name: string) => unknown): () => void {
  const { prototype } = FolderBackend
  const own = Object.getOwnPropertyDescriptors(prototype)
  prototype.putBytes = async function (name, ...rest) {
    await before('put', name)
    return own.putBytes.value!.call(this, name, ...rest)
  }
  prototype.remove = async function (name) {
    await before('remove', name)
    return own.remove.value!.call(this, name)
  }
  const end = (): void => void Object.defineProperties(prototype, own)
  t.teardown(end, { force: true })
  return end
}

/** Cuts the metadata of a few dozen files into many parts and lists. Call it before a drive is opened. */
export function useSmallParts(t: Assert): void {
  setKnobs(t, { 'part-rows.PART_BYTES': 1024, 'part-writer.LIST_BYTES': 256 })
}

/** Writes small files with the names 0, 1, 2 and so on into a new folder. */
export async function writeMany(drive: Drive, folder: string, count: number): Promise<void> {
  await drive.mkdir(folder)
  for (let i = 0; i < count; i++) await drive.fs.writeFile(`${folder}/${i}`, `file ${i}`)
  await makeFinal(drive)
}
