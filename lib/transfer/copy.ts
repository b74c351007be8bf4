/**
 * Copies files and trees between a drive and the machine.
 *
 * What is made appears under its name only when it is whole: it is built under
 * a temporary name beside it and renamed. A tree that does not exist yet appears
 * as one; a tree copied into an existing one, file by file. Whatever ends a copy
 * early, its temporary is removed: by itself, or when it was killed by who finds
 * it (vfs/temporary-names.ts, temporary.ts).
 *
 * Neither side is trusted more than the other: names are checked, and a symlink
 * on the way is never followed, for a drive shared with others must not be able
 * to place files anywhere on the machine.
 */
import type { Dirent, OnProgress, Path, Stats } from '../api.js'
import { fail, ifThere, isDfsError, type DfsErrorCode } from '../errors.js'
import { ACL_ACCESS } from '../tree/acl.js'
import { closedBy, closing, letsOwnerIn, modeForBoth, type Permissions } from '../tree/permissions.js'
import { bytes as bytesOf } from '../vfs/paths.js'
import { join, type Files } from './host.js'
import { checkOwner, dropForeignAcl, isEmpty, modeWith, permissionsAt, UNKNOWN_GID } from './private-copies.js'
import { runsOf } from './runs.js'
import { Scheduler, type Entry } from './scheduler.js'
import { copySmallFiles, type Placement, type SmallFileRules } from './small-files.js'
import { copyContent } from './sparse.js'
import { isBeingBuilt } from './temporary.js'
import { Turns } from './turns.js'

const BLOCK_BYTES = 1024 * 1024
/** A file system that has no such attributes, or no room for them (ext4 says ENOSPC of a block, not of the disk). */
const REFUSED = new Set<DfsErrorCode>(['EOPNOTSUPP', 'EPERM', 'EACCES', 'EINVAL', 'E2BIG', 'ERANGE', 'ENOSPC'])
/** Hard links are remembered within one tree: one entry each, about 100 bytes. */
const MAX_LINKS = 1_000_000

export interface CopyOptions {
  isRecursive: boolean
  /** Owners too: for root alone. */
  keepOwners: boolean
  /** Without `keepOwners`: the groups of sources that count as the group of a new file. */
  ownGids?: readonly number[]
  /** Told once if an existing destination stays less readable than its source. */
  onKeptPrivate?: (path: Path) => void
  /** Bits of the mode that are kept. */
  modeMask: number
  /** Which extended attributes are kept, by name; ACLs are system.posix_acl_*. */
  keepsXattr: (name: string) => boolean
  /** Told once if some cannot be kept: the target's file system refuses them. */
  onXattrsLost: (why: string) => void
  signal: AbortSignal
  /** Called before the contents of a file are copied. Throws to refuse the file. */
  checkRoom?: (source: Path, size: number) => Promise<void>
  /** Bytes so far; `total` is 0. */
  onProgress: OnProgress
  /** Of what cannot be copied: fifos, sockets, devices. */
  onSkip: (path: Path, why: string) => void
}

/** `name`: the path by which it was asked for, whose last name the copy gets; `path` may be what a symlink of that name leads to. */
export type Source = Path | { path: Path; name: Path }

type Links = Map<string, Path>

export interface CopyReport { files: number; directories: number; symlinks: number; bytes: number; skipped: number }

export class Copier {
  readonly report: CopyReport = { files: 0, directories: 0, symlinks: 0, bytes: 0, skipped: 0 }
  /** Where each source went. */
  readonly places: Path[] = []
  readonly #from: Files
  readonly #to: Files
  readonly #options: CopyOptions
  /** Of the files that were put into a tree that was there: where an inode with several names was copied to. A new tree has its own. */
  readonly #links: Links = new Map()
  /** The same of those that are being copied just now. */
  readonly #copying = new Map<string, Promise<void>>()
  readonly #turns = new Turns()
  readonly #scheduler = new Scheduler()
  readonly #rules: SmallFileRules
  #isLossTold = false
  #isPrivacyTold = false

