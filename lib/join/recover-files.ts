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
import { ROOT_INO, S_IFDIR, S_IFLNK, S_IFREG } from '../tree/inode.js'
import type { Content, Original, Xattr } from '../tree/writer/original.js'
import type { Eventual, Place, TreeWriter } from '../tree/writer/tree-writer.js'
import { isSameName } from '../util/typed-name.js'
import { posixWriter } from '../vfs/posix-writer.js'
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
    const links = Math.max(1, Math.min(file.links, file.places?.length ?? 0))
    for (let link = 0; link < links; link++) {
      await folder.add(file, files.upwards(file, link))
      await pause()
    }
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
  readonly #dirs = new Map<number, number>()
  readonly #writer: TreeWriter<Eventual>
  readonly #pause = slicer()

  constructor(host: FolderHost, deviceName: string) {
    const { replica, posix, clock } = (this.#host = host)
    this.#deviceName = deviceName
    this.#writer = posixWriter({ tree: replica.tree, posix, clock }, 'recovery')
  }

  /** A further name of the same file becomes a hard link. */
  async add(file: LateFile, upwards: Iterable<{ ino: number; name: Buffer }>): Promise<void> {
    const { ino, uid, gid, target, content, mtime = this.#host.clock.now() } = file
    const mode = (target ? S_IFLNK : S_IFREG) | (file.mode & 0o777)
    const xattrs = [...file.xattrs].map(([name, value]): Xattr => [Buffer.from(name, 'latin1'), value])
    const original = { mode, uid, gid, rdev: 0, mtime, xattrs, target, left: [], linkKey: ino }
    const runs = content?.runs ?? []
    await this.#make(original, this.#free(await this.#placeFor(upwards)), {
      size: content?.size ?? 0,
      mtime,
      extents: runs.map((run, index) => ({ ...run, chunk: index })),
      chunk: (index) => refOf(runs[index].chunk),
    })
  }

  /** Creates the folders that are missing. */
  async #placeFor(upwards: Iterable<{ ino: number; name: Buffer }>): Promise<Place> {
    const missing: { ino: number; name: Buffer }[] = []
    let dir = this.#dirs.get(ROOT_INO)
    if (!dir) {
      const wanted = { parent: ROOT_INO, name: Buffer.from('recovered') }
      const top = this.#writer.conflictPlace(wanted, this.#deviceName, this.#host.clock.now().sec)
      this.#dirs.set(ROOT_INO, (dir = await this.#makeFolder(top)))
      this.path = `/${top.name.toString()}`
    }
    for (const step of upwards) {
      const known = missing.length > 0 ? this.#dirs.get(step.ino) : undefined
      if (known) {
        dir = known
        break
      }
      missing.push(step)
    }
    for (const { ino, name } of missing.slice(1).reverse()) {
      this.#dirs.set(ino, (dir = await this.#makeFolder(this.#free({ parent: dir, name }))))
      await this.#pause()
    }
    return { parent: dir, name: missing[0].name }
  }

  /** The user may move a folder back to its place, where it may have been private. */
  #makeFolder(to: Place): Promise<number> {
    const { replica, clock } = this.#host
    const { uid, gid } = replica.tree.get(ROOT_INO)!
    return this.#make({ mode: S_IFDIR | 0o700, uid, gid, rdev: 0, mtime: clock.now(), xattrs: [], left: [] }, to)
  }

  async #make(original: Original, to: Place, content?: Content): Promise<number> {
    const made = await this.#writer.copy(original, to, content, { dropsPrivileges: true })
    if (typeof made === 'string') throw fail(made, 'cannot create a recovered file')
    return made
  }

  #free(place: Place): Place {
    return this.#writer.freePlace(place, this.#deviceName, this.#host.clock.now().sec)
  }
}

function refOf({ id, h, len }: ChunkRef): ChunkRef {
  return { id, h, len }
}
