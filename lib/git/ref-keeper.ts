/**
 * Notices when a merge has displaced a tip in a git directory, and has `Repository` give it a ref again
 * (docs/internals/units.md, "Git"). After that, `Checkouts` can tell which commit each checkout is at.
 *
 * Most displaced tips are in conflict copies. The others leave no trace in the tree, so they are noted in the index, in
 * the transaction that applies the change:
 *
 * - One device has packed a ref while another has written it. The ref's own file then hides the packed tip.
 * - Git has pruned objects that another device or a saved version may need (pruned-objects.ts, local-prunes.ts).
 * - A tip has arrived while git holds the ref's lock here. Git is about to overwrite it unseen.
 */
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import type { PeerStatus } from '../api.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type MergeFollower, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'
import type { ChangeSet } from '../tree/changes.js'
import { isConflictName } from '../tree/conflict-name.js'
import { INO_HIGH, type Inode } from '../tree/inode.js'
import { isInSavedVersion } from '../tree/whole-folders.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import type { CheckoutHost } from './checkout.js'
import { Checkouts } from './checkouts.js'
import { commonDirOf, GitFolders, inodeBelow, type GitFolder } from './directories.js'
import { LocalPrunes, type LocalPrunesHost } from './local-prunes.js'
import { formerPlace, isObject, PrunedObjects } from './pruned-objects.js'
import {
  hasConflictName,
  holdsTips,
  isTransientFolder,
  PACKED_REFS,
  pathOfCopy,
  Repository,
  type Version,
} from './repository.js'
import { folderOf, loadNotes, nameIn, type Note } from './tip-notes.js'

/** The changes of one merge arrive in batches, and the later ones may make a tip outdated. */
const GATHER_MS = 50
const MAX_GATHER_MS = 5000
const LONGEST_RETRY_MS = 5000
/** How long finality waits for contents, or for git to release a lock. */
const MAX_HOLD_MS = 600_000

export interface RefKeeperHost extends CheckoutHost, TidyingHost, LocalPrunesHost {
  readonly db: Database
  readonly tasks: Tasks
  readonly replica: Replica
  readonly connection: { readonly network: { peers(): PeerStatus[] } | null }
}

/** A version, and the member of `#due` that stands for it. */
type Due = Version & { readonly due: number | Note }

export class RefKeeper implements MergeFollower {
  readonly #host: RefKeeperHost
  /** Conflict copies and pruned objects by inode number, and notes. */
  readonly #due = new Set<number | Note>()
  /** The files that a resync has just created. They count as concurrent with all others. */
  readonly #reapplied = new Set<number>()
  readonly #checkouts: Checkouts
  readonly #prunes: LocalPrunes
  readonly #alarm: Alarm
  readonly #backoff = new Backoff(GATHER_MS, LONGEST_RETRY_MS)
  #running: Promise<void> | undefined
  #holdsUntilMs = 0
  #wasOn = false
  #isClosed = false

  constructor(host: RefKeeperHost) {
    this.#host = host
    this.#checkouts = new Checkouts(host)
    this.#alarm = new Alarm(host.timers)
    this.#prunes = new LocalPrunes(host, (objects) => {
      if (!this.#isOn) return
      for (const ino of objects) this.#due.add(ino)
      this.#saveNotes()
      this.#soon()
    })
    for (const note of loadNotes(host.db)) this.#due.add(note)
    host.tree.accepted.on((op) => {
      if (op.type !== 'rename' && op.type !== 'create') return
      // A write to a previous version makes a copy with an ordinary op.
      if (!isConflictName(op.type === 'rename' ? op.newName : op.name) || !this.#isOn) return
      if (!new GitFolders(host.tree).of(op.type === 'rename' ? op.newParent : op.parent)) return
      this.#due.add(op.ino)
      this.#soon()
    })
  }

