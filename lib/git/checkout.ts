/**
 * Gives one checkout a consistent state after a merge (docs/internals/merging.md, "Checkouts"). An index describes the
 * commit that its device had checked out. If it is used with another one, the next commit undoes the difference.
 */
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import { conflictName, isConflictName } from '../tree/conflict-name.js'
import { authorOf, type Inode } from '../tree/inode.js'
import { hasSameContent } from '../tree/seen-file.js'
import type { Fork } from './checkout-history.js'
import { digestOfIndex, idBytesIn, packedRefsIn, tipIn, type PackedRefs, type Pause } from './formats.js'
import { GitFiles } from './git-files.js'
import { LOCK_SEC, MAX_CONFIG_BYTES, MAX_INDEX_BYTES, MAX_LINE_FILE_BYTES, MAX_PACKED_REFS_BYTES } from './limits.js'
import { readWhole } from './read-whole.js'
import { conflictRef, hasConflictName, PACKED_REFS, type RepositoryHost } from './repository.js'

export const INDEX = 'index'
const REBASES = ['rebase-merge', 'rebase-apply']
/** Git keeps an unfinished operation in these files and folders. */
export const OPERATIONS = ['MERGE_HEAD', 'CHERRY_PICK_HEAD', 'REVERT_HEAD', ...REBASES]
const TABLES = 'reftable/tables.list'
/** So many of the latest versions must be unchanged. One that was changed and changed back is the user's choice. */
const CHECKED_VERSIONS = 4

/** The files of a git directory at some time. */
type View = (path: string) => Inode | undefined

interface Tip {
  readonly ref: string
  /** Empty for a branch without commits. dfs cannot read reftables, so any change to them counts as another commit. */
  readonly commit: string
  readonly file: Inode | undefined
}

interface Side {
  readonly op: number
  readonly tip: Tip
  readonly index: Inode | undefined
}

/** All methods throw EIO if content is missing, and EBUSY if git is running. */
export class Checkout {
  readonly #host: RepositoryHost
  readonly #files: GitFiles
  readonly #pause: Pause
  readonly #index: string
  readonly #head: string
  /** The files on which a decision rests, as they were when it first looked at them. */
  readonly #seen = new Map<string, Inode | undefined>()
  readonly #packed = new Map<Inode, PackedRefs | undefined>()
  readonly #now: View = (path) => {
    if (!this.#seen.has(path)) this.#seen.set(path, this.#files.at(path))
    return this.#seen.get(path)
  }

