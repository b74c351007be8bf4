/** `dfs devices recover`: copies the files that a device has left on a storage device, after it was removed or set aside, into a new folder. */
import type { NamedFiles, OnProgress } from '../api.js'
import type { RecoveredFiles } from '../api/members.js'
import { slicer, type Clock } from '../clock.js'
import { fail } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { MAX_FILE_BYTES } from '../limits.js'
import type { ChunkRef } from '../log/ops.js'
import { noteRecovered } from '../replica/members/late-logs.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { DriveNetwork } from '../swarm/host.js'
import type { LateChanges, LateSource } from '../swarm/log-sync/late-changes.js'
import { keyOf } from '../swarm/messages.js'
import { wholeContent } from '../tree/clone-content.js'
import { conflictName } from '../tree/conflict-name.js'
import { ROOT_INO, S_IFDIR, S_IFLNK, S_IFREG, type Inode } from '../tree/inode.js'
import type { Outcome } from '../tree/tree.js'
import { isSameName } from '../util/typed-name.js'
import type { Posix } from '../vfs/posix.js'
import { LateFiles, type LateFile } from './late-files.js'

const MIN_ID_CHARS = 4
const MAX_PATHS = 20

export interface RecoveryHost {
  readonly keys: { readonly canWrite: boolean }
  readonly replica: Replica
  readonly posix: Posix
  readonly clock: Clock
  readonly network: Pick<DriveNetwork, 'late'> | null
}

type FolderHost = Pick<RecoveryHost, 'replica' | 'posix' | 'clock'>

/** See MembersApi.recoverFiles. */
export async function recoverFiles(
  host: RecoveryHost,
  given: string,
  onProgress?: OnProgress,
): Promise<RecoveredFiles> {
  const { replica, network, keys } = host
  if (!keys.canWrite) throw fail('KEY_KIND', 'recovering files requires a device with the full key')
  const late = network?.late
  if (!late) throw fail('USAGE', 'recovering files needs a connection to a storage device; run dfs mount first')
  const changes = changesOf(late, given)
  const files = new LateFiles(replica.tree)
  const pause = slicer()
  let done = 0
  for await (const op of changes.ops()) {
    files.apply(op)
    await pause()
    if (++done % 1000 === 0) onProgress?.({ phase: 'reading changes', done, total: 0, unit: 'rows' })
  }
  const held = async (ids: readonly Buffer[]): Promise<Set<string>> => {
    const found = await late.held(ids)
    // Without the storage device, all content counts as missing, and the changes would still be marked as recovered.
    if (!late.list().some(({ device, position }) => device.equals(changes.device) && position >= changes.position))
      throw fail('EIO', 'the connection to the storage device was interrupted; try again')
    return found
  }
  const copied = await copyLateFiles(host, files, { deviceName: changes.name, held, onProgress })
  if (changes.isAside) noteRecovered(replica, changes.device, changes.position)
  else replica.settings.setOfDevice(changes.device, 'recovered', String(changes.position))
  await replica.journal.durable()
  late.fetchMissing()
  return { ...copied, hasGap: changes.hasGap(), ...(changes.isAside && { isAside: true }) }
}

interface CopyOptions extends Pick<LateSource, 'held'> {
  /** For the name of the folder. */
  deviceName: string
  /** Whether files that may mix two versions count as incomplete. */
  skipsMixed?: boolean
  onProgress?: OnProgress | undefined
}

/** Copies the complete files into a new folder. The caller makes it durable, and fetches the chunks. */
export async function copyLateFiles(
  host: FolderHost,
  files: LateFiles,
  { deviceName, held, skipsMixed, onProgress }: CopyOptions,
): Promise<Omit<RecoveredFiles, 'hasGap'>> {
  const { written } = files
  const isMissing = await missingAmong(host.replica, held, written)
  const incomplete = new Set(
    written.filter((file) => !isValid(file) || (skipsMixed && file.isMixed) || chunksOf(file).some(isMissing)),
  )
  const complete = written.filter((file) => !incomplete.has(file))
  const folder = new RecoveredFolder(host, deviceName)
  const pause = slicer()
  for (const [index, file] of complete.entries()) {
    await folder.add(file, files.upwards(file))
    await pause()
    onProgress?.({ phase: 'recovering files', done: index + 1, total: complete.length, unit: 'files' })
  }
  const named = (some: LateFile[]): NamedFiles => ({
    files: some.length,
    paths: some.slice(0, MAX_PATHS).map((file) => files.pathOf(file)),
  })
  return {
    folder: folder.path,
    files: complete.length,
    incomplete: named([...incomplete]),
    mixed: named(complete.filter(({ isMixed }) => isMixed)),
  }
}

function changesOf(late: LateSource, given: string): LateChanges {
  const hasId = (device: Buffer): boolean =>
    given.length >= MIN_ID_CHARS && encodeZ32(device).startsWith(given.toLowerCase())
  const found = late.list().filter(({ device, name }) => hasId(device) || isSameName(name, given))
  if (found.length > 1)
    throw fail('EINVAL', `${given} matches several devices: ${found.map(({ device }) => encodeZ32(device)).join(', ')}`)
  if (found.length === 0)
    throw fail(
      'ENOENT',
      `no connected storage device has changes of ${given} that were dropped when it was removed or set aside`,
    )
  return found[0]
}

