/**
 * A store with known files, alone or with a second device, that is damaged again and again. Each attempt starts from the
 * same image, reads everything, repairs the store, and throws if any result is wrong without an error.
 */
import { createHash } from 'node:crypto'
import fs from 'node:fs'
import { dirname, join } from 'node:path'
import type { IndexRepair } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { understood } from '../../lib/errors.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { connectForRepair } from '../../lib/service/network.js'
import { connect, PAGE_BYTES } from '../../lib/store/index/connect.js'
import { Swarm } from '../../lib/swarm/swarm.js'
import { settled } from './settled.js'
import { HOST, LOCAL } from './storing.js'
import { until } from './until.js'

/** Contents by path. A symlink has `-> TARGET`, and a folder `/`. */
type Files = Map<string, string>

export interface Outcome {
  /** The paths that gave errors before the repair. */
  failed: string[]
  state: IndexRepair['state']
  /** The paths that the repair has listed. */
  listed: string[]
  /** The unsynced changes that are not at their paths afterwards, on both devices. */
  misplaced: string[]
  /** The unsynced contents that are nowhere afterwards. */
  lost: string[]
  /** Whether the status has reported damage. */
  isReported: boolean
}

/** Lost contents cost this much time. It also ends reads of intact files on a slow machine, so those are repeated. */
const READ_DEADLINE_MS = 2000
const READ_ATTEMPTS = 30

/** A synced file whose mode is lowered afterwards. */
export const RESTRICTED = '/folder-0/file-16'

const contentOf = (seed: string, bytes: number): string =>
  createHash('shake256', { outputLength: bytes / 2 })
    .update(seed)
    .digest('hex')

export class DamagedStore {
  readonly dir: string
  /** A time before the first files were edited. */
  beforeEditsMs = 0
  readonly #root: string
  readonly #peerDir: string | undefined
  readonly #synced: Files = new Map()
  #latest: Files = new Map()
  #systemIno = 0
  /** The bytes of each file, by its path. */
  readonly #image = new Map<string, Buffer>()
  readonly #closers: (() => Promise<unknown>)[] = []

  private constructor(root: string, hasPeer: boolean) {
    this.#root = root
    this.dir = join(root, 'a')
    this.#peerDir = hasPeer ? join(root, 'b') : undefined
  }

  /** With `hasCrashed`, the image is that of a killed process, with a WAL, a redo file and an intent ring. `xattrs` are paths. */
  static async create(
    root: string,
    { hasPeer = false, hasCrashed = false, hasSnapshot = false, files = 120, xattrs = [] as string[] } = {},
  ): Promise<DamagedStore> {
    const store = new DamagedStore(root, hasPeer)
    await store.#fill(files, { hasCrashed, hasSnapshot }, xattrs).finally(() => store.close())
    return store
  }

