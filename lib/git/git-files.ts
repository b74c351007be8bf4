/**
 * The only way in which tidying reads or changes files. It confines tidying to one repository's git directory: each call
 * resolves its path downwards from there, follows no symlink and no `..`, and does not wait between that and the change.
 * Paths are in Latin-1, and start at the directory that has the branches, also for a linked work tree.
 */
import type { Clock, Time } from '../clock.js'
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import { knob } from '../knobs.js'
import type { Facts } from '../log/facts.js'
import { foldersAbove, foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import type { Content } from '../tree/merge/state.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { contentOf, originalOf } from '../tree/writer/original.js'
import type { Eventual, TreeWriter } from '../tree/writer/tree-writer.js'
import { posixWriter } from '../vfs/posix-writer.js'
import type { Posix } from '../vfs/posix.js'
import { accessFor, modeAfterMove } from './access.js'
import { commonDirOf, inodeBelow, nameOf } from './directories.js'
import { MAX_PATH_DEPTH } from './limits.js'
import { readText } from './read-whole.js'

const FACTS: Facts = { reason: 'git' }
const LIST_ENTRIES = knob('git-files.LIST_ENTRIES', 1000)

export interface GitFilesHost {
  readonly tree: Tree
  readonly posix: Posix
  readonly reader: Pick<ReadEngine, 'start'>
  readonly clock: Clock
}

/** All methods throw EINVAL for a path or file that is not inside, and EBUSY if a file has moved meanwhile. */
export class GitFiles {
  /** The path of the work tree's own state: empty, or `worktrees/NAME/`. */
  readonly own: string
  readonly #host: GitFilesHost
  readonly #root: Inode
  readonly #writer: TreeWriter<Eventual>
  /** The results of `at`. Reading them needs no search among their hard links. */
  readonly #found = new WeakSet<Inode>()

  constructor(host: GitFilesHost, gitDir: Inode) {
    const root = commonDirOf(host.tree, gitDir)
    if (!root) throw fail('EBUSY', 'the folder is no longer a git directory')
    this.#host = host
    this.#root = root
    this.#writer = posixWriter(host, 'git')
    this.own = root.ino === gitDir.ino ? '' : `${this.pathOf(gitDir)}/`
  }

  at(path: string): Inode | undefined {
    namesIn(path)
    const inode = inodeBelow(this.#host.tree, this.#root, path)
    if (inode) this.#found.add(inode)
    return inode
  }

  /** The first path of a file whose last name `fits`. A file with hard links has several. */
  pathOf(file: Inode, fits: (name: Buffer) => boolean = () => true): string {
    const { tree } = this.#host
    for (const { parent, key, name } of tree.rows.namesOf(file)) {
      const last = tree.openName(key, name)
      if (!fits(last)) continue
      const names = [last.toString('latin1')]
      for (let dir = tree.get(parent); dir && names.length <= MAX_PATH_DEPTH; dir = tree.get(dir.parent)) {
        if (dir.ino === this.#root.ino) return names.reverse().join('/')
        names.push(nameOf(tree, dir))
      }
    }
    throw fail('EINVAL', 'the file has been renamed, or is outside of the git directory')
  }

  *list(path: string): Generator<[name: Buffer, entry: Inode]> {
    const { tree } = this.#host
    for (let from = Buffer.alloc(0); ;) {
      const dir = this.at(path)
      const page = dir?.isDir ? tree.rows.listDentries(dir.ino, from, LIST_ENTRIES.value) : []
      if (page.length === 0) return
      for (const [key, sealed, ino] of page) {
        const entry = tree.get(ino)
        if (entry) yield [tree.openName(key, sealed), entry]
      }
      from = Buffer.concat([page.at(-1)![0], Buffer.of(0)])
    }
  }

  /** `file` may be a version that git has replaced, which has no name anywhere. Throws EIO and EFBIG. */
  async read(file: Inode | undefined, limitBytes: number): Promise<string> {
    if (file) this.checkInside(file)
    return readText(this.#host.reader, file, limitBytes)
  }

  /** Throws EINVAL if the file has names, and all of them are elsewhere. */
  checkInside(file: Inode): void {
    if (file.nlink > 0 && !this.#found.has(file)) this.pathOf(file)
  }

  /** Creates a file for the readers of all `sources`. `guard` runs right before that, and may throw. */
  async write(path: string, line: string, sources: readonly Inode[], guard?: () => void): Promise<Inode> {
    const { tree, posix, clock } = this.#host
    await this.#makeFolders(path)
    guard?.()
    const [dir, name] = this.#placeOf(path)
    const access = accessFor(tree, sources, dir)
    const content = { data: Buffer.from(`${line}\n`, 'latin1'), xattrs: [], mtime: clock.now(), access, facts: FACTS }
    // eslint-disable-next-line no-restricted-syntax -- The content is new, and no copy of a file.
    return this.#created(dir, name, posix.makeWhole(dir.ino, name, access, content) ?? 'EBUSY')
  }

  /**
   * Creates a copy of a removed file, unless the path is taken. The copy has the present time, so that `git gc` spares it
   * for two weeks even if nothing refers to it yet.
   */
  async bringBack(file: Inode, path: string): Promise<void> {
    if (this.at(path)) return
    await this.#makeFolders(path)
    if (this.#host.tree.get(file.ino)?.nlink === 0) await this.copy(file, path, { mtime: this.#host.clock.now() })
  }

  /** Creates a copy that shares the chunks of `file`, which may be a version that git has replaced, or of its `former` contents. */
  async copy(file: Inode, path: string, options: { mtime?: Time; former?: Content | undefined } = {}): Promise<Inode> {
    const { mtime = { sec: file.mtime, nsec: file.mtimeNs }, former } = options
    const { tree, posix } = this.#host
    this.checkInside(file)
    const [dir, name] = this.#placeOf(path)
    // Git may change or remove one copy, and still need another.
    const original = { ...originalOf(tree, file, foldersAbove(tree, file)), mtime, linkKey: undefined }
    const content = { ...contentOf(tree, file), ...(former && { size: former.size, extents: former.extents }), mtime }
    const exceptions = { dropsPrivileges: true, dropsExecute: true }
    // Git must never see the file without its content.
    const made = await posix.together(() => this.#writer.copy(original, { parent: dir.ino, name }, content, exceptions))
    if (typeof made !== 'number') throw fail(made ?? 'EBUSY', 'cannot create a file in a git directory')
    return tree.get(made)!
  }

  /**
   * A file that leaves a private folder becomes private itself. Throws EPERM if that would affect its other names.
   * `guard` is as for `write`.
   */
  async rename(
    file: Inode,
    from: string,
    to: string,
    { replaces = false, guard = (): void => {} } = {},
  ): Promise<void> {
    const { tree } = this.#host
    await this.#makeFolders(to)
    guard()
    const [[oldDir, oldName], [dir, name]] = [this.#placeOf(from, file), this.#placeOf(to)]
    if (!file.isDir && file.nlink > 1 && modeAfterMove(tree, file, oldDir, dir) !== file.mode) check('EPERM')
    const over = replaces ? tree.get(tree.lookup(dir, name)) : undefined
    const [source, target] = [
      { parent: oldDir.ino, name: oldName },
      { parent: dir.ino, name },
    ]
    check(await this.#writer.move(file.ino, source, target, foldersFrom(tree, oldDir.ino), { over }))
  }

  async remove(file: Inode, path: string): Promise<void> {
    const [dir, name] = this.#placeOf(path, file)
    check(await this.#writer.remove(file, { parent: dir.ino, name }))
  }

  /** Resolves when programs on a mount see the changes so far. */
  async announced(): Promise<void> {
    await this.#host.posix.watchers.told()
  }

  /** Throws EBUSY if `expected` has lost that name, or if a previous version is shown under it. */
  #placeOf(path: string, expected?: Inode): [dir: Inode, name: Buffer] {
    const { tree, posix } = this.#host
    const names = namesIn(path)
    const name = Buffer.from(names.pop()!, 'latin1')
    const dir = inodeBelow(tree, this.#root, names.join('/'))
    if (!dir?.isDir) throw fail(dir ? 'ENOTDIR' : 'EBUSY', 'a folder of a git directory is missing')
    const shown = expected && posix.lookup(dir.ino, name)
    if (typeof shown === 'string' || shown?.ino !== expected?.ino) check('EBUSY')
    return [dir, name]
  }

  /** Creates the missing folders above a path, each with the owner and permissions of its parent. */
  async #makeFolders(path: string): Promise<void> {
    const names = namesIn(path)
    for (let depth = 1; depth < names.length; depth++) {
      const folder = names.slice(0, depth).join('/')
      if (this.at(folder)) continue
      const [dir, name] = this.#placeOf(folder)
      // eslint-disable-next-line no-restricted-syntax -- It is a new folder, and inherits like one that git creates.
      this.#created(dir, name, await this.#host.posix.make(dir.ino, name, dir.mode, 0, dir, { facts: FACTS }))
    }
  }

  #created(dir: Inode, name: Buffer, made: Inode | Outcome): Inode {
    const { watchers } = this.#host.posix
    if (typeof made === 'string') throw fail(made || 'EIO', 'cannot create a file in a git directory')
    watchers.tell(null, (watcher) => watcher.entryChanged(dir.ino, name))
    watchers.events.created(dir.ino, name, made)
    return made
  }
}

function namesIn(path: string): string[] {
  const names = path.split('/')
  if (names.length > MAX_PATH_DEPTH || names.some((name) => /^\.{0,2}$|\0/.test(name)))
    throw fail('EINVAL', 'the path is too deep, or leads out of the git directory')
  return names
}

function check(outcome: Outcome): void {
  if (outcome !== '') throw fail(outcome, 'cannot change a file in a git directory')
}
