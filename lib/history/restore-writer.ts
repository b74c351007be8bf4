/**
 * Makes the changes that a restore has decided on, through `TreeWriter`. Its ops refer to the old chunks, so nothing is
 * copied, and chunks that are on other devices stay there. All methods throw if an op is refused.
 */
import type { Time } from '../clock.js'
import { fail } from '../errors.js'
import { S_IFDIR, type Inode } from '../tree/inode.js'
import type { ContentThen } from '../tree/past.js'
import type { Permissions } from '../tree/permissions.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { chunksIn, isAcl, originalOf, type Original } from '../tree/writer/original.js'
import type { Eventual, Seen, TreeWriter } from '../tree/writer/tree-writer.js'
import { text, type PathApi } from '../vfs/path-api.js'
import { posixWriter, type PosixWriterHost } from '../vfs/posix-writer.js'

/** Where something goes: a name in a folder. `parent` is 0 if the folder has to be created. */
export interface Goal {
  parent: number
  name: Buffer
  path: Buffer
}

export class RestoreWriter {
  readonly #api: PathApi
  readonly #tree: Tree
  readonly #writer: TreeWriter<Eventual>

  constructor(api: PathApi, host: PosixWriterHost) {
    this.#api = api
    this.#tree = host.tree
    this.#writer = posixWriter(host, 'restore')
  }

  /** Creates an inode with the attributes of `model` and this mode and owner, without content. It was below the folders `left`. */
  make(goal: Goal, model: Inode, permissions: Permissions, left: readonly Permissions[]): Promise<number> {
    return this.#create(goal, this.#originalOf(model, permissions, left))
  }

  #originalOf(model: Inode, { mode, uid }: Permissions, left: readonly Permissions[]): Original {
    return { ...originalOf(this.#tree, model, left), mode, uid }
  }

  /** Creates a folder that has only the owner and the permissions of its parent. */
  async makeLikeParent(goal: Goal): Promise<number> {
    const parent = this.#tree.get(goal.parent)
    if (!parent) throw fail('ENOENT', `cannot create ${text(goal.path)}`)
    const original = originalOf(this.#tree, parent, [])
    return this.#create(goal, { ...original, xattrs: original.xattrs.filter(isAcl) })
  }

  /** Creates a folder that only the owner of `model` can open, unless there is a folder already. */
  async makePrivateFolder(goal: Goal, model: Inode): Promise<number> {
    const parent = this.#tree.get(goal.parent)
    const there = parent && this.#tree.get(this.#tree.lookup(parent, goal.name))
    if (there?.isDir) return there.ino
    return this.#create(goal, { ...originalOf(this.#tree, model, []), mode: S_IFDIR | 0o700, xattrs: [] })
  }

  async #create(goal: Goal, original: Original): Promise<number> {
    const made = await this.#writer.create(original, goal)
    if (typeof made === 'string') throw fail(made, `cannot create ${text(goal.path)}`)
    return made
  }

  async link(ino: number, goal: Goal): Promise<number> {
    check(await this.#writer.link(ino, goal, []), 'create', goal.path)
    return ino
  }

  /**
   * Lets `create` build a file under a temporary name, which then replaces the file at `goal` in one step. Throws EBUSY if
   * that is no longer the `occupant`.
   */
  async replace(goal: Goal, occupant: Seen, create: (at: Goal) => Promise<number>): Promise<number> {
    const { unfinished } = this.#api
    const temporary = sibling(goal, unfinished.begin(goal.parent))
    try {
      const ino = await create({ ...temporary, path: goal.path })
      const outcome = await this.#writer.move(ino, temporary, goal, [], { over: occupant })
      if (outcome === 'EBUSY' || outcome === 'EEXIST')
        throw fail('EBUSY', `${text(goal.path)} has changed during the restore; repeat the restore to replace it`)
      check(outcome, 'replace', goal.path)
      unfinished.ended(temporary.name)
      return ino
    } catch (error) {
      // If this fails too, the next session removes the file.
      await this.#api.rm(temporary.path, { force: true }).catch(() => {})
      throw error
    }
  }

  /** Overwrites the present version of a file. The first op is submitted before any other work runs. */
  async write(ino: number, content: ContentThen, path: Buffer): Promise<void> {
    const file = this.#tree.get(ino)
    check(file ? await this.#writer.write(file, { ...content, chunk: chunksIn(this.#tree) }) : 'ENOENT', 'write', path)
  }

  /** Removes a name of a file, or an empty folder. */
  async remove(seen: Seen, goal: Goal): Promise<void> {
    check(await this.#writer.remove(seen, goal), 'remove', goal.path)
  }

  /** Renames a file or folder to a free name. */
  async rename(ino: number, from: Goal, to: Goal): Promise<void> {
    check(await this.#writer.move(ino, from, to, []), 'rename', from.path)
  }

  /** Returns what gives an existing folder the attributes that `make` would give it, or undefined if it has them. */
  resetOf(
    folder: Inode,
    ...like: [Inode, Permissions, readonly Permissions[]]
  ): ((path: Buffer) => Promise<void>) | undefined {
    const original = this.#originalOf(...like)
    if (this.#writer.hasAttributes(folder, original)) return undefined
    return async (path) => check(await this.#writer.setAttributes(folder.ino, original), 'set the attributes of', path)
  }

  async setTime(ino: number, mtime: Time, path: Buffer): Promise<void> {
    check(await this.#writer.setTime(ino, mtime), 'set the time of', path)
  }

  /** Makes an inode in `dir` as private as it would be below the folders `left`. */
  async keepPrivate(inode: Inode, left: readonly Permissions[], dir: number, path: Buffer): Promise<void> {
    check(await this.#writer.keepPrivate(inode, left, dir), 'set the permissions in', path)
  }

  hasAttributes(model: Inode, inode: Inode): boolean {
    return this.#writer.hasAttributes(inode, originalOf(this.#tree, model, []))
  }
}

/** Another name in the same folder. */
export function sibling({ parent, name, path }: Goal, other: Buffer): Goal {
  return { parent, name: other, path: Buffer.concat([path.subarray(0, path.length - name.length), other]) }
}

function check(outcome: Outcome, verb: string, path: Buffer): void {
  if (outcome !== '') throw fail(outcome, `cannot ${verb} ${text(path)}`)
}
