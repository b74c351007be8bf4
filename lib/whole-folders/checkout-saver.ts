/**
 * Saves this device's version of a git checkout in which it has switched branches, before a concurrent change is merged into
 * it. Whether the other device has switched too shows only later, so the version has a hidden name at first (checkout-judge.ts).
 */
import { isDfsError } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import { INDEX } from '../git/checkout.js'
import { inodeBelow } from '../git/directories.js'
import { headInStack, TABLES_LIST } from '../git/reftables.js'
import { WorkTrees } from '../git/work-trees.js'
import { INO_HIGH, type Op } from '../log/ops.js'
import { logOf } from '../replica/concurrency.js'
import type { Inode } from '../tree/inode.js'
import { TEMPORARY } from '../tree/system-folder.js'
import {
  folderId,
  isInSavedVersion,
  versionNoteOp,
  type CheckoutNote,
  type WholeFolders,
} from '../tree/whole-folders.js'
import type { FolderList } from '../vfs/folder-list.js'
import { checkoutEntries, trackedUnits, type CheckoutFolders } from './checkout-files.js'
import { checkoutVersions, isByDfs, OwnSwitches } from './checkout-versions.js'
import { must, type FolderCopy } from './folder-copy.js'
import type { SaveVersionHost } from './save-version-host.js'
import { appliedOps, withCopy } from './save-version.js'
import { recentOp } from './version-edits.js'

export interface CheckoutSaverHost extends SaveVersionHost {
  readonly reader: ReadEngine
  readonly versions: FolderList
}

export interface Switch {
  readonly gitDir: number
  /** The last op with which this device has changed its `HEAD`. */
  readonly op: number
}

/** The name of a version that is not listed. */
export function hiddenName(tree: SaveVersionHost['tree'], version: Inode): Buffer {
  return Buffer.from(`${TEMPORARY}checkout-${folderId(tree, version)}`)
}

/** Copies a checkout to a folder beside it, and returns its number. Throws as `VersionEdits.copy`. */
export async function saveCheckout(
  host: CheckoutSaverHost,
  folders: CheckoutFolders,
  fields: Omit<CheckoutNote, 'changedMs'>,
  rival: Buffer,
  nameOf: (copy: Inode) => Buffer,
): Promise<number> {
  const { tree, edits, replica, clock } = host
  const tracked = await trackedUnits(host, folders)
  let saved = 0
  await withCopy(host, folders.top, checkoutEntries(tree, folders, tracked), (copy, temporary) => {
    const { ino } = copy
    const checkout = { ...fields, changedMs: lastChangeMs(copy, inodeBelow(tree, folders.gitDir, INDEX)) }
    const note = { mixed: folderId(tree, folders.top), rival: rival.toString('hex'), includes: appliedOps(replica) }
    edits.apply(() => {
      must(edits.writer.submit(versionNoteOp(ino, clock, { ...note, checkout })))
      must(edits.writer.move(ino, temporary, { parent: temporary.parent, name: nameOf(tree.get(ino)!) }, []))
    })
    saved = ino
  })
  return saved
}

/** `git status` rewrites the index, and dfs changes folders. */
function lastChangeMs(copy: FolderCopy, index: Inode | undefined): number {
  const files = copy.pairs().filter(([file]) => !file.isDir && file.ino !== index?.ino)
  return files.reduce((last, [file]) => Math.max(last, Math.floor(file.ctime * 1000 + file.ctimeNs / 1e6)), 0)
}

export class CheckoutSaver {
  readonly #host: CheckoutSaverHost
  readonly #switches = new Map<number, OwnSwitches>()
  /** By the op of a switch, the work tree, or 0 if it needs no version. Finding it may take a read. */
  readonly #tops = new Map<number, number>()
  /** By the op of a switch, its version. Once that is deleted, the change of yet another device needs a new one. */
  readonly #saved = new Map<number, number>()

  constructor(host: CheckoutSaverHost) {
    this.#host = host
    host.replica.localLog.holding.on(() => {
      this.#switches.clear()
      this.#tops.clear()
      this.#saved.clear()
    })
  }