  constructor(host: RepositoryHost, gitDir: Inode) {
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
    if ([this.#head, tip.ref, TABLES].some((path) => fork.laterAt(path).some(({ isByGit, file }) => isByGit && file)))
      return
    this.#checkKnown(fork)

    const sides: Side[] = []
    for (const op of fork.sides) {
      const view = this.#viewOf(fork, op)
      sides.push({ op, tip: await this.#tipOfHead(view), index: view(this.#index) })
    }
    const fitting = sides.filter((side) => side.tip.commit === tip.commit)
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
    if ((await this.#digestOf(index)) !== (await this.#digestOf(other)))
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
      const line = (name: string): Promise<string> => this.#line(this.#files.at(`${this.own}${folder}/${name}`))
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
    const { tree } = this.#host
    const later = fork.laterAt(this.#index)
    const current = this.#now(this.#index)!
    if (later.some(({ isByGit }) => !isByGit)) return
    // Git may have run since the merge, and has then started from its winner.
    const winner = later.length > 0 ? tree.get(later[0].former) : current
    const isWinner = ({ index }: Side): boolean => index !== undefined && this.#isSame(index, winner)
    const [won, others] = [sides.find(isWinner), sides.filter((side) => side.index && !isWinner(side))]
    const common = tree.get(fork.fileAt(this.#index, ...fork.sides) ?? 0)
    if (others.every(({ index }) => won && index?.ino === common?.ino)) return

    const unchanged = await this.#digestOf(common)
    const versions = fork.placingsAt(this.#index).filter(({ id }) => won && this.#isOwnWork(fork, won, id))
    for (const { file } of [...versions, ...later].slice(won ? -CHECKED_VERSIONS : Infinity))
      if (unchanged === undefined || (await this.#digestOf(tree.get(file))) !== unchanged) return
    let wanted = won ? undefined : others.at(-1)!.index
    for (const { index } of won || others.length > 1 ? others : [])
      if (![undefined, unchanged].includes(await this.#digestOf(index))) wanted = index
    if (wanted) await this.#replaceIndex(current, wanted, !won)
  }

  #isOwnWork(fork: Fork, { op }: Side, id: number): boolean {
    return fork.hasSeen(op, id) && !fork.sides.every((side) => fork.hasSeen(side, id))
  }

  /** The index never goes missing: git would take that for an empty one. */
  async #replaceIndex(current: Inode, wanted: Inode, keepsCopy: boolean): Promise<void> {
    if (this.#isSame(current, wanted)) return
    const files = this.#files
    // It must be readable before it takes the place of one that is.
    await readWhole(this.#host.reader, wanted, MAX_INDEX_BYTES)
    this.#checkUnchanged()
    if (keepsCopy) await this.#copyOf(current)
    const copy = wanted.nlink > 0 && hasConflictName(this.#host.tree, wanted) ? wanted : await this.#copyOf(wanted)
    await files.rename(copy, files.pathOf(copy, isConflictName), this.#index, {
      replaces: true,
      guard: () => this.#checkUnchanged(),
    })
  }

  /** A conflict copy of a version of the index. Its name depends only on the tree, so that all devices make the same. */
  async #copyOf(index: Inode): Promise<Inode> {
    const at = (name: Buffer): Inode | undefined => this.#files.at(this.own + name.toString('latin1'))
    const isTaken = (name: Buffer): boolean => at(name) !== undefined && !this.#isSame(index, at(name))
    const name = conflictName(Buffer.from(INDEX), this.#host.tree.rows.author(authorOf(index)), index.mtime, isTaken)
    return at(name) ?? this.#files.copy(index, this.own + name.toString('latin1'))
  }

  /** Gives a tip a conflict branch. If the `fork` has had that branch, the user has dealt with it. */
  async #mark(tip: Tip | undefined, fork?: Fork): Promise<void> {
    if (!tip?.file || !tipIn(tip.commit)) return
    const branch = tip.ref === this.#head ? 'refs/heads/HEAD' : tip.ref
    const ref = conflictRef(this.#host.tree, branch, tip.file, tip.commit.slice(0, 7))
    if (fork?.placingsAt(ref).length || (await this.#tipOf((path) => this.#files.at(path), ref)).commit) return
    await this.#files.write(ref, tip.commit, [tip.file], () => this.#checkUnchanged())
  }

  /** Git may have replaced a file since the ops were read. */
  #checkKnown(fork: Fork): void {
    for (const [path, file] of this.#seen) {
      const placings = fork.placingsAt(path)
      if (file && placings.length > 0 && !placings.some((one) => one.file === file.ino || one.former === file.ino))
        throw fail('EBUSY', 'git is running')
    }
  }

  #checkUnchanged(): void {
    const nowSec = this.#host.clock.now().sec
    for (const [path, file] of this.#seen) {
      const lock = this.#files.at(`${path}.lock`)
      if (this.#files.at(path)?.ino !== file?.ino || (lock && Math.abs(nowSec - lock.mtime) < LOCK_SEC))
        throw fail('EBUSY', 'git is running')
    }
  }

  // --- reading --------------------------------------------------------------

  #viewOf(fork: Fork, side: number): View {
    return (path) => {
      const ino = fork.fileAt(path, side)
      return ino === undefined ? this.#now(path) : this.#host.tree.get(ino)
    }
  }

  async #tipOfHead(view: View): Promise<Tip> {
    const file = view(this.#head)
    const text = await this.#line(file)
    if (!text.startsWith('ref: ')) return { ref: this.#head, commit: text, file }
    if (!view(TABLES)) return this.#tipOf(view, text.slice('ref: '.length))
    const lists = [TABLES, this.own + TABLES].map((path) => this.#files.read(view(path), MAX_CONFIG_BYTES))
    return { ref: TABLES, commit: (await Promise.all(lists)).join(), file: undefined }
  }

  async #tipOf(view: View, ref: string): Promise<Tip> {
    const loose = view(ref)
    if (loose?.isFile) return { ref, commit: await this.#line(loose), file: loose }
    const file = view(PACKED_REFS)
    if (file && !this.#packed.has(file))
      this.#packed.set(file, await packedRefsIn(await this.#files.read(file, MAX_PACKED_REFS_BYTES), this.#pause))
    return { ref, commit: (file && this.#packed.get(file)?.tips.get(ref)) ?? '', file }
  }

  async #line(file: Inode | undefined): Promise<string> {
    return (await this.#files.read(file, MAX_LINE_FILE_BYTES)).trim()
  }

  async #digestOf(index: Inode | undefined): Promise<string | undefined> {
    const idBytes = idBytesIn(await this.#files.read(this.#files.at('config'), MAX_CONFIG_BYTES))
    return digestOfIndex(await readWhole(this.#host.reader, index, MAX_INDEX_BYTES), idBytes, this.#pause)
  }

  #isSame(a: Inode, b: Inode | undefined): boolean {
    return a.ino === b?.ino || (b !== undefined && hasSameContent(this.#host.tree, a, b))
  }
}
