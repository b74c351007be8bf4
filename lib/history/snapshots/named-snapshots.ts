/**
 * Creates, lists and removes named snapshots (docs/reference/history.md#named-snapshots).
 *
 * A snapshot is built under a temporary name in `/.dfs`, and renamed into `/.dfs/snapshots` when it is complete. A
 * removal takes the same way back. The temporary name is noted on disk first, so the next session deletes whatever a
 * crash leaves under it (lib/vfs/temporary-names.ts).
 */
import type { OnProgress, Path } from '../../api/basics.js'
import type { CreateSnapshotOptions, Snapshot, SnapshotsApi } from '../../api/snapshots.js'
import { fail, isDfsError, type DfsError } from '../../errors.js'
import type { Files } from '../../file/files.js'
import type { DriveKeys } from '../../keys/derive.js'
import { encodeZ32 } from '../../keys/zbase32.js'
import type { Journal } from '../../log/journal.js'
import type { Space } from '../../store/space.js'
import { ROOT_INO, S_IFDIR } from '../../tree/inode.js'
import { treeSealer } from '../../tree/sealer.js'
import { DOT_DFS, FROZEN_XATTR, SNAPSHOT_XATTR, SNAPSHOTS } from '../../tree/system-folder.js'
import { entriesOf } from '../../tree/walk.js'
import type { Xattr } from '../../tree/writer/original.js'
import type { PathApi } from '../../vfs/path-api.js'
import { DOTDOT, error, split, text } from '../../vfs/paths.js'
import type { Posix } from '../../vfs/posix.js'
import type { Unfinished } from '../../vfs/temporary-names.js'
import { Instant, type InstantHost, type Named } from './instant.js'
import { checkOutcome, batchWriter } from './batches.js'
import { removeTree } from './remove-tree.js'
import { TreeClone, type CloneHost } from './tree-clone.js'

/** Leaves room in a file name for the mark of a conflict. */
const MAX_SNAPSHOT_NAME_BYTES = 128
const SLASH = Buffer.from('/')

export interface NamedSnapshotsHost extends InstantHost, CloneHost {
  readonly keys: DriveKeys
  readonly device: { readonly publicKey: Buffer }
  readonly replica: CloneHost['replica'] & { readonly deviceName: string }
  readonly journal: Journal
  readonly space: Space
  readonly files: Files
  readonly posix: Posix
  readonly paths: Pick<PathApi, 'creator'>
  readonly unfinished: Unfinished
}

/** The value of SNAPSHOT_XATTR, as JSON. `path` is in Latin-1, which holds every byte. */
type Description = Omit<Snapshot, 'name' | 'path' | 'missingFiles'> & { path: string }

interface Built {
  /** The new folder. */
  ino: number
  missingFiles: number
}

export class NamedSnapshots implements SnapshotsApi {
  readonly #p: NamedSnapshotsHost
  readonly #running = new Set<Promise<unknown>>()
  #isClosed = false

  constructor(host: NamedSnapshotsHost) {
    this.#p = host
  }

