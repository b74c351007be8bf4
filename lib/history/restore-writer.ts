/**
 * Makes the changes that a restore has decided on. It uses ordinary ops that refer to the old chunks, so nothing is
 * copied, and chunks that are on other devices stay there.
 */
import type { Clock } from '../clock.js'
import { fail } from '../errors.js'
import type { LocalChunk } from '../log/ops.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { wholeContent } from '../tree/clone-content.js'
import { HAS_XATTRS, type Inode } from '../tree/inode.js'
import type { ContentThen } from '../tree/past.js'
import { closing, type Permissions } from '../tree/permissions.js'
import { isReservedXattr } from '../tree/settings.js'
import type { Tree } from '../tree/tree.js'
import { text, type PathApi } from '../vfs/path-api.js'
import type { Posix } from '../vfs/posix.js'

export interface WriterHost {
  tree: Tree
  posix: Posix
  chunks: ChunkTable
  clock: Clock
}

/** Where something goes: a name in a folder. `parent` is 0 if the folder has to be created. */
export interface Goal {
  parent: number
  name: Buffer
  path: Buffer
}

export class RestoreWriter {
  readonly #api: PathApi
  readonly #host: WriterHost

  constructor(api: PathApi, host: WriterHost) {
    this.#api = api
    this.#host = host
  }

  /** Creates an inode with the attributes of `model`, without content. It lacks the `closed` bits of the mode. */
  async make(goal: Goal, model: Inode, closed = 0): Promise<number> {
    const { tree, posix } = this.#host
    const { uid, gid, rdev } = model
    const mode = model.isLink ? model.mode : closing(model.mode, closed)
    const details = { rdev, ...(model.isLink && { target: tree.readlink(model) }) }
    const made = created(await posix.make(goal.parent, goal.name, mode, 0, { uid, gid }, details), goal.path)
    // The new inode may have inherited a group or an ACL from its folder.
    await this.#copyAttributes(model, made, goal.path, mode)
    if (!model.isFile && !model.isDir)
      created(await posix.setattr(made.ino, { mtime: { sec: model.mtime, nsec: model.mtimeNs } }), goal.path)
    this.#announce(goal, made)
    return made.ino
  }

  async link(ino: number, goal: Goal): Promise<number> {
    const { posix } = this.#host
    const inode = created(await posix.link(ino, goal.parent, goal.name), goal.path)
    this.#api.changed(inode)
    this.#announce(goal, inode)
    return ino
  }

  /** Lets `create` build a file under a temporary name, which then replaces the file at `goal` in one step. */
  async replace(goal: Goal, create: (at: Goal) => Promise<number>): Promise<number> {
    const temporary = sibling(goal, this.#api.unfinished.begin(goal.parent))
    try {
      const ino = await create({ ...temporary, path: goal.path })
      await this.#api.rename(temporary.path, goal.path)
      return ino
    } catch (error) {
      // If this fails too, the next session removes the file.
      await this.#api.rm(temporary.path, { force: true }).catch(() => {})
      throw error
    }
  }

  /** The first op is submitted before any other work runs. */
  async write(ino: number, content: ContentThen, path: Buffer): Promise<void> {
    const { tree, posix, chunks, clock } = this.#host
    const file = (): Inode => created(tree.get(ino) ?? 'ENOENT', path)
    const isShorter = content.size < file().size
    const chunk = (num: number): LocalChunk => ({ ...chunks.identity(num)!, num, seg: 0, off: 0 })
    for (const op of wholeContent({ ...content, ino, base: () => file().version, chunk, ctime: clock.now() })) {
      const soon = posix.content(op)
      const outcome = typeof soon === 'string' ? soon : await soon
      if (outcome !== '') throw fail(outcome, `cannot write ${text(path)}`)
    }
    posix.watchers.tell(null, (w) => w.inodeChanged(ino, 0, 0, isShorter))
    posix.watchers.events.written(ino)
  }

  /** Gives an existing inode the mode, owner and extended attributes of `model`. */
  async setAttributes(model: Inode, inode: Inode, path: Buffer): Promise<void> {
    await this.#copyAttributes(model, inode, path)
    this.#api.changed(inode)
    this.#host.posix.watchers.events.changed('attributes', inode.ino)
  }

  /** Takes the `closed` bits from the mode of an existing inode. */
  async close(inode: Inode, closed: number, path: Buffer): Promise<void> {
    if (inode.isLink || (inode.mode & closed) === 0) return
    created(await this.#host.posix.setattr(inode.ino, { mode: closing(inode.mode, closed) & 0o7777 }), path)
    this.#api.changed(inode)
  }

  hasAttributes(model: Inode, inode: Inode): boolean {
    return hasModeAndOwner(model, inode) && this.#xattrChanges(model, inode).length === 0
  }

  async #copyAttributes(model: Inode, inode: Inode, path: Buffer, mode = model.mode): Promise<void> {
    const { posix } = this.#host
    for (const [name, value] of this.#xattrChanges(model, inode)) {
      const outcome = await posix.setXattr(inode.ino, name, value, 0, false)
      if (outcome !== '') throw fail(outcome, `cannot set the attributes of ${text(path)}`)
    }
    const { uid, gid } = model
    if (inode.isLink || hasModeAndOwner({ mode, uid, gid }, inode)) return
    created(await posix.setattr(inode.ino, { mode: mode & 0o7777, uid, gid }), path)
  }

  /** A value of null removes the attribute. */
  #xattrChanges(model: Inode, inode: Inode): (readonly [name: Buffer, value: Buffer | null])[] {
    const { tree } = this.#host
    const namesOf = (of: Inode): Buffer[] =>
      of.flags & HAS_XATTRS ? tree.xattrNames(of).filter((name) => !isReservedXattr(name)) : []
    const removed = namesOf(inode).filter((name) => !tree.getXattr(model, name))
    const wanted = namesOf(model).map((name) => [name, tree.getXattr(model, name)!] as const)
    return [
      ...removed.map((name) => [name, null] as const),
      ...wanted.filter(([name, value]) => !tree.getXattr(inode, name)?.equals(value)),
    ]
  }

  #announce({ parent, name }: Goal, made: Inode): void {
    const { watchers } = this.#host.posix
    watchers.tell(null, (w) => w.entryChanged(parent, name, 0))
    watchers.tell(null, (w) => w.inodeChanged(parent, -1, 0))
    watchers.events.created(parent, name, made)
  }
}

/** Another name in the same folder. */
export function sibling({ parent, name, path }: Goal, other: Buffer): Goal {
  return { parent, name: other, path: Buffer.concat([path.subarray(0, path.length - name.length), other]) }
}

function hasModeAndOwner(a: Permissions, b: Inode): boolean {
  return a.mode === b.mode && a.uid === b.uid && a.gid === b.gid
}

function created(result: Inode | string, path: Buffer): Inode {
  if (typeof result === 'string') throw fail(result as 'EIO', `cannot create ${text(path)}`)
  return result
}
