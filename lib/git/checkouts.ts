/** Remembers which checkouts a merge or a resync may have left inconsistent, until `Checkout` has settled them. */
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Vector } from '../log/version-vector.js'
import type { Arrived } from '../order/engine.js'
import { logOf, orderOf, widen, type Order } from '../replica/concurrency.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { isInSavedVersion } from '../tree/whole-folders.js'
import { Fork, placingsSince, StateChanges } from './checkout-history.js'
import { Checkout, INDEX, OPERATIONS, type CheckoutHost } from './checkout.js'
import { commonDirOf, inodeBelow, nameOf, type GitFolders } from './directories.js'
import { hasConflictName, LASTING_ERRORS, pathOfCopy } from './repository.js'

interface Due {
  /** The sort key of the first entry that is concurrent with a change to a checkout. */
  sinceKey?: number
  /** The copies of indexes that a resync has made, if it has also moved a branch or `HEAD`. */
  doubted: number[]
}

export class Checkouts {
  readonly #host: CheckoutHost
  readonly #order: Order | undefined
  readonly #due: Due
  /** Counts the merges that have made work. */
  #merges = 0

  constructor(host: CheckoutHost) {
    this.#host = host
    this.#order = orderOf(host.replica)
    this.#due = JSON.parse(host.replica.db.getMeta('git_checkouts') ?? '{"doubted":[]}') as Due
  }

  get hasWork(): boolean {
    return this.#due.sinceKey !== undefined || this.#due.doubted.length > 0
  }

  /** Returns whether the entries have made work. */
  received(arrived: readonly Arrived[]): boolean {
    const order = this.#order
    if (!order) return false
    const changes = new StateChanges(this.#host.tree)
    let sinceKey = Infinity
    for (const { inc, seq, ops } of arrived) {
      const window: Vector = new Map()
      widen(window, order, inc, seq)
      if (window.size === 0 || !ops.some((op) => changes.mayBeWork(op))) continue
      for (const [log, from] of window) sinceKey = Math.min(sinceKey, order.timeline.find(log, from)!.key)
    }
    if (sinceKey === Infinity) return false
    this.#due.sinceKey = Math.min(sinceKey, this.#due.sinceKey ?? Infinity)
    this.#merges++
    this.#save()
    return true
  }

  /**
   * `files` are those that a resync has created in git directories. It leaves no record of what each side had checked
   * out, so a checkout that has the index of one side and a branch of the other is listed as a conflict.
   */
  resynced(files: readonly Inode[], folders: GitFolders): void {
    const { tree } = this.#host
    const [moved, copies] = [new Set<number | undefined>(), new Map<number, number | undefined>()]
    for (const file of files.filter(({ isFile }) => isFile)) {
      const { gitDir, path } = folders.of(file.parent)!
      const repository = commonDirOf(tree, gitDir)?.ino
      if (movesCheckout(path + nameOf(tree, file))) moved.add(repository)
      if (hasConflictName(tree, file) && pathOfCopy(tree, path, file) === INDEX) copies.set(file.ino, repository)
    }
    // A write in place creates no file.
    const isRewritten = (copy: number): boolean =>
      filesOfHead(tree, tree.get(tree.get(copy)!.parent)!).some(({ version }) => logOf(version) === logOf(copy))
    for (const [copy, repository] of copies)
      if (moved.has(repository) || isRewritten(copy)) this.#due.doubted.push(copy)
    this.#save()
  }

  /** `isReady` tells whether the refs of a repository have been tidied. Work that cannot be done now stays due. */
  async settle(isReady: (repository: number) => boolean): Promise<void> {
    const { tree, replica, timers } = this.#host
    const [{ sinceKey }, merges, order] = [this.#due, this.#merges, this.#order]
    for (const ino of [...this.#due.doubted]) {
      const gitDir = tree.get(tree.get(ino)?.parent ?? 0)
      if (await this.#attempt(gitDir?.ino ?? 0, isReady, (checkout) => checkout.doubt(tree.get(ino)!)))
        this.#due.doubted = this.#due.doubted.filter((other) => other !== ino)
    }
    if (sinceKey !== undefined && order) {
      let isDone = true
      await replica.journal.whole(() => replica.journal.end())
      for (const [repository, placings] of await placingsSince(tree, order, sinceKey, slicer(8, timers))) {
        const linked = tree.get(repository) && inodeBelow(tree, tree.get(repository)!, 'worktrees')
        const gitDirs = [repository, ...[...(linked?.isDir ? entriesOf(tree, linked.ino) : [])].map(({ ino }) => ino)]
        for (const gitDir of gitDirs)
          if (!(await this.#attempt(gitDir, isReady, (one) => one.settle(new Fork(order, placings, one.own)))))
            isDone = false
      }
      if (isDone && merges === this.#merges) delete this.#due.sinceKey
    }
    this.#save()
  }

  /** Returns false if the work has to be repeated later. */
  async #attempt(
    ino: number,
    isReady: (repository: number) => boolean,
    work: (checkout: Checkout) => Promise<void>,
  ): Promise<boolean> {
    const { tree } = this.#host
    const gitDir = tree.get(ino)
    const repository = gitDir?.isDir && gitDir.nlink > 0 && commonDirOf(tree, gitDir)
    if (!repository || isInSavedVersion(tree, repository)) return true
    if (!isReady(repository.ino)) return false
    try {
      await work(new Checkout(this.#host, gitDir))
      return true
    } catch (error) {
      if (!isDfsError(error)) throw error
      return LASTING_ERRORS.some((code) => isDfsError(error, code))
    }
  }

  #save(): void {
    const { db, journal } = this.#host.replica
    const text = JSON.stringify(this.#due)
    if (text === (db.getMeta('git_checkouts') ?? '{"doubted":[]}')) return
    db.setMeta('git_checkouts', text)
    journal.touched('derived')
  }
}

/** Whether a change to this file of a git directory can make an index outdated. Conflict copies have no effect. */
function movesCheckout(path: string): boolean {
  if (path.includes(' ') || path.endsWith('.lock')) return false
  return /^(HEAD$|packed-refs$|refs\/heads\/|reftable\/)/.test(path) || OPERATIONS.includes(path.split('/')[0])
}

/** The files that say which commit a checkout is at. */
export function filesOfHead(tree: Tree, gitDir: Inode): Inode[] {
  const below = (dir: Inode, path: string): Inode[] =>
    [...entriesOf(tree, dir.ino)].flatMap(({ name, ino }) => {
      const [inode, at] = [tree.get(ino), path + name.toString('latin1')]
      if (inode?.isDir) return at === 'refs' || movesCheckout(`${at}/`) ? below(inode, `${at}/`) : []
      return inode && movesCheckout(at) ? inode : []
    })
  return [...new Set([gitDir, commonDirOf(tree, gitDir) ?? gitDir])].flatMap((dir) => below(dir, ''))
}
