/** Finds the saved versions of git checkouts, and the ops that bear on them. */
import { commonDirOf, GitFolders } from '../git/directories.js'
import { isTidying } from '../log/facts.js'
import { INO_HIGH, isFactual, type Op } from '../log/ops.js'
import { logOf } from '../replica/concurrency.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import { folderName } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { folderId, folderWithId, versionNoteOf, type CheckoutNote, type VersionNote } from '../tree/whole-folders.js'
import type { FolderList } from '../vfs/folder-list.js'
import type { CheckoutFolders } from './checkout-files.js'
import type { SaveVersionHost } from './save-version-host.js'
import { isConflictName } from '../tree/conflict-name.js'
import { TABLES_LIST } from '../git/reftables.js'

const HEAD = Buffer.from('HEAD')

export interface CheckoutVersion extends CheckoutFolders {
  readonly inode: Inode
  readonly note: VersionNote & { checkout: CheckoutNote }
  /** The last op with which its device changed `HEAD`. */
  readonly switchOp: number
}

export interface CheckoutVersionsHost {
  readonly replica: Replica
  readonly versions: FolderList
}

/** The copies that devices have made of their own state. */
export function checkoutVersions(host: CheckoutVersionsHost): CheckoutVersion[] {
  return checkoutCopies(host).filter(({ note }) => !note.checkout.isMixture)
}

/** Includes mixtures. Leaves out the copies of checkouts that no longer exist. */
export function checkoutCopies(host: CheckoutVersionsHost): CheckoutVersion[] {
  const { tree, log } = host.replica
  return host.versions.folders.flatMap((inode) => {
    const note = versionNoteOf(tree, inode)
    const checkout = note?.checkout
    const [top, gitDir] = checkout ? [note.mixed, checkout.gitDir].map((id) => folderWithId(tree, log, id)) : []
    if (!checkout || !top?.nlink || !gitDir?.nlink) return []
    return {
      inode,
      note: { ...note, checkout },
      top,
      gitDir,
      switchOp: logOf(inode.ino) * INO_HIGH + checkout.switched,
    }
  })
}

/** Whether a repository has an index or reftables that git does not know of, in a saved version. */
export function needsAllObjects(host: CheckoutVersionsHost, repository: Inode): boolean {
  const { tree } = host.replica
  const isListed = (folder: Inode): boolean => isConflictName(folderName(tree, folder))
  const isOurs = (gitDir: Inode | undefined): boolean =>
    gitDir !== undefined && commonDirOf(tree, gitDir)?.ino === repository.ino
  return (
    host.versions.folders.some((one) => folderName(tree, one).includes('reftable (') && isOurs(tree.get(one.parent))) ||
    checkoutCopies(host).some(({ inode, gitDir }) => isListed(inode) && isOurs(gitDir))
  )
}

/** The note of a version that no device will restore by itself. */
export function listedCheckoutNote(tree: Tree, { top, gitDir }: CheckoutFolders): Partial<VersionNote> {
  const checkout = { gitDir: folderId(tree, gitDir), switched: 0, changedMs: 0, isRestored: false }
  return { mixed: folderId(tree, top), isChosen: true, checkout }
}

export function isOwnOp({ replica, device }: Pick<SaveVersionHost, 'replica' | 'device'>, id: number): boolean {
  return replica.log.deviceOf(logOf(id)).equals(device.publicKey)
}

export function includesOp(tree: Tree, { includes }: VersionNote, op: number): boolean {
  return op % INO_HIGH < (includes?.[tree.logIdOf(op).toString('hex')] ?? 0)
}

/** Whether dfs has made the op for a conflict, and not on behalf of a user. */
export function isByDfs(op: Op): boolean {
  return isFactual(op) && (isTidying(op) || op.facts?.reason === 'folder-version')
}

/** If a program changes the `HEAD` of a checkout with this op, its git directory and the new file. Any change of reftables counts. */
export function switchBy(tree: Tree, op: Op): { gitDir: number; head: number } | undefined {
  if (!isFactual(op) || op.facts?.reason !== undefined) return undefined
  const isGitDir = (dir: number): boolean => new GitFolders(tree).of(dir)?.path === ''
  if (op.type === 'content') {
    // Some libraries write in place. Finding a name scans its folder, so the folder is checked first.
    const file = op.unnamed ? undefined : tree.get(op.ino)
    const dir = file?.nlink ? tree.get(file.parent) : undefined
    const head = dir && tree.lookup(dir, HEAD)
    const isHead = head && (head === op.ino || folderName(tree, file!).includes('HEAD (conflict'))
    return isHead && isGitDir(dir.ino) ? { gitDir: dir.ino, head: op.ino } : undefined
  }
  if (op.type !== 'rename' && op.type !== 'link') return undefined
  const [dir, name] = op.type === 'rename' ? [op.newParent, op.newName] : [op.parent, op.name]
  if (name.toString('latin1') === TABLES_LIST) {
    const folder = new GitFolders(tree).of(dir)
    return folder && /^reftable[^/]*\/$/.test(folder.path) ? { gitDir: folder.gitDir.ino, head: op.ino } : undefined
  }
  return name.equals(HEAD) && isGitDir(dir) ? { gitDir: tree.rows.resolve(dir), head: op.ino } : undefined
}

/** The switches in one log of this device. Its ops are read only when they turn out to be concurrent with others. */
export class OwnSwitches {
  /** By git directory, the counter of the last switch among the ops from `#from` to before `#to`. */
  readonly #last = new Map<number, number>()
  #from = 0
  #to = 0

  constructor(
    private readonly tree: Tree,
    private readonly opAt: (counter: number) => Op | undefined,
  ) {}

  since(from: number): [gitDir: number, counter: number][] {
    if (from < this.#from || from > this.#to) {
      this.#last.clear()
      this.#from = this.#to = from
    }
    for (let op; (op = this.opAt(this.#to)); this.#to++) {
      const found = switchBy(this.tree, op)
      if (found) this.#last.set(found.gitDir, this.#to)
    }
    return [...this.#last].filter(([, counter]) => counter >= from)
  }
}