  /** The files of the damaged device that have any data, with the bytes that they have in the image. */
  get files(): [path: string, bytes: Buffer][] {
    return [...this.#image].filter(([path, bytes]) => path.startsWith(`${this.dir}/`) && bytes.some(Boolean))
  }

  /** The pages of a table or an SQL index in the image, in the order of their keys. */
  pagesOf(table: string, type = 'leaf'): number[] {
    this.#reset()
    const sql = connect(join(this.dir, 'index.db'))
    try {
      const query = 'SELECT pageno FROM dbstat WHERE name = ? AND pagetype = ? ORDER BY path'
      return sql.prepare(query).pluck().all(table, type) as number[]
    } finally {
      sql.close()
    }
  }

  /** The page that has the inode of `/.dfs`. */
  pageOfSystemFolder(): number {
    this.#reset()
    const sql = connect(join(this.dir, 'index.db'))
    try {
      const query = `SELECT pageno FROM (SELECT pageno, sum(ncell) OVER (ORDER BY path) AS rows FROM dbstat
        WHERE name = 'inode' AND pagetype = 'leaf') WHERE rows > (SELECT count(*) FROM inode WHERE ino < ?)`
      return sql.prepare(query).pluck().get(this.#systemIno) as number
    } finally {
      sql.close()
    }
  }

  zeroing(...pages: number[]): () => void {
    return () => {
      for (const page of pages) overwrite(join(this.dir, 'index.db'), (page - 1) * PAGE_BYTES, Buffer.alloc(PAGE_BYTES))
    }
  }

  zero(...pages: number[]): Promise<Outcome> {
    return this.attempt(this.zeroing(...pages))
  }

  /** The store is closed afterwards, and stays as the repair has left it. */
  async attempt(harm: () => void): Promise<Outcome> {
    this.#reset()
    harm()
    try {
      let drive = await this.#open(this.dir)
      const reopen = async (): Promise<void> => {
        const reopened = (drive = await drive.reopen())
        this.#closers.push(() => reopened.close())
      }
      const failed = await this.#check(drive).then(
        (found) => found.failed,
        // A daemon reopens a store that has stopped.
        (error: Error) =>
          drive.journal.stopped ? reopen().then(async () => (await this.#check(drive)).failed) : Promise.reject(error),
      )
      const isReported = await hasReport(drive)
      const peer = this.#peerDir === undefined ? undefined : await this.#serve(await this.#open(this.#peerDir), [])
      const peers = peer ? [peer.address] : []
      let report: IndexRepair
      for (let reopens = 0; ; reopens++) {
        await connectForRepair(drive, { host: HOST, peers, discovery: [], port: 0 })
        report = drive.journal.stopped ? { state: 'reopening', problems: [] } : await drive.repairIndex()
        if (report.state !== 'reopening') break
        if (reopens === 3) throw new Error('the repair does not end')
        await reopen()
      }
      const outcome = { failed, state: report.state, listed: report.problems.flatMap(({ path }) => path ?? []) }
      if (peer) return { ...outcome, ...(await this.#checkSynced(drive, peer, isReported)) }
      const after = await this.#check(drive)
      const lost = report.state === 'sound' ? [] : after.failed
      const unlisted = lost.filter(
        (path) =>
          !outcome.listed.some(
            (one) => [one, dirname(one)].includes(path) || `${path}/`.startsWith(one.replace(/\/?$/, '/')),
          ),
      )
      if (unlisted.length > 0) throw new Error(`the repair does not list ${unlisted.join(', ')}`)
      return { ...outcome, misplaced: [], lost: after.failed, isReported: isReported || (await hasReport(drive)) }
    } finally {
      await this.close()
    }
  }

  async close(): Promise<void> {
    for (const close of this.#closers.splice(0).reverse()) await close().catch(() => {})
  }

  async #fill(count: number, { hasCrashed, hasSnapshot }: Record<string, boolean>, xattrs: string[]): Promise<void> {
    const drive = await Drive.create(this.dir)
    this.#closers.push(() => drive.close())
    let files = this.#synced
    const write = async (path: string, bytes: number, seed = path): Promise<void> => {
      if (!files.has(dirname(path))) await drive.fs.mkdir(dirname(path))
      files.set(dirname(path), '/').set(path, contentOf(seed, bytes))
      const file = await drive.open(path, 'w')
      await file.write(0, Buffer.from(files.get(path)!))
      // That keeps a small file in the index.
      if (bytes < 1000) await file.sync()
      await file.close()
    }
    for (let n = 0; n < count; n++)
      await write(`/folder-${n % 4}/file-${n}`, n % 20 === 0 ? 300_000 : n % 2 ? 500 : 3000)
    await drive.sync()
    this.beforeEditsMs = Date.now()
    for (let n = 1; n < 10; n++) await write(`/folder-${n % 4}/file-${n}`, 800, `edit ${n}`)
    for (const path of xattrs) await drive.setXattr(path, Buffer.from('user.note'), Buffer.from('note'))
    await drive.fs.symlink('file-0', '/folder-0/link')
    files.set('/folder-0/link', '-> file-0')
    await drive.sync()
    if (hasSnapshot) await drive.createSnapshot('one')
    this.#systemIno = drive.posix.systemFolder.ino
    if (this.#peerDir) await this.#join(drive, this.#peerDir)

    files = this.#latest = new Map(this.#synced)
    for (let n = 0; n < 12; n++) await write(`/new/file-${n}`, n % 3 ? 600 : 50_000)
    await write('/folder-1/file-13', 700, 'late edit')
    await drive.fs.rename('/folder-2/file-14', '/new/moved')
    await drive.fs.unlink('/folder-3/file-15')
    await drive.fs.chmod(RESTRICTED, 0o600)
    files.set('/new/moved', files.get('/folder-2/file-14')!)
    for (const path of ['/folder-2/file-14', '/folder-3/file-15']) files.delete(path)
    await drive.sync()
    if (hasCrashed) {
      await write('/new/synced', 400)
      await write('/new/last', 2000)
    } else await drive.close()
    for (const entry of fs.readdirSync(this.#root, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name)
      if (entry.isFile() && !/^(reserve|lock\.)|-shm$/.test(entry.name)) this.#image.set(path, fs.readFileSync(path))
    }
    // A store whose index is another file counts as restored from a backup.
    for (const dir of this.#dirs) fs.linkSync(join(dir, 'index.db'), `${dir}.index`)
  }

  get #dirs(): string[] {
    return this.#peerDir ? [this.dir, this.#peerDir] : [this.dir]
  }

  async #join(drive: Drive, dir: string): Promise<void> {
    const own = await this.#serve(drive, [])
    await prepareJoin(dir, await drive.key('full'), { deviceName: 'peer' })
    await finishJoin(dir, { network: { ...LOCAL, peers: [own.address] } })
    const peer = await this.#serve(await this.#open(dir), [own.address])
    await settled([drive, peer.drive])
    await peer.swarm.close()
    await peer.drive.close()
    await own.swarm.close()
  }

  #reset(): void {
    for (const dir of this.#dirs) {
      fs.rmSync(dir, { recursive: true })
      fs.mkdirSync(join(dir, 'segments'), { recursive: true })
      fs.linkSync(`${dir}.index`, join(dir, 'index.db'))
    }
    for (const [path, bytes] of this.#image) fs.writeFileSync(path, bytes, { mode: 0o600 })
  }

  async #open(dir: string): Promise<Drive> {
    const drive = await Drive.open(dir, { readDeadlineMs: READ_DEADLINE_MS })
    this.#closers.push(() => drive.close())
    return drive
  }

  async #serve(drive: Drive, peers: string[]): Promise<{ drive: Drive; swarm: Swarm; address: string }> {
    const swarm = new Swarm(drive.swarmHost, { ...LOCAL, peers })
    this.#closers.push(() => swarm.close())
    await swarm.ready()
    return { drive, swarm, address: `${HOST}:${swarm.net.port}` }
  }

  /** The last changes before a crash may be missing, if the status says so. */
  async #check(drive: Drive): Promise<{ failed: string[] }> {
    const { found, failed } = await readAll(drive, this.#latest)
    const { indexDamage, warnings = [] } = await drive.status()
    const hasLostChanges = indexDamage?.hasLostCommits || warnings.some((text) => text.includes('crash'))
    for (const path of new Set([...found.keys(), ...this.#latest.keys()])) {
      const content = found.get(path)
      const hasFailed = failed.has(path) || (content === undefined && failed.has(dirname(path)))
      const isRenamed = path.includes('/damaged-name-') && failed.has(path.replace(/\/damaged-name-.*/, '') || '/')
      if (content === this.#latest.get(path) || hasFailed || isRenamed) continue
      if (!hasLostChanges || (content !== this.#synced.get(path) && content !== '' && content !== undefined))
        throw new Error(`${path} is ${content === undefined ? 'missing' : 'wrong'} without an error`)
    }
    return { failed: [...failed].sort() }
  }

  async #checkSynced(
    drive: Drive,
    peer: { drive: Drive; address: string },
    wasReported: boolean,
  ): Promise<Pick<Outcome, 'misplaced' | 'lost' | 'isReported'>> {
    await this.#serve(drive, [peer.address])
    const heads = ({ log }: Drive): string => JSON.stringify([...log.headsById()].sort())
    const isDone = async (): Promise<boolean> => {
      for (const one of [drive, peer.drive]) await one.sync().then(() => one.journal.commit())
      return drive.db.getMeta('anew') !== 1 && drive.receipts.peers.length === 1 && heads(drive) === heads(peer.drive)
    }
    await until('the devices have the same entries', isDone, { limitMs: 40_000 })
    const { damaged, chunks } = await drive.status()
    const mayBeLost = (path: string): boolean =>
      damaged + chunks.owed > 0 && this.#latest.get(path) !== this.#synced.get(path)
    const ours = await readAll(drive, this.#latest, mayBeLost)
    // A file shows its former contents until the new ones have arrived.
    const isSame = async (): Promise<boolean> => {
      const { found } = await readAll(peer.drive, this.#latest, (path) => ours.failed.has(path))
      const differing = [...ours.found.keys(), ...found.keys()].find(
        (path) => !ours.failed.has(path) && found.get(path) !== ours.found.get(path),
      )
      if (differing) throw new Error(`${differing} differs`)
      return true
    }
    await until('the devices have the same files', isSame, { limitMs: 30_000 })
    const contents = new Set(ours.found.values())
    const [misplaced, lost]: string[][] = [[], []]
    for (const path of new Set([...ours.found.keys(), ...this.#latest.keys()])) {
      const [content, latest, synced] = [ours.found.get(path), this.#latest.get(path), this.#synced.get(path)]
      if (content === latest || path.includes('(conflict')) continue
      if (latest === synced) throw new Error(`the synced file ${path} is not back`)
      if (content !== undefined && content !== synced && !(wasReported && content === ''))
        throw new Error(`${path} is wrong`)
      misplaced.push(path)
      if (latest !== undefined && !contents.has(latest)) lost.push(path)
    }
    const isReported = wasReported || (await hasReport(drive))
    if (misplaced.length > 0 && !isReported) throw new Error(`${misplaced.join(', ')} changed without a report`)
    const { problems } = await drive.fsck()
    if (problems.some(({ kind }) => !/^(chunk|segment)/.test(kind)))
      throw new Error(`fsck finds ${JSON.stringify(problems)}`)
    return { misplaced, lost, isReported }
  }
}

async function hasReport(drive: Drive): Promise<boolean> {
  const { indexDamage, warnings = [], damaged } = await drive.status()
  return indexDamage !== undefined || warnings.length > 0 || damaged > 0
}

export function overwrite(path: string, at: number, bytes: Buffer): void {
  const fd = fs.openSync(path, 'r+')
  fs.writeSync(fd, bytes, 0, bytes.length, at)
  fs.closeSync(fd)
}

/** Lists every folder, and reads each listed or expected file. An error that does not say what is wrong is thrown. */
async function readAll(
  drive: Drive,
  expected: Files,
  mayBeLost = (_path: string): boolean => false,
): Promise<{ found: Files; failed: Set<string> }> {
  const [found, failed] = [new Map<string, string>(), new Set<string>()]
  const paths = new Set(['/', ...expected.keys()])
  for (const path of paths) {
    try {
      const stats = await drive.lstat(path)
      if (stats.type === 'directory') {
        if (path !== '/') found.set(path, '/')
        for await (const { name } of drive.opendir(path)) paths.add(join(path, name.toString()))
      } else if (stats.type === 'symlink') found.set(path, `-> ${(await drive.readlink(path)).toString()}`)
      else {
        const content = await readFile(drive, path, mayBeLost(path) ? 1 : READ_ATTEMPTS)
        found.set(path, content.length === stats.size ? content : 'a wrong size')
      }
    } catch (error) {
      const { code } = understood(error) ?? (error as { code?: string })
      if (!/^(EIO|ENOENT|STORE_DAMAGED|STORE_STOPPED|CONTENT_\w+)$/.test(code ?? '')) throw error
      if (code !== 'ENOENT' || failed.has(dirname(path))) failed.add(path)
    }
  }
  return { found, failed }
}

async function readFile(drive: Drive, path: string, attempts: number): Promise<string> {
  try {
    return await drive.fs.readFile(path, 'latin1')
  } catch (error) {
    if (attempts === 1 || !(error as Error).message.includes('timed out')) throw error
    return readFile(drive, path, attempts - 1)
  }
}
