/** Finds the repositories that the status has to mention: those with conflict branches, and those with reftables. */
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import type { Op } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import type { MergeFollower } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import { SystemFolder } from '../tree/system-folder.js'
import { entriesOf } from '../tree/walk.js'
import { FolderList } from '../vfs/folder-list.js'
import { GitFolders, inodeBelow, isGitDirectory } from './directories.js'
import { packedRefsIn } from './formats.js'
import { MAX_PACKED_REFS_BYTES } from './limits.js'
import { readText } from './read-whole.js'
import { PACKED_REFS } from './repository.js'

const MARK = Buffer.from('-conflict-')
const TABLES = Buffer.from('tables.list')
/** As `Repository` names them. A copy of a remote's branch needs no attention. */
const CONFLICT_REF = /^refs\/(heads|tags|notes)\/.*-conflict-[\w-]{1,40}-[0-9a-f]{7}$/

export interface ConflictBranch {
  gitDir: Inode
  ref: string
  /** The loose ref, or `packed-refs`. */
  file: Inode
}

export interface NotableRepositoriesHost {
  readonly replica: Replica
  readonly reader: Pick<ReadEngine, 'start'>
}

export class NotableRepositories implements MergeFollower {
  /** Grows whenever a conflict branch may have come or gone. */
  changes = 0
  readonly #host: NotableRepositoriesHost
  readonly #list: FolderList
  readonly #packed = new WeakMap<Inode, { version: number; refs: string[] }>()

  constructor(host: NotableRepositoriesHost) {
    const { tree } = host.replica
    this.#host = host
    this.#list = new FolderList(host.replica, 'git_notable', (folder) => isGitDirectory(tree, folder))
    tree.accepted.on((op) => this.#notice(op))
  }

  received(_changes: unknown, arrived: readonly Arrived[]): void {
    for (const { ops } of arrived) for (const op of ops) this.#notice(op)
  }

  #notice(op: Op): void {
    if (op.type !== 'create' && op.type !== 'rename') return
    const name = op.type === 'rename' ? op.newName : op.name
    const isBranch = name.length > MARK.length + 8 && name.includes(MARK)
    if (!isBranch && (name.length !== TABLES.length || !name.equals(TABLES))) return
    const folder = new GitFolders(this.#host.replica.tree).of(op.type === 'rename' ? op.newParent : op.parent)
    if (folder) this.#list.add(folder.gitDir)
    if (folder && isBranch) this.changes++
  }

  async withReftables(): Promise<Inode[]> {
    return (await this.#all()).filter((gitDir) => this.#hasReftables(gitDir))
  }

  async conflictBranches(): Promise<ConflictBranch[]> {
    const { tree } = this.#host.replica
    const [all, ordinary, { changes }] = [[] as ConflictBranch[], [] as Inode[], this]
    for (const gitDir of await this.#all()) {
      // Git packs a ref before it removes the loose file, so this order misses none.
      const found = await this.#loose(gitDir)
      const file = inodeBelow(tree, gitDir, PACKED_REFS)
      const packed = file ? await this.#packedIn(file) : []
      for (const ref of packed ?? []) if (!found.has(ref)) found.set(ref, file!)
      for (const [ref, holder] of found) all.push({ gitDir, ref, file: holder })
      if (found.size === 0 && packed && !this.#hasReftables(gitDir)) ordinary.push(gitDir)
    }
    if (changes === this.changes) this.#list.remove(ordinary)
    return all
  }

  async #all(): Promise<Inode[]> {
    const { settings, engine, tree } = this.#host.replica
    if (!settings.knowsGit || !engine.rules.mergesContent) return []
    await this.#list.complete()
    const systemFolder = new SystemFolder(tree)
    return this.#list.folders.filter((gitDir) => !systemFolder.contains(gitDir))
  }

  #hasReftables(gitDir: Inode): boolean {
    return inodeBelow(this.#host.replica.tree, gitDir, 'reftable/tables.list') !== undefined
  }

  async #loose(gitDir: Inode): Promise<Map<string, Inode>> {
    const { tree } = this.#host.replica
    const [found, pause] = [new Map<string, Inode>(), slicer()]
    const entries = ['refs/heads', 'refs/tags', 'refs/notes'].map((path) => ({
      path,
      inode: inodeBelow(tree, gitDir, path),
    }))
    for (let next; (next = entries.pop()); await pause()) {
      const { path, inode } = next
      if (inode?.isFile && CONFLICT_REF.test(path)) found.set(path, inode)
      for (const { name, ino } of inode?.isDir ? entriesOf(tree, inode.ino) : [])
        entries.push({ path: `${path}/${name.toString('latin1')}`, inode: tree.get(ino) })
    }
    return found
  }

  /** Undefined if the file cannot be read now. Nothing is downloaded for this. */
  async #packedIn(file: Inode): Promise<string[] | undefined> {
    const { version } = file
    const known = this.#packed.get(file)
    if (known?.version === version) return known.refs
    if (this.#host.replica.tree.rows.firstMissing(file.ino, 0, file.size) !== undefined) return undefined
    try {
      const packed = await packedRefsIn(await readText(this.#host.reader, file, MAX_PACKED_REFS_BYTES), slicer())
      const refs = [...(packed?.tips.keys() ?? [])].filter((ref) => CONFLICT_REF.test(ref))
      this.#packed.set(file, { version, refs })
      return refs
    } catch (error) {
      if (isDfsError(error)) return undefined
      throw error
    }
  }
}
