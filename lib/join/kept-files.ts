/**
 * Keeps the files that only a read-only device has when a resync replaces its tree. It cannot put them into the drive, so
 * they stay in its store as clones without a name, until the user has saved them with `dfs devices recover --to`.
 */
import type { FileHandle } from '../api.js'
import type { KeptFile } from '../api/members.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'
import { lostRowsOf } from '../store/index/lost-rows.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { treeSealer } from '../tree/sealer.js'
import type { Tree } from '../tree/tree.js'
import { Handle, type HandleHost } from '../vfs/file-handle.js'
import { clonesIn, saveClones, type KeptClone } from '../vfs/kept-clones.js'
import type { Posix } from '../vfs/posix.js'
import { cloneFormer } from './carry-clones.js'
import { doubtfulFiles } from './doubtful-files.js'
import { FormerIndex } from './former-index.js'

/** The `name` of each clone in this list is its former path. */
const LIST = 'kept_files'

/** Writes within the open transaction, which must also note that the resync has ended. */
export function keepUnsharedFiles(before: Database, replica: Replica, keys: DriveKeys, device: Buffer): void {
  // The user is told of the damage, and the rest of such an index cannot be trusted.
  if (lostRowsOf(before)) return
  const old = new FormerIndex(before, replica, keys, treeSealer(keys), device)
  const keepsRejected = replica.settings.get('late-files') === 'keep'
  const isUnshared = (op: number): boolean =>
    old.isRejected(op) ? keepsRejected || old.isOverlooked(op) : !old.isThere(op)
  const kept = new Map<number, KeptClone>()
  const host = { old, replica, areRejected: old.hasRemovedLogs, isCopied: ({ ino }: Inode) => kept.has(ino) }
  for (const { was, parent, name } of doubtfulFiles(host, isUnshared)) {
    if (!was.isFile) continue
    const clone = cloneFormer(old, replica, was, { size: was.size, extents: old.tree.rows.allExtents(was.ino) })
    kept.set(was.ino, { clone: clone.ino, ino: 0, dir: 0, name: pathOf(old.tree, parent, name) })
  }
  if (kept.size > 0) saveClones(replica, keys, LIST, [...clonesIn(replica.db, keys, LIST), ...kept.values()])
}

/** In latin1. */
function pathOf(tree: Tree, parent: number, name: Buffer): string {
  const names = [name]
  const passed = new Set([ROOT_INO])
  for (let dir = parent; !passed.has(dir);) {
    passed.add(dir)
    const place = tree.rows.findName(tree.get(dir)!.parent, dir)
    if (!place) break
    names.unshift(tree.openName(place.key, place.name))
    dir = place.parent
  }
  return names.map((one) => `/${one.toString('latin1')}`).join('')
}

export interface KeptFilesHost {
  readonly keys: DriveKeys
  readonly replica: Replica
  readonly posix: Posix
  readonly files: Files
  readonly paths: HandleHost
}

export class KeptFiles {
  readonly #host: KeptFilesHost
  /** By the number of the clone. */
  #all = new Map<number, KeptClone>()

  constructor(host: KeptFilesHost) {
    const { keys, replica, posix } = (this.#host = host)
    const load = (): void => {
      this.#all = new Map(clonesIn(replica.db, keys, LIST).map((kept) => [kept.clone, kept]))
    }
    load()
    replica.reapplied.on(load)
    posix.holders.add((ino) => this.#all.has(ino))
  }

  /** Lets go of the files that have reached the drive since, because their device has returned. */
  list(): KeptFile[] {
    const { tree, journal } = this.#host.replica
    if (!journal.stopped) this.#release([...this.#all.values()].filter((kept) => this.#isInDrive(kept)))
    return [...this.#all.values()].map(({ clone, name }) => {
      const { size, mtime } = tree.get(clone)!
      return { id: clone, path: Buffer.from(name, 'latin1'), size, mtimeMs: mtime * 1000 }
    })
  }

  /** See DriveApi.openKeptFile. */
  open(id: number): FileHandle {
    const { replica, files, paths } = this.#host
    const kept = this.#all.get(id)
    if (!kept) throw fail('ENOENT', 'this device no longer keeps that file')
    const file = files.open(replica.tree.get(id)!, false)
    return new Handle(paths, file, Buffer.from(kept.name, 'latin1'), { write: false })
  }

  /** See MembersApi.releaseKeptFiles. */
  async release(ids: readonly number[]): Promise<void> {
    this.#release(ids.flatMap((id) => this.#all.get(id) ?? []))
    await this.#host.replica.journal.durable()
  }

  #release(released: readonly KeptClone[]): void {
    if (released.length === 0) return
    const { replica, keys, posix } = this.#host
    for (const { clone } of released) this.#all.delete(clone)
    saveClones(replica, keys, LIST, [...this.#all.values()])
    for (const { clone } of released) posix.forget(clone)
  }

  #isInDrive({ clone, name }: KeptClone): boolean {
    const { tree } = this.#host.replica
    let file = tree.get(ROOT_INO)
    for (const part of name.split('/').slice(1))
      file = file?.isDir ? tree.get(tree.lookup(file, Buffer.from(part, 'latin1'))) : undefined
    if (!file?.isFile || file.size !== tree.get(clone)!.size) return false
    const layoutOf = (ino: number): string =>
      tree.rows
        .allExtents(ino)
        .map(({ off, len, chunk, coff }) => [off, len, chunk, coff])
        .join()
    return layoutOf(file.ino) === layoutOf(clone)
  }
}