  constructor(from: Files, to: Files, options: CopyOptions) {
    this.#from = from
    this.#to = to
    this.#options = options
    this.#rules = {
      from, to, keepOwners: options.keepOwners, keepsXattr: options.keepsXattr, modeOf: this.modeOf.bind(this), over: this.over.bind(this),
      check: () => this.#check(), onCopied: (source, bytes) => this.countAsDone(source, bytes),
    }
  }

  /**
   * Copies `sources` to `target`: into it if it is a directory, else as it
   * (one source). EISDIR for a directory unless recursive, ENOTDIR if several
   * sources have no directory to go to, EINTR when interrupted.
   */
  async copy(sources: Source[], target: Path): Promise<CopyReport> {
    for await (const run of runsOf(this.#named(sources, target))) {
      await (run.length > 1 ? this.#merge(run) : this.#one(run[0]!.source, run[0]!.stats, run[0]!.to))
      for (const { to } of run) this.places.push(to)
    }
    return this.report
  }

  async *#named(sources: Source[], target: Path): AsyncGenerator<Entry> {
    for (const { source, to } of await destinations(this.#from, this.#to, sources, target)) {
      const stats = this.#options.isRecursive ? await this.#from.lstat(source) : await this.#from.stat(source)
      if (stats.type === 'directory' && !this.#options.isRecursive) throw fail('EISDIR', `${source.toString()} is a folder; use -r to copy it`)
      yield { source, stats, to }
    }
  }

  /** Copies a stream to the file `target`, replacing it. */
  async fromStream(stream: AsyncIterable<Buffer>, target: Path): Promise<CopyReport> {
    const there = await ifThere(this.#to.lstat(target))
    const replaced = await this.#replacedAt(target, there)
    await this.#throughTemporary(target, async (temporary) => {
      const file = await this.#to.open(temporary, 'wx', replaced ? 0o600 : 0o644)
      try {
        if (replaced) {
          await dropForeignAcl(this.#to, temporary, replaced)
          await this.#to.chmod(temporary, closing(0o644, closedBy({ ...replaced, gid: UNKNOWN_GID }, replaced)))
        }
        let offset = 0
        for await (const block of blocks(stream)) {
          this.#check()
          await file.write(offset, block)
          offset += block.length
          this.#count(block.length, target)
        }
      } finally {
        await file.close()
      }
    })
    this.report.files++
    this.places.push(target)
    return this.report
  }

  /** Copies files and symlinks into a temporary folder, each under the last name of its `to`. Hard links are not kept. */
  async copyEach<T extends Entry>(files: readonly T[], folder: Path, onError: (file: T, error: unknown) => void): Promise<void> {
    const entries = files.map((file) => ({ file, source: file.source, stats: { ...file.stats, nlink: 1 }, to: join(folder, nameOf(file.to)) }))
    const onFailed = async ({ file, to }: (typeof entries)[number], error: unknown): Promise<void> => {
      // A file system that ignores case has another file there.
      if (!isDfsError(error, 'EEXIST')) await this.#to.rm(to, { force: true }).catch(() => {})
      onError(file, error)
    }
    await this.#all(entries, {
      replaces: false, onFailed, alone: (entry) => this.#make(entry.source, entry.stats, entry.to).catch((error: unknown) => onFailed(entry, error)),
    })
  }

  /** Advances the progress by a file that needs no copy. */
  countAsDone(source: Path, bytes: number): void {
    this.report.files++
    this.#count(bytes, source)
  }

  /** The mode that a copy gets. If it cannot have the group of its source, that group's access does not pass to another. */
  modeOf(stats: Stats): number {
    const { keepOwners, ownGids, modeMask } = this.#options
    return (keepOwners || (ownGids?.includes(stats.gid) ?? true) ? stats.mode : modeWith(stats, { gid: UNKNOWN_GID })) & modeMask
  }

  /** `stats` with a mode that lets nobody read `to` who cannot read what is `there` now. */
  async over<T extends Stats>(source: Path, stats: T, to: Path, there: Stats | undefined): Promise<T> {
    if (there?.type !== stats.type || stats.type === 'symlink') return stats
    const { keepOwners, ownGids } = this.#options
    const existing = await permissionsAt(this.#to, to, there)
    if (keepOwners && stats.type === 'directory' && letsOwnerIn(stats, existing) && !(await isEmpty(this.#to, to))) {
      checkOwner(to, existing, await permissionsAt(this.#from, source, stats))
      stats = { ...stats, uid: there.uid }
      this.#tellPrivacy(to)
    }
    if (closedBy({ ...stats, gid: UNKNOWN_GID }, existing) === 0) return stats
    const isSameGroup = stats.type === 'directory' || (ownGids?.includes(there.gid) ?? true)
    const gid = keepOwners ? stats.gid : isSameGroup ? there.gid : UNKNOWN_GID
    const closed = closedBy({ ...await permissionsAt(this.#from, source, stats), gid }, existing)
    if ((this.modeOf(stats) & closed) === 0) return stats
    this.#tellPrivacy(to)
    return { ...stats, mode: closing(stats.mode, closed) }
  }

  async #replacedAt(to: Path, there: Stats | undefined): Promise<Permissions | undefined> {
    return there?.type === 'file' ? permissionsAt(this.#to, to, there) : undefined
  }

  #tellPrivacy(to: Path): void {
    if (!this.#isPrivacyTold) this.#options.onKeptPrivate?.(to)
    this.#isPrivacyTold = true
  }

  /** Whether `to` has the extended attributes that a copy of `source` would get. */
  async hasXattrsOf(source: Path, stats: Stats, to: Path): Promise<boolean> {
    return stats.type === 'symlink' || stats.hasXattrs === false || hasSameXattrs(this.#from, source, this.#to, to, this.#options.keepsXattr)
  }

  /** Into the place of whatever is at `to`, atomically, or into the directory that is there. */
  async #one(source: Path, stats: Stats, to: Path): Promise<void> {
    this.#check()
    const there = await ifThere(this.#to.lstat(to))
    stats = await this.over(source, stats, to, there)
    if (stats.type !== 'directory') {
      if (there?.type === 'directory') throw fail('EISDIR', `${to.toString()} is a folder, but ${source.toString()} is not; remove or rename one of them`)
      const key = linkKey(stats)
      const first = key && this.#links.get(key)
      // Named twice: it is there. A rename between two names of one file does nothing (rename(2)), and would leave the temporary.
      if (first && there && (await this.#to.lstat(first)).ino === there.ino) return
      const replaced = await this.#replacedAt(to, there)
      await this.#throughTemporary(to, (temporary) => this.#make(source, stats, temporary, this.#links, replaced))
      if (key && this.#links.has(key)) this.#links.set(key, to)
      return
    }
    if (!there) return this.#throughTemporary(to, (temporary) => this.#make(source, stats, temporary, new Map()))
    if (there.type !== 'directory') throw fail('ENOTDIR', `${to.toString()} already exists and is not a folder; remove it first`)
    await this.#merge(this.#entries(source, to))
    // Bits that are not copied stay as they are, such as set-group-id on a shared folder.
    const ownBits = there.mode & 0o7777 & ~this.#options.modeMask
    await this.copyAttributes(source, stats, to, ownBits).catch((error: unknown) => {
      // A folder that belongs to another user can be writable, although its attributes are not.
      if (!isDfsError(error, 'EPERM')) throw error
    })
  }

  /** Makes an existing file or folder as private as `source`, whose contents it has or is going to get. */
  async closeLike(source: Path, stats: Stats, to: Path, there: Stats): Promise<void> {
    if (stats.type === 'symlink') return
    const { keepOwners, ownGids } = this.#options
    const [kept, wanted] = [await permissionsAt(this.#to, to, there), await permissionsAt(this.#from, source, stats)]
    if (keepOwners && stats.type === 'directory') checkOwner(to, kept, wanted)
    const isOwnGroup = !keepOwners && [wanted.gid, kept.gid].every((gid) => ownGids?.includes(gid))
    const mode = modeForBoth(kept, isOwnGroup ? { ...wanted, gid: kept.gid } : wanted)
    if (mode !== there.mode) await this.#to.chmod(to, mode & 0o7777)
  }

  /** At a path that does not exist. False if it is of a kind that cannot be copied. */
  async #make(source: Path, stats: Stats & { dev?: number }, to: Path, links = this.#links, replaced?: Permissions): Promise<boolean> {
    this.#check()
    switch (stats.type) {
      case 'directory': await this.#directory(source, to, links); break
      case 'file': {
        const key = linkKey(stats)
        for (let made = key && this.#copying.get(key); made; made = this.#copying.get(key!)) await made
        const first = key && links.get(key)
        if (first) {
          await this.#to.link(first, to)
          this.report.files++
          return true
        }
        const made = this.#file(source, to, stats.size).then(() => {
          if (!key) return
          this.#copying.delete(key)
          if (links.size < MAX_LINKS) links.set(key, to)
        })
        if (key) this.#copying.set(key, made.catch(() => { this.#copying.delete(key) }))
        await made
        if (replaced) await dropForeignAcl(this.#to, to, replaced)
        break
      }
      case 'symlink':
        await this.#to.symlink(await this.#from.readlink(source), to)
        this.report.symlinks++
        break
      default:
        this.report.skipped++
        this.#options.onSkip(source, `is a ${stats.type}`)
        return false
    }
    await this.copyAttributes(source, stats, to)
    return true
  }

  /** Gives `to` the owner, extended attributes, mode and times of `source`. `ownBits` are added to the mode. */
  async copyAttributes(source: Path, stats: Stats, to: Path, ownBits = 0): Promise<void> {
    if (this.#options.keepOwners) await this.#to.chown(to, stats.uid, stats.gid)
    // While it may be written, and before chmod, which must have the last word where an ACL says something of the mode.
    const lostAcl = stats.type !== 'symlink' && stats.hasXattrs !== false ? await this.#xattrs(source, to) : undefined
    if (lostAcl) stats = { ...stats, mode: modeWith({ ...stats, acl: lostAcl }, { acl: undefined }) }
    // After chown, which clears bits. A symlink has no mode of its own.
    if (stats.type !== 'symlink') await this.#to.chmod(to, this.modeOf(stats) | ownBits)
    await this.#to.utimes(to, stats.atimeMs, stats.mtimeMs)
  }

  /** Returns the access ACL if the copy could not get it. */
  async #xattrs(source: Path, to: Path): Promise<Buffer | undefined> {
    let lostAcl: Buffer | undefined
    for (const name of await this.#from.listXattrs(source)) {
      if (!this.#options.keepsXattr(name.toString('latin1'))) continue
      try {
        await this.#to.setXattr(to, name, await this.#from.getXattr(source, name))
      } catch (error) {
        if (isDfsError(error, 'ENODATA')) continue // gone meanwhile
        if (!isDfsError(error) || !REFUSED.has(error.code)) throw error
        if (name.equals(ACL_ACCESS)) lostAcl = await this.#from.getXattr(source, name)
        if (!this.#isLossTold) this.#options.onXattrsLost(`${source.toString()}: cannot set the extended attribute ${name.toString('latin1')} on the copy (${error.code})`)
        this.#isLossTold = true
      }
    }
    return lostAcl
  }

  async #directory(source: Path, to: Path, links: Links): Promise<void> {
    await this.#to.mkdir(to, { mode: 0o700 })
    await this.#all(this.#entries(source, to), { replaces: false, alone: (entry) => this.#make(entry.source, entry.stats, entry.to, links) })
    this.report.directories++
  }

  /** Copies into a folder that exists. The names of a file take turns, because each is linked to the one before it. */
  #merge(entries: AsyncIterable<Entry> | Entry[]): Promise<void> {
    return this.#all(entries, { replaces: true, alone: ({ source, stats, to }) => this.#turns.run(linkKey(stats), () => this.#one(source, stats, to)) })
  }

  #all<T extends Entry>(entries: AsyncIterable<T> | T[], placement: Placement<T>): Promise<void> {
    return this.#scheduler.run(entries, { alone: placement.alone, together: (batch) => copySmallFiles(this.#rules, batch, placement) })
  }

  async *#entries(source: Path, to: Path): AsyncGenerator<Entry> {
    for await (const { name, stats } of this.#from.opendir(source)) {
      // A source that holds the target (a home folder with the drive in it) has our own temporaries, too.
      if (!isBeingBuilt(name)) yield { source: join(source, checked(name, source)), stats, to: join(to, name) }
    }
  }

  async #file(source: Path, to: Path, size: number): Promise<void> {
    await this.#options.checkRoom?.(source, size)
    const input = await this.#from.open(source, 'r')
    try {
      const output = await this.#to.open(to, 'wx', 0o600)
      try {
        await copyContent(input, output, size, (bytes) => {
          this.#count(bytes, source)
          this.#check()
        })
      } finally {
        await output.close()
      }
    } finally {
      await input.close()
    }
    this.report.files++
  }

  async #throughTemporary(to: Path, make: (temporary: Path) => Promise<boolean | void>): Promise<void> {
    const temporary = await this.#to.temporary(withoutSlashes(to))
    try {
      if ((await make(temporary)) === false) return
      this.#check()
      await this.#to.rename(temporary, to)
    } catch (error) {
      await this.#to.rm(temporary, { recursive: true, force: true }).catch(() => {})
      throw error
    }
  }

  #check(): void {
    if (this.#options.signal.aborted) throw fail('EINTR', 'interrupted; partly copied files and folders were removed')
    this.#scheduler.check()
  }

  #count(bytes: number, path: Path): void {
    this.report.bytes += bytes
    this.#options.onProgress({ phase: path.toString(), done: this.report.bytes, total: 0, unit: 'bytes' })
  }
}

/** As cp and mv: into `target` if it is a directory, else to that very name. */
export async function destinations(from: Pick<Files, 'stat'> | undefined, to: Pick<Files, 'stat'>, wanted: Source[], target: Path): Promise<{ source: Path; to: Path }[]> {
  const sources = wanted.map((source) => (typeof source === 'string' || Buffer.isBuffer(source) ? { path: source, name: source } : source))
  let isDirectory = false
  try {
    isDirectory = (await to.stat(target)).type === 'directory'
  } catch (error) {
    if (!isDfsError(error, 'ENOENT')) throw error
  }
  if (isDirectory) return sources.map(({ path, name }) => ({ source: path, to: join(target, nameOf(name)) }))
  if (sources.length > 1) throw fail('ENOTDIR', `${target.toString()} is not a folder; with several sources, the target must be a folder`)
  const [source] = sources
  if (bytesOf(target).at(-1) === 47 && (await from?.stat(source!.path))?.type !== 'directory') {
    throw fail('ENOENT', `${target.toString()}: no such folder`)
  }
  return [{ source: source!.path, to: withoutSlashes(target) }]
}

/** Whether `copy` has the extended attributes of `source` that `counts` selects. */
export async function hasSameXattrs(from: Files, source: Path, to: Files, copy: Path, counts: (name: string) => boolean): Promise<boolean> {
  for (const name of await from.listXattrs(source)) {
    if (!counts(name.toString('latin1'))) continue
    const value = await to.getXattr(copy, name).catch(() => undefined)
    if (!value?.equals(await from.getXattr(source, name))) return false
  }
  return true
}

/** Tells a file that may be copied under another of its names already. */
export function linkKey({ type, nlink, dev, ino }: Stats & { dev?: number }): string | undefined {
  return type === 'file' && nlink > 1 ? `${dev ?? 0}:${ino}` : undefined
}

function withoutSlashes(path: Path): Path {
  if (typeof path === 'string') return path.replace(/(.)\/+$/s, '$1')
  let end = path.length
  while (end > 1 && path[end - 1] === 47) end--
  return path.subarray(0, end)
}

/** The last component. EINVAL if there is none ('/', '.', '..'). */
export function nameOf(path: Path): Buffer {
  const bytes = bytesOf(withoutSlashes(path))
  const name = bytes.subarray(bytes.lastIndexOf(47) + 1)
  const text = name.toString('latin1')
  if (text === '' || text === '.' || text === '..') throw fail('EINVAL', `cannot derive a target name from ${path.toString()}; specify a full target path that does not exist yet`)
  return name
}

export function checked(name: Dirent['name'], directory: Path): Buffer {
  const text = name.toString('latin1')
  if (text === '' || text === '.' || text === '..' || text.includes('/') || text.includes('\0')) {
    throw fail('EINVAL', `${directory.toString()} contains an invalid file name`)
  }
  return name
}

/** A pipe gives 64 KiB at a time; fewer, larger writes are cheaper. */
async function* blocks(stream: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let parts: Buffer[] = []
  let bytes = 0
  for await (const part of stream) {
    parts.push(part)
    bytes += part.length
    if (bytes < BLOCK_BYTES) continue
    yield Buffer.concat(parts, bytes)
    parts = []
    bytes = 0
  }
  if (bytes > 0) yield Buffer.concat(parts, bytes)
}