function isValid({ content, target }: LateFile): boolean {
  return target ? target.length > 0 && !target.includes(0) : content!.size <= MAX_FILE_BYTES
}

function chunksOf({ content }: LateFile): ChunkRef[] {
  return content?.runs.map(({ chunk }) => chunk) ?? []
}

/** A chunk is missing if it is not here, its source does not have it, and no file of the drive refers to it. */
async function missingAmong(
  { tree }: Replica,
  heldAmong: LateSource['held'],
  files: readonly LateFile[],
): Promise<(chunk: ChunkRef) => boolean> {
  const { chunks } = tree.rows
  const isKept = ({ h }: ChunkRef): boolean => {
    const num = chunks.findByHash(h)
    return num > 0 && (chunks.get(num)!.seg !== ELSEWHERE || chunks.identity(num)!.isNeeded)
  }
  const pause = slicer()
  const others = new Map<string, Buffer>()
  for (const file of files) {
    for (const chunk of chunksOf(file)) if (!isKept(chunk)) others.set(keyOf(chunk.id), chunk.id)
    await pause()
  }
  const held = await heldAmong([...others.values()])
  return ({ id }) => others.has(keyOf(id)) && !held.has(keyOf(id))
}

/** Only the owner of the drive can open the folder, because the permissions of the original folders are not copied. */
class RecoveredFolder {
  /** Null while it has no file. */
  path: string | null = null
  readonly #host: FolderHost
  readonly #deviceName: string
  /** By the number of the original folder. */
  readonly #dirs = new Map<number, Inode>()
  readonly #pause = slicer()

  constructor(host: FolderHost, deviceName: string) {
    this.#host = host
    this.#deviceName = deviceName
  }

  async add(file: LateFile, upwards: Iterable<{ ino: number; name: Buffer }>): Promise<void> {
    const { posix, clock } = this.#host
    const { content, target } = file
    const [dir, name] = await this.#placeFor(upwards)
    const mode = (target ? S_IFLNK : S_IFREG) | (file.mode & 0o777)
    const made = await this.#make(dir, this.#freeName(dir, name), mode, file)
    if (target || !content) return
    const ctime = clock.now()
    const ops = wholeContent({
      ino: made.ino,
      base: () => made.version,
      size: content.size,
      extents: content.runs.map((run, index) => ({ ...run, chunk: index })),
      chunk: (index) => refOf(content.runs[index].chunk),
      mtime: file.mtime ?? ctime,
      ctime,
    })
    for (const op of ops) check(await posix.content(op))
    posix.watchers.flushed(made)
  }

  /** Creates the folders that are missing. */
  async #placeFor(upwards: Iterable<{ ino: number; name: Buffer }>): Promise<[dir: Inode, name: Buffer]> {
    const root = this.#host.replica.tree.get(ROOT_INO)!
    const missing: { ino: number; name: Buffer }[] = []
    let dir = this.#dirs.get(ROOT_INO)
    if (!dir) {
      const name = this.#conflictName(root, Buffer.from('recovered'))
      this.#dirs.set(ROOT_INO, (dir = await this.#make(root, name, S_IFDIR | 0o700, root)))
      this.path = `/${name.toString()}`
    }
    for (const step of upwards) {
      const known = missing.length > 0 ? this.#dirs.get(step.ino) : undefined
      if (known) {
        dir = known
        break
      }
      missing.push(step)
    }
    // The user may move a folder back to its place, where it may have been private.
    for (const { ino, name } of missing.slice(1).reverse()) {
      this.#dirs.set(ino, (dir = await this.#make(dir, this.#freeName(dir, name), S_IFDIR | 0o700, root)))
      await this.#pause()
    }
    return [dir, missing[0].name]
  }

  async #make(dir: Inode, name: Buffer, mode: number, like: Pick<LateFile, 'uid' | 'gid' | 'target'>): Promise<Inode> {
    const { posix } = this.#host
    const { uid, gid, target } = like
    const made = await posix.make(dir.ino, name, mode, 0, { uid, gid }, { ...(target && { target }) })
    if (typeof made === 'string') throw fail(made, 'cannot create a recovered file')
    posix.watchers.tell(null, (watcher) => watcher.entryChanged(dir.ino, name))
    posix.watchers.events.created(dir.ino, name, made)
    return made
  }

  #freeName(dir: Inode, name: Buffer): Buffer {
    return this.#host.replica.tree.lookup(dir, name) ? this.#conflictName(dir, name) : name
  }

  #conflictName(dir: Inode, name: Buffer): Buffer {
    const { replica, clock } = this.#host
    return conflictName(name, this.#deviceName, clock.now().sec, (free) => replica.tree.lookup(dir, free) !== 0)
  }
}

function refOf({ id, h, len }: ChunkRef): ChunkRef {
  return { id, h, len }
}

function check(outcome: Outcome): void {
  if (outcome !== '') throw fail(outcome, 'cannot write a recovered file')
}
