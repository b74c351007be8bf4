/**
 * Gives one checkout a consistent state after a merge (docs/internals/units.md, "Checkouts"). An index describes the
 * commit that its device had checked out. If it is used with another one, the next commit undoes the difference.
 */
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import { logOf } from '../replica/concurrency.js'
import type { Replica } from '../replica/replica.js'
import { conflictName, isConflictName } from '../tree/conflict-name.js'
import { authorOf, type Inode } from '../tree/inode.js'
import type { FileState, Fork } from './checkout-history.js'
import { isSameVersion, presentVersion, readVersion, versionAt, type FileVersion } from './file-versions.js'
import { digestOfIndex, idBytesIn, packedRefsIn, tipIn, type PackedRefs, type Pause } from './formats.js'
import { GitFiles } from './git-files.js'
import { LOCK_SEC, MAX_CONFIG_BYTES, MAX_INDEX_BYTES, MAX_LINE_FILE_BYTES, MAX_PACKED_REFS_BYTES } from './limits.js'
import { conflictRef, hasConflictName, PACKED_REFS, type RepositoryHost } from './repository.js'

export const INDEX = 'index'
const REBASES = ['rebase-merge', 'rebase-apply']
/** Git keeps an unfinished operation in these files and folders. */
export const OPERATIONS = ['MERGE_HEAD', 'CHERRY_PICK_HEAD', 'REVERT_HEAD', ...REBASES]
const TABLES = 'reftable/tables.list'
/** So many of the latest versions must be unchanged. One that was changed and changed back is the user's choice. */
const CHECKED_VERSIONS = 4

export interface CheckoutHost extends RepositoryHost {
  readonly replica: Replica
  readonly reader: Pick<ReadEngine, 'start' | 'startThen'>
}

/** The files of a git directory at some time. */
type View = (path: string) => FileVersion | undefined

interface Tip {
  readonly ref: string
  /** Empty for a branch without commits. dfs cannot read reftables, so any change to them counts as another commit. */
  readonly commit: string
  readonly file: Inode | undefined
}

interface Side {
  readonly op: number
  readonly tip: Tip
  readonly index: FileVersion | undefined
}

/** All methods throw EIO if content is missing, and EBUSY if git is running. */
export class Checkout {
  readonly #host: CheckoutHost
  readonly #files: GitFiles
  readonly #pause: Pause
  readonly #index: string
  readonly #head: string
  /** The files on which a decision rests, as they were when it first looked at them. */
  readonly #seen = new Map<string, FileVersion | undefined>()
  /** By version. */
  readonly #packed = new Map<number, PackedRefs | undefined>()
  readonly #now: View = (path) => {
    if (!this.#seen.has(path)) this.#seen.set(path, this.#live(path))
    return this.#seen.get(path)
  }
  readonly #live: View = (path) => presentVersion(this.#files.at(path))

  constructor(host: CheckoutHost, gitDir: Inode) {
    this.#host = host
    this.#files = new GitFiles(host, gitDir)
    this.#pause = slicer(8, host.timers)
    this.#index = this.#files.own + INDEX
    this.#head = `${this.#files.own}HEAD`
  }

  get own(): string {
    return this.#files.own
  }