  async snapshots(): Promise<Snapshot[]> {
    const folder = this.#p.posix.systemFolder.snapshots
    const all = [...entriesOf(this.#p.tree, folder?.ino ?? 0)].map(({ name, ino }) =>
      this.#describe(name.toString(), ino),
    )
    return all.sort((a, b) => a.createdMs - b.createdMs || (a.name < b.name ? -1 : 1))
  }

  createSnapshot(name: string, options: CreateSnapshotOptions = {}, onProgress?: OnProgress): Promise<Snapshot> {
    return this.#run(() => this.#create(name, options, onProgress))
  }

  removeSnapshot(name: string): Promise<void> {
    return this.#run(() => this.#remove(name))
  }

  /** Interrupts running calls. The next session deletes their temporary folders. May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.allSettled(this.#running)
  }

  async #run<T>(work: () => Promise<T>): Promise<T> {
    if (!this.#p.keys.canWrite)
      throw fail('EROFS', 'this device has a read-only key; create and remove snapshots on a device with the full key')
    const running = work()
    this.#running.add(running)
    return running.finally(() => this.#running.delete(running))
  }

  async #create(
    name: string,
    { path = '/', signal }: CreateSnapshotOptions,
    onProgress?: OnProgress,
  ): Promise<Snapshot> {
    const { posix, unfinished } = this.#p
    const check = (files: number): void => {
      if (signal?.aborted || this.#isClosed) throw fail('EINTR', 'interrupted; no snapshot was created')
      onProgress?.({ phase: 'creating the snapshot', done: files, total: 0, unit: 'files' })
    }
    checkName(name)
    if (posix.systemFolder.isNameTaken) throw nameTaken()
    if (this.#find(name) !== 0) throw exists(name)
    this.#wayTo(path)
    check(0)
    await this.#createFolders()
    const temporary = unfinished.begin(posix.systemFolder.ino)
    let built: Built
    try {
      await posix.sync()
      built = await this.#build(temporary, path, check)
      await this.#publish(temporary, built.ino, name)
    } catch (cause) {
      // If this fails too, the next session tries again.
      await this.#discard(temporary).catch(() => {})
      throw cause
    }
    unfinished.ended(temporary)
    const { ino, missingFiles } = built
    const snapshot = this.#describe(name, ino)
    await posix.syncNames()
    return missingFiles > 0 ? { ...snapshot, missingFiles } : snapshot
  }

  /** Clones the present state of `path` under a temporary name. */
  async #build(temporary: Buffer, path: Path, check: (files: number) => void): Promise<Built> {
    const { keys, clock, posix, device, replica } = this.#p
    const instant = new Instant(this.#p, treeSealer(keys))
    try {
      const createdMs = Math.floor(clock.nowMs())
      const way = this.#wayTo(path)
      const clone = new TreeClone(this.#p, instant, way)
      const ino = await clone.run(posix.systemFolder.ino, temporary, () => check(clone.files))
      const saved = way.length === 0 ? SLASH : Buffer.concat(way.flatMap(({ name }) => [SLASH, name]))
      const description: Description = {
        path: saved.toString('latin1'),
        createdMs,
        files: clone.files,
        bytes: clone.bytes,
        device: encodeZ32(device.publicKey),
        deviceName: replica.deviceName,
      }
      const value = Buffer.from(JSON.stringify(description))
      await batchWriter(this.#p, 'snapshot').submit({
        type: 'xattr',
        ino,
        name: SNAPSHOT_XATTR,
        value,
        ctime: clock.now(),
      })
      return { ino, missingFiles: clone.missingFiles }
    } finally {
      instant.close()
    }
  }

  async #publish(temporary: Buffer, ino: number, name: string): Promise<void> {
    const { systemFolder } = this.#p.posix
    await this.#move(ino, systemFolder.ino, temporary, systemFolder.snapshots!.ino, Buffer.from(name)).catch(
      (cause: unknown) => {
        throw isDfsError(cause, 'EEXIST') ? exists(name) : cause
      },
    )
  }

  async #remove(name: string): Promise<void> {
    const { posix, unfinished, space } = this.#p
    const { systemFolder } = posix
    const missing = (): DfsError => fail('ENOENT', `there is no snapshot named '${name}'; run dfs snapshot list`)
    const ino = this.#find(name)
    if (ino === 0) throw missing()
    space.takeRemoval()
    const temporary = unfinished.begin(systemFolder.ino)
    await posix.syncNames()
    await this.#move(ino, systemFolder.snapshots!.ino, Buffer.from(name), systemFolder.ino, temporary).catch(
      (cause: unknown) => {
        throw isDfsError(cause, 'ENOENT') ? missing() : cause
      },
    )
    await this.#discard(temporary)
    await posix.syncNames()
  }

  /** Returns the inode number of a snapshot; 0 if there is none. */
  #find(name: string): number {
    const folder = this.#p.posix.systemFolder.snapshots
    return folder ? this.#p.tree.lookup(folder, Buffer.from(name)) : 0
  }

  /** The entries that lead from the root to `path`. */
  #wayTo(path: Path): Named[] {
    const { tree, posix } = this.#p
    let dir = tree.get(ROOT_INO)!
    return split(path).map((name) => {
      if (name.equals(DOTDOT)) throw fail('EINVAL', `${text(path)}: the path must not contain ..`)
      if (dir.isLink) throw fail('ENOTDIR', `${text(path)} leads through a symlink; use the path of its target`)
      if (!dir.isDir) throw error('ENOTDIR', path)
      const inode = tree.get(tree.lookup(dir, name))
      if (!inode) throw error('ENOENT', path)
      if (inode.ino === posix.systemFolder.ino)
        throw fail('EINVAL', 'cannot create a snapshot of /.dfs or its contents')
      dir = inode
      return { name, ino: inode.ino }
    })
  }

  /** Creates `/.dfs` and `/.dfs/snapshots`. If two devices do so at once, merging unites their folders. */
  async #createFolders(): Promise<void> {
    const { systemFolder } = this.#p.posix
    if (systemFolder.ino === 0) await this.#mkdir(ROOT_INO, DOT_DFS, [[FROZEN_XATTR, Buffer.from('yes')]])
    if (systemFolder.ino === 0) throw nameTaken()
    if (!systemFolder.snapshots) await this.#mkdir(systemFolder.ino, SNAPSHOTS)
  }

  async #mkdir(parent: number, name: Buffer, xattrs: Xattr[] = []): Promise<void> {
    const { clock, paths } = this.#p
    // Mounts let only their owner into `.dfs`. This mode protects it in versions that know nothing of snapshots.
    const mode = S_IFDIR | (parent === ROOT_INO ? 0o700 : 0o755)
    const original = { mode, ...paths.creator, rdev: 0, mtime: clock.now(), xattrs, left: [] }
    try {
      await batchWriter(this.#p, 'snapshot').create(original, { parent, name })
    } catch (cause) {
      if (!isDfsError(cause, 'EEXIST')) throw cause
    }
    this.#tell(parent, name)
  }

  async #move(ino: number, parent: number, name: Buffer, newParent: number, newName: Buffer): Promise<void> {
    const { engine, journal, clock } = this.#p
    journal.check()
    const time = clock.now()
    checkOutcome(
      await engine.submit({
        type: 'rename',
        parent,
        name,
        ino,
        newParent,
        newName,
        over: 0,
        exchange: false,
        time,
        facts: { reason: 'snapshot' },
      }),
    )
    this.#tell(parent, name)
    this.#tell(newParent, newName)
  }

  #tell(parent: number, name: Buffer): void {
    this.#p.posix.watchers.tell(null, (watcher) => {
      watcher.entryChanged(parent, name, 0)
      watcher.inodeChanged(parent, -1, 0)
    })
  }

  /** Deletes a temporary folder in `/.dfs`, unless the drive is closed first. */
  async #discard(temporary: Buffer): Promise<void> {
    const { posix, unfinished } = this.#p
    await removeTree(this.#p, posix.systemFolder.ino, temporary, () => this.#isClosed)
    if (!this.#isClosed) unfinished.ended(temporary)
  }

  #describe(name: string, ino: number): Snapshot {
    const { tree } = this.#p
    const inode = tree.get(ino)
    const description = parseDescription(inode && tree.getXattr(inode, SNAPSHOT_XATTR))
    return { name, ...description, path: Buffer.from(description.path, 'latin1') }
  }
}