  start(): void {
    const { tree, replica } = this.#host
    const switched = (): void => {
      if (this.#isOn && !this.#wasOn) for (const ino of tree.rows.conflicts.keys()) this.#due.add(ino)
      this.#wasOn = this.#isOn
      this.#soon()
    }
    switched()
    replica.settings.changed.on(switched)
  }

  received(changes: ChangeSet, arrived: readonly Arrived[]): void {
    if (!this.#isOn) return
    this.#host.tasks.run('git', () => {
      this.#notice(changes)
      if (this.#checkouts.received(arrived)) this.#soon()
    })
  }

  resynced(): void {
    if (this.#isOn) this.#host.tasks.run('git', () => this.#noticeReapplied())
  }

  async flush(): Promise<boolean> {
    this.#prunes.flush()
    if (!this.#hasWork) return false
    await this.#running
    await this.#run()
    return true
  }

  /** The state that each device had in a checkout, and a noted version that git has replaced, are only known until they are final. */
  mayBeFinal(): boolean {
    if (this.#prunes.isWaiting) return false
    if (!this.#mayWork || this.#host.timers.nowMs() >= this.#holdsUntilMs) return true
    return !this.#checkouts.hasWork && [...this.#due].every((due) => typeof due === 'number')
  }

  async close(): Promise<void> {
    if (this.#mayWork) this.#prunes.flush()
    this.#isClosed = true
    this.#alarm.close()
    this.#prunes.close()
    await this.#running
  }

  get #hasWork(): boolean {
    return this.#due.size > 0 || this.#checkouts.hasWork
  }

  get #isOn(): boolean {
    const { keys, replica } = this.#host
    return keys.canWrite && replica.engine.ownLog !== undefined && replica.settings.knowsGit
  }

  // --- noticing ---------------------------------------------------------------

  #notice({ inodes, dentries }: ChangeSet): void {
    const { tree } = this.#host
    const folders = new GitFolders(tree)
    const before = this.#due.size
    for (const [dir, names] of dentries) {
      const folder = folders.of(dir)
      if (folder && hasConflictName(tree, tree.get(dir)!)) this.#due.add(dir)
      if (!folder || !/^((logs\/)?refs\/|$)/.test(folder.path)) continue
      for (const [key, former] of names) {
        const entry = tree.rows.named(dir, Buffer.from(key, 'latin1'))
        const file = entry && entry.ino !== former?.ino ? tree.get(entry.ino) : undefined
        if (file?.isFile) this.#arrived(folder, dir, Buffer.from(key, 'latin1'), entry!.name, file)
      }
    }
    const pruned = new PrunedObjects(this.#host.replica, folders)
    for (const [ino, was] of inodes) {
      const file = was?.nlink ? tree.get(ino) : undefined
      if (file && pruned.mayBeNeeded(file)) this.#due.add(ino)
    }
    if (this.#due.size > before) this.#saveNotes()
    for (const ino of tree.rows.conflicts.size > 0 ? inodes.keys() : [])
      if (tree.rows.conflicts.has(ino) && folders.of(tree.get(ino)?.parent ?? 0)) this.#due.add(ino)
    if (this.#due.size > before) this.#soon()
  }

  /** It looks only at the result, because a git directory may lack its `HEAD` while a resync is reapplying changes. */
  #noticeReapplied(): void {
    const { db, tree, replica } = this.#host
    const folders = new GitFolders(tree)
    const first = replica.journal.incarnation * INO_HIGH
    tree.rows.flush()
    const created = db.sql.prepare('SELECT ino, parent FROM inode WHERE ino >= ? AND ino < ? AND nlink > 0').raw(true)
    for (const [ino, parent] of created.all(first, first + INO_HIGH) as [number, number][])
      if (folders.of(parent)) this.#reapplied.add(ino)
    for (const ino of this.#reapplied) {
      const file = tree.get(ino)!
      const place = file.isFile && tree.rows.findName(file.parent, ino)
      if (place) this.#arrived(folders.of(file.parent)!, place.parent, place.key, place.name, file)
      else if (hasConflictName(tree, file)) this.#due.add(ino)
    }
    this.#checkouts.resynced(
      [...this.#reapplied].flatMap((ino) => tree.get(ino) ?? []),
      folders,
    )
    this.#reapplied.clear()
    this.#saveNotes()
    this.#soon()
  }

  #arrived({ gitDir, path: folderPath }: GitFolder, dir: number, key: Buffer, sealed: Buffer, file: Inode): void {
    const { tree } = this.#host
    const name = tree.openName(key, sealed)
    const path = folderPath + name.toString('latin1')
    if (isConflictName(name)) return void this.#due.add(file.ino)
    if (!holdsTips(path) || folderPath.startsWith('logs/')) return
    const note = { dir, key: key.toString('hex'), name: sealed.toString('hex') }
    const lock = inodeBelow(tree, gitDir, `${path}.lock`)
    if (lock && this.#host.replica.localLog.lineage.includes(Math.floor(lock.ino / INO_HIGH)))
      this.#due.add({ ...note, file: file.ino, isPacked: path === PACKED_REFS })
    const packed = inodeBelow(tree, gitDir, PACKED_REFS)
    if (packed === file) this.#noteHidden(inodeBelow(tree, gitDir, 'refs'), packed)
    else if (packed && folderPath !== '' && this.#areConcurrent(packed, file))
      this.#due.add({ ...note, file: packed.ino, isPacked: true })
  }

  /** Notes the loose refs below `top` that were written concurrently with `packed`. */
  #noteHidden(top: Inode | undefined, packed: Inode): void {
    const { tree } = this.#host
    for (const dirs = top?.isDir ? [top] : []; dirs.length > 0;) {
      const dir = dirs.pop()!.ino
      for (const [key, name, ino] of tree.rows.listDentries(dir, Buffer.alloc(0), Number.MAX_SAFE_INTEGER)) {
        const inode = tree.get(ino)
        if (inode?.isDir) dirs.push(inode)
        else if (inode && this.#areConcurrent(packed, inode))
          this.#due.add({ file: packed.ino, isPacked: true, dir, key: key.toString('hex'), name: name.toString('hex') })
      }
    }
  }

  #areConcurrent(a: Inode, b: Inode): boolean {
    const { unsettled } = this.#host.replica.applier.order.to
    const misses = (one: Inode, other: Inode): boolean => unsettled.viewOf(one.version)?.sees(other.version) === false
    return this.#reapplied.has(a.ino) !== this.#reapplied.has(b.ino) || (misses(a, b) && misses(b, a))
  }

  #saveNotes(): void {
    const { db, replica, tree } = this.#host
    const text = JSON.stringify(
      [...this.#due].filter((one) => typeof one !== 'number' || !tree.rows.conflicts.has(one)),
    )
    if (text === (db.getMeta('git_tips') ?? '[]')) return
    db.setMeta('git_tips', text)
    replica.journal.touched('derived')
  }

  // --- working ------------------------------------------------------------------

  #soon(): void {
    this.#backoff.reset()
    this.#holdsUntilMs = this.#host.timers.nowMs() + MAX_HOLD_MS
    if (this.#hasWork) this.#gather(0)
  }

  #gather(waitedMs: number): void {
    this.#alarm.after(GATHER_MS, () => {
      const isReceiving = this.#host.connection.network?.peers().some(({ owedFromPeer }) => owedFromPeer > 0)
      if (isReceiving && waitedMs < MAX_GATHER_MS) this.#gather(waitedMs + GATHER_MS)
      else void this.#run()
    })
  }

  #run(): Promise<void> {
    return (this.#running ??= this.#host.tasks
      .track('git', () => this.#work())
      .catch(() => {})
      .then(() => {
        this.#running = undefined
        if (this.#hasWork && this.#isOn && !this.#alarm.isSet)
          this.#alarm.after(this.#backoff.next(), () => void this.#run())
      }))
  }

  get #mayWork(): boolean {
    const mayTidy = tidyingOf(this.#host) === 'now' && !this.#host.tasks.isSuspended('git')
    return !this.#isClosed && this.#isOn && mayTidy
  }

  async #work(): Promise<void> {
    // An inode that left the cache during a wait would go out of date.
    const pinned: Inode[] = []
    try {
      await this.#tidy(await this.#dueByRepository(pinned))
    } finally {
      for (const inode of pinned) inode.pins--
    }
  }

  async #tidy(repositories: ReadonlyMap<Inode, Due[]>): Promise<void> {
    const untidy = new Set<number | undefined>()
    for (const [gitDir, versions] of repositories) {
      if (!this.#mayWork) return
      try {
        if (!isInSavedVersion(this.#host.tree, gitDir)) await new Repository(this.#host, gitDir, versions).tidy()
        for (const { due } of versions) this.#due.delete(due)
      } catch (error) {
        if (!isDfsError(error)) throw error
        untidy.add(commonDirOf(this.#host.tree, gitDir)?.ino)
      }
    }
    if (!this.#mayWork) return
    this.#saveNotes()
    await this.#checkouts.settle((repository) => this.#mayWork && !untidy.has(repository))
  }

  /** Pins the inodes of its result, and adds them to `pinned`. */
  async #dueByRepository(pinned: Inode[]): Promise<Map<Inode, Due[]>> {
    const { tree, timers } = this.#host
    const found = new Map<Inode, Due[]>()
    const pause = slicer(8, timers)
    for (const due of [...this.#due]) {
      if (!this.#mayWork) break
      const file = tree.get(typeof due === 'number' ? due : due.file)
      const folder = (file?.isFile || file?.isDir) && this.#placeOf(due, file)
      const version = folder && this.#versionOf(due, file, folder.path)
      for (const inode of version ? [file, folder.gitDir] : []) {
        inode.pins++
        pinned.push(inode)
      }
      if (!version) this.#due.delete(due)
      else if (found.has(folder.gitDir)) found.get(folder.gitDir)!.push({ ...version, due })
      else found.set(folder.gitDir, [{ ...version, due }])
      await pause()
    }
    return found
  }

  /** The folder of a copy or a note, or the former path of a removed file. */
  #placeOf(due: number | Note, file: Inode): GitFolder | undefined {
    const { tree } = this.#host
    const folders = new GitFolders(tree)
    if (typeof due !== 'number') return folderOf(tree, folders, due)
    return file.nlink > 0 ? folders.of(file.parent) : formerPlace(tree, folders, due)
  }

  #versionOf(due: number | Note, file: Inode, folderPath: string): Version | undefined {
    const { tree } = this.#host
    if (typeof due === 'number') {
      if (file.nlink === 0) return isObject(folderPath) ? { file, path: folderPath, isCopy: false } : undefined
      const path = hasConflictName(tree, file) ? pathOfCopy(tree, folderPath, file) : ''
      return (file.isDir ? isTransientFolder(path) : holdsTips(path)) ? { file, path, isCopy: true } : undefined
    }
    const path = folderPath + nameIn(tree, due).toString('latin1')
    if (!due.isPacked || path === PACKED_REFS) return { file, path, isCopy: false }
    return { file, path: PACKED_REFS, onlyRef: path, isCopy: false }
  }
}