  /** Chooses the index that fits the present commit. If none does, or an unfinished operation does not, it is a conflict. */
  async settle(fork: Fork): Promise<void> {
    if (fork.sides.length < 2 || !this.#now(this.#index)) return
    await this.#guardRebase(fork)
    const tip = await this.#tipOfHead(this.#now)
    const isMoved = (path: string): boolean => fork.laterAt(path).some(({ isByProgram, file }) => isByProgram && file)
    if ([this.#head, tip.ref, TABLES].some(isMoved)) return
    this.#checkKnown(fork)

    const sides: Side[] = []
    for (const op of fork.sides) {
      const view = this.#viewOf(fork, op)
      sides.push({ op, tip: await this.#tipOfHead(view), index: view(this.#index) })
    }
    const fitting = sides.filter((side) => side.tip.commit === tip.commit && side.index?.former !== 'lost')
    const operation = this.#operationOps()
    const isOwner = (side: Side): boolean =>
      side.tip.ref === tip.ref && !operation.some((op) => fork.areConcurrent(op, side.op))
    const consistent = operation.length > 0 ? fitting.filter(isOwner) : fitting
    // If another device has deleted the branch, its last commit is the one to keep.
    const lastKnown = sides.findLast((side) => side.tip.ref === tip.ref && side.tip.commit)?.tip
    if (consistent.length === 0) await this.#mark(tip.commit ? tip : lastKnown, fork)
    await this.#chooseIndex(fork, consistent.length > 0 ? consistent : fitting)
  }

  /** Lists the repository as a conflict, unless `other` has staged the same as the index. */
  async doubt(other: Inode): Promise<void> {
    const index = this.#now(this.#index)
    if ((await this.#digestOf(index)) !== (await this.#digestOf(presentVersion(other))))
      await this.#mark(await this.#tipOfHead(this.#now))
    for (const { tip, start } of await this.#rebases()) if (tip.commit !== start) await this.#mark(tip)
  }

  /** Git sets the branch of a rebase when that ends, and so drops what another device has committed to it meanwhile. */
  async #guardRebase(fork: Fork): Promise<void> {
    const operation = this.#operationOps()
    const others = fork.sides.filter((side) => operation.some((op) => fork.areConcurrent(op, side)))
    for (const { tip, start } of await this.#rebases()) {
      for (const side of tip.commit === start ? [] : others) {
        const theirs = await this.#tipOf(this.#viewOf(fork, side), tip.ref)
        if (theirs.commit === tip.commit) await this.#mark(tip, fork)
      }
    }
  }

  /** For an unfinished rebase, the present tip of its branch, and the commit at which it has started. */
  async #rebases(): Promise<{ tip: Tip; start: string }[]> {
    const found = []
    for (const folder of REBASES) {
      const line = (name: string): Promise<string> => this.#line(this.#live(`${this.own}${folder}/${name}`))
      const [ref, start] = [await line('head-name'), await line('orig-head')]
      if (ref.startsWith('refs/heads/') && start) found.push({ tip: await this.#tipOf(this.#now, ref), start })
    }
    return found
  }

  /** The ops that have written the state of an unfinished operation. */
  #operationOps(): number[] {
    return OPERATIONS.flatMap((name) => {
      const inode = this.#files.at(this.own + name)
      const files = inode?.isDir ? [...this.#files.list(this.own + name)] : inode ? [[name, inode] as const] : []
      return files.flatMap(([entry, file]) => (file.isFile && !entry.includes(' ') && file.version) || [])
    })
  }

  async #chooseIndex(fork: Fork, sides: readonly Side[]): Promise<void> {
    const at = (state: FileState | undefined): FileVersion | undefined => versionAt(this.#host, state)
    const later = fork.laterAt(this.#index)
    const current = this.#now(this.#index)!
    if (later.some(({ isByProgram }) => !isByProgram)) return
    // Git may have run since the merge, and has then started from its winner.
    const winner = later.length > 0 ? at(fork.stateBefore(this.#index, later[0])) : current
    const isWinner = ({ index }: Side): boolean => index !== undefined && this.#isSame(index, winner)
    const [won, others] = [sides.find(isWinner), sides.filter((side) => side.index && !isWinner(side))]
    const common = at(fork.stateAt(this.#index, ...fork.sides))
    if (others.every(({ index }) => won && index?.version === common?.version)) return

    const unchanged = await this.#digestOf(common)
    const versions = fork.placingsAt(this.#index).filter(({ id }) => won && this.#isOwnWork(fork, won, id))
    // A program that writes in place empties the file first.
    const complete = [...versions, ...later].filter(({ write }) => write?.size !== 0)
    for (const placing of complete.slice(won ? -CHECKED_VERSIONS : Infinity)) {
      const index = at(fork.stateAfter(this.#index, placing))
      if (unchanged === undefined || (await this.#digestOf(index)) !== unchanged) return
    }
    let wanted = won ? undefined : others.at(-1)!.index
    for (const { index } of won || others.length > 1 ? others : [])
      if (![undefined, unchanged].includes(await this.#digestOf(index))) wanted = index
    if (wanted) await this.#replaceIndex(current, wanted, !won)
  }

  #isOwnWork(fork: Fork, { op }: Side, id: number): boolean {
    return fork.hasSeen(op, id) && !fork.sides.every((side) => fork.hasSeen(side, id))
  }

  /** The index never goes missing: git would take that for an empty one. */
  async #replaceIndex(current: FileVersion, wanted: FileVersion, keepsCopy: boolean): Promise<void> {
    if (this.#isSame(current, wanted)) return
    const files = this.#files
    // It must be readable before it takes the place of one that is.
    await readVersion(this.#host, wanted, MAX_INDEX_BYTES)
    this.#checkUnchanged()
    if (keepsCopy) await this.#copyOf(current)
    const isCopy = !wanted.former && wanted.file.nlink > 0 && hasConflictName(this.#host.tree, wanted.file)
    const copy = isCopy ? wanted.file : await this.#copyOf(wanted)
    await files.rename(copy, files.pathOf(copy, isConflictName), this.#index, {
      replaces: true,
      guard: () => this.#checkUnchanged(),
    })
  }

  /** A conflict copy of a version of the index. Its name depends only on the tree, so that all devices make the same. */
  async #copyOf(index: FileVersion): Promise<Inode> {
    const { file, former, version } = index
    if (former === 'lost') throw fail('EINVAL', 'a version of the index is no longer known')
    const at = (name: Buffer): Inode | undefined => this.#files.at(this.own + name.toString('latin1'))
    const isTaken = (name: Buffer): boolean => at(name) !== undefined && !this.#isSame(index, presentVersion(at(name)))
    const author = this.#host.tree.rows.author(former ? logOf(version) : authorOf(file))
    const name = conflictName(Buffer.from(INDEX), author, file.mtime, isTaken)
    return at(name) ?? this.#files.copy(file, this.own + name.toString('latin1'), { former })
  }

  /** Gives a tip a conflict branch. If the `fork` has had that branch, the user has dealt with it. */
  async #mark(tip: Tip | undefined, fork?: Fork): Promise<void> {
    if (!tip?.file || !tipIn(tip.commit)) return
    const branch = tip.ref === this.#head ? 'refs/heads/HEAD' : tip.ref
    const ref = conflictRef(this.#host.tree, branch, tip.file, tip.commit.slice(0, 7))
    if (fork?.placingsAt(ref).length || (await this.#tipOf(this.#live, ref)).commit) return
    await this.#files.write(ref, tip.commit, [tip.file], () => this.#checkUnchanged())
  }

  /** Git may have replaced or rewritten a file since the ops were read. */
  #checkKnown(fork: Fork): void {
    for (const [path, seen] of this.#seen) {
      if (!seen || fork.placingsAt(path).length === 0) continue
      const { file, version } = seen
      const own = fork.placingsAt(path).filter((one) => one.file === file.ino || one.former === file.ino)
      const isLater = fork.sides.every((side) => fork.hasSeen(version, side))
      if (own.length === 0 || file.pending || (isLater && !own.some(({ id }) => fork.hasSeen(id, version))))
        throw fail('EBUSY', 'git is running')
    }
  }

  #checkUnchanged(): void {
    const nowSec = this.#host.clock.now().sec
    for (const [path, seen] of this.#seen) {
      const file = this.#files.at(path)
      const isChanged = file?.ino !== seen?.file.ino || file?.version !== seen?.version || file?.pending
      // A program that takes no lock empties the file before it writes.
      const lock = this.#files.at(`${path}.lock`) ?? (file?.isFile && file.size === 0 ? file : undefined)
      if (isChanged || (lock && Math.abs(nowSec - lock.mtime) < LOCK_SEC)) throw fail('EBUSY', 'git is running')
    }
  }

  // --- reading --------------------------------------------------------------

  #viewOf(fork: Fork, side: number): View {
    return (path) => {
      const state = fork.stateAt(path, side)
      return state ? versionAt(this.#host, state) : this.#now(path)
    }
  }

  async #tipOfHead(view: View): Promise<Tip> {
    const head = view(this.#head)
    const text = await this.#line(head)
    if (!text.startsWith('ref: ')) return { ref: this.#head, commit: text, file: head?.file }
    if (!view(TABLES)) return this.#tipOf(view, text.slice('ref: '.length))
    const lists = [TABLES, this.own + TABLES].map((path) => this.#text(view(path), MAX_CONFIG_BYTES))
    return { ref: TABLES, commit: (await Promise.all(lists)).join(), file: undefined }
  }

  async #tipOf(view: View, ref: string): Promise<Tip> {
    const loose = view(ref)
    if (loose?.file.isFile) return { ref, commit: await this.#line(loose), file: loose.file }
    const packed = view(PACKED_REFS)
    if (packed && !this.#packed.has(packed.version))
      this.#packed.set(packed.version, await packedRefsIn(await this.#text(packed, MAX_PACKED_REFS_BYTES), this.#pause))
    return { ref, commit: (packed && this.#packed.get(packed.version)?.tips.get(ref)) ?? '', file: packed?.file }
  }

  async #line(one: FileVersion | undefined): Promise<string> {
    return (await this.#text(one, MAX_LINE_FILE_BYTES)).trim()
  }

  async #text(one: FileVersion | undefined, limitBytes: number): Promise<string> {
    if (one) this.#files.checkInside(one.file)
    return (await readVersion(this.#host, one, limitBytes)).toString('latin1')
  }

  async #digestOf(index: FileVersion | undefined): Promise<string | undefined> {
    const idBytes = idBytesIn(await this.#files.read(this.#files.at('config'), MAX_CONFIG_BYTES))
    return digestOfIndex(await readVersion(this.#host, index, MAX_INDEX_BYTES), idBytes, this.#pause)
  }

  #isSame(a: FileVersion, b: FileVersion | undefined): boolean {
    return isSameVersion(this.#host.tree, a, b)
  }
}