  /** The switches that `prepare` has to see before these ops are merged. `unseen` has the first counter in each own log that they lack. */
  endangeredBy(ops: readonly Op[], unseen: ReadonlyMap<number, number>, folders: WholeFolders): Switch[] {
    const { tree, replica } = this.#host
    if (!replica.settings.knowsGit) return []
    return [...unseen].flatMap(([inc, from]) => {
      const opAt = (counter: number): Op | undefined => recentOp(replica, inc * INO_HIGH + counter)
      const switches = this.#switches.getOrInsertComputed(inc, () => new OwnSwitches(tree, opAt))
      return switches.since(from).flatMap(([gitDir, counter]) => {
        const op = inc * INO_HIGH + counter
        const top = this.#tops.get(op)
        if (top === 0 || folders.around(gitDir) || tree.get(this.#saved.get(op) ?? 0)?.nlink) return []
        if (this.#isSaved(gitDir, inc * INO_HIGH + from)) return []
        return top === undefined || ops.some((one) => this.#touches(one, [top, gitDir])) ? { gitDir, op } : []
      })
    })
  }

  /** Throws as `VersionEdits.copy`. */
  async prepare({ gitDir: ino, op }: Switch, rival: Buffer): Promise<void> {
    const host = this.#host
    const { tree } = host
    const [gitDir, top] = [tree.get(ino), tree.get(this.#tops.get(op) ?? 0)]
    if (!this.#tops.has(op) || !gitDir?.nlink || !top?.nlink) return this.#findTop(gitDir, op)
    const branch = await headInStack(host, inodeBelow(tree, gitDir, `reftable/${TABLES_LIST}`)).catch(ifUnreadable)
    const checkout = { gitDir: folderId(tree, gitDir), switched: op % INO_HIGH, branch, isRestored: false }
    const saved = await saveCheckout(host, { top, gitDir }, checkout, rival, (copy) => hiddenName(tree, copy))
    this.#saved.set(op, saved)
  }

  async #findTop(gitDir: Inode | undefined, op: number): Promise<void> {
    const { tree, replica } = this.#host
    const { unsettled } = replica.applier.order.to
    for (const other of this.#tops.keys())
      if (unsettled.isFinal(other)) for (const map of [this.#tops, this.#saved]) map.delete(other)
    const isKnown = this.#tops.has(op)
    this.#tops.set(op, 0)
    if (isKnown || !gitDir?.nlink) return
    const top = await new WorkTrees(this.#host).topOf(gitDir).catch(ifUnreadable)
    if (top && !isInSavedVersion(tree, top)) this.#tops.set(op, top.ino)
  }

  /** Whether this device has a version from the op `from` on. Another one would be a copy of a mixture. */
  #isSaved(gitDir: number, from: number): boolean {
    return checkoutVersions(this.#host).some(
      (one) => one.gitDir.ino === gitDir && logOf(one.switchOp) === logOf(from) && one.switchOp >= from,
    )
  }

  #touches(op: Op, tops: readonly number[]): boolean {
    const { tree } = this.#host
    if (isByDfs(op)) return false
    // A removed folder counts where it was last.
    return foldersOf(tree, op).some((dir) => {
      const seen = new Set<number>()
      for (let at = tree.get(dir); at && !seen.has(at.ino); at = tree.get(at.parent)) seen.add(at.ino)
      return tops.some((top) => seen.has(top))
    })
  }
}

function foldersOf(tree: SaveVersionHost['tree'], op: Op): number[] {
  if (op.type === 'content') return [tree.get(op.ino)?.parent ?? 0]
  return op.type === 'rename' ? [op.parent, op.newParent] : 'parent' in op ? [op.parent] : []
}

/** A file of git's that is too large, or that only an absent device has, counts as malformed. Waiting might never end. */
function ifUnreadable(error: unknown): undefined {
  if (!isDfsError(error)) throw error
  return undefined
}