/** Tolerates a missing or invalid value, so that such a snapshot can still be listed and removed. */
function parseDescription(value: Buffer | undefined): Description {
  let given: Partial<Record<keyof Description, unknown>> = {}
  try {
    given = { ...(JSON.parse(value?.toString() ?? '{}') as object) }
  } catch {
    // The defaults apply.
  }
  const count = (field: unknown): number => (typeof field === 'number' && field >= 0 && field < 8e15 ? field : 0)
  const string = (field: unknown): string | undefined => (typeof field === 'string' ? field : undefined)
  return {
    path: string(given.path) ?? '/',
    createdMs: count(given.createdMs),
    files: count(given.files),
    bytes: count(given.bytes),
    device: string(given.device) ?? null,
    deviceName: string(given.deviceName) ?? '',
  }
}

function checkName(name: string): void {
  const isValid =
    !['', '.', '..'].includes(name) &&
    !/[/\p{Cc}\p{Cs}]/u.test(name) &&
    Buffer.byteLength(name) <= MAX_SNAPSHOT_NAME_BYTES
  if (isValid) return
  throw fail(
    'EINVAL',
    `invalid snapshot name '${name}'; use a folder name of at most ${MAX_SNAPSHOT_NAME_BYTES} bytes, without slashes or control characters`,
  )
}

function exists(name: string): DfsError {
  return fail('EEXIST', `the snapshot '${name}' already exists; choose another name, or remove it first`)
}

function nameTaken(): DfsError {
  return fail(
    'EEXIST',
    'snapshots are stored in /.dfs, but the drive has its own file or folder there; rename it first',
  )
}
