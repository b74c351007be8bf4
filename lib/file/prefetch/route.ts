/** Infers how a program goes through the tree from the files that it has read, and continues its route. */
import { ROOT_INO, type Inode } from '../../tree/inode.js'
import type { Tree } from '../../tree/tree.js'
import { ORDERS, type Listings, type Order, type Sliced } from './listings.js'

/** The inode numbers from the root down to a file or folder. */
export type Trail = readonly number[]

/** Folders at a greater depth are left out, which bounds the recursion. */
const MAX_DEPTH = 256
/** A step to the nth next entry scores 1/n. Steps follow an order if they score at least this on average. */
const ORDERED_SCORE = 0.4

/** Returns undefined if the file's folder is unknown, gone or too deep. */
export function trailOf(tree: Tree, file: Inode): Trail | undefined {
  const trail: number[] = []
  for (let at: Inode | undefined = file; at && trail.length < MAX_DEPTH; at = tree.get(at.parent)) {
    trail.push(at.ino)
    if (at.ino === ROOT_INO) return trail.reverse()
  }
  return undefined
}

/** The number of leading inodes that two trails share. */
export function sharedDepth(a: Trail, b: Trail): number {
  let depth = 0
  while (depth < a.length && a[depth] === b[depth]) depth++
  return depth
}

export interface Habit {
  /** The order that explains the steps best. */
  order: Order
  isOrdered: boolean
  /** The last two steps each went to the very next entry. */
  isInStep: boolean
}

/** Finds the order in which `trails` were read. */
export function* habitOf(listings: Listings, trails: readonly Trail[]): Sliced<Habit> {
  let best: Habit = { order: 'listed', isOrdered: false, isInStep: false }
  let bestScore = 0
  for (const order of ORDERS) {
    const gaps: number[] = []
    for (let i = 1; i < trails.length; i++) {
      const [from, to] = [trails[i - 1], trails[i]]
      const depth = sharedDepth(from, to)
      const entries = yield* listings.of(to[depth - 1], order, to[depth])
      gaps.push(entries.indexOf(to[depth]) - entries.indexOf(from[depth]))
    }
    const score = gaps.reduce((sum, gap) => sum + (gap > 0 ? 1 / gap : 0), 0) / gaps.length
    if (score <= bestScore) continue
    bestScore = score
    best = { order, isOrdered: score >= ORDERED_SCORE, isInStep: gaps.at(-1) === 1 && gaps.at(-2) === 1 }
  }
  return best
}

export interface Manner extends Habit {
  /** The program reads in more than one folder. */
  isRecursive: boolean
  /** It enters a subfolder when it meets it, like grep. Others read a folder's files first, like Python's os.walk. */
  isDepthFirst: boolean
}

/** Yields files, and undefined for each step that finds none. */
export type Files = Generator<Inode | undefined, void>

export class Route {
  readonly #tree: Tree
  readonly #listings: Listings
  readonly #manner: Manner

  constructor(tree: Tree, listings: Listings, manner: Manner) {
    this.#tree = tree
    this.#listings = listings
    this.#manner = manner
  }

  /** The files that follow `trail`, within the folder that its first `topDepth` inodes lead to. */
  *after(trail: Trail, topDepth: number, isFile = true): Files {
    const { order, isOrdered, isDepthFirst } = this.#manner
    for (let depth = trail.length - 1; depth >= topDepth; depth--) {
      const entries = yield* this.#listings.of(trail[depth - 1], order, trail[depth])
      const at = entries.indexOf(trail[depth])
      if (at < 0) return
      const later = entries.slice(at + 1)
      if (!isOrdered) yield* this.#filesFirst(later.concat(entries.slice(0, at)), depth)
      else if (isDepthFirst) yield* this.#visit(later, depth, 'both')
      else if (!isFile || depth < trail.length - 1) yield* this.#visit(later, depth, 'folders')
      else {
        yield* this.#visit(later, depth, 'files')
        // Until the program has returned from a subfolder it may be of either kind, and both get to the later ones.
        yield* this.#visit(entries, depth, 'folders')
      }
    }
  }

  *#filesFirst(entries: readonly number[], depth: number): Files {
    yield* this.#visit(entries, depth, 'files')
    yield* this.#visit(entries, depth, 'folders')
  }

  *#visit(entries: readonly number[], depth: number, what: 'files' | 'folders' | 'both'): Files {
    const { order, isOrdered, isDepthFirst, isRecursive } = this.#manner
    const descends = what !== 'files' && isRecursive && depth < MAX_DEPTH
    if (what === 'folders' && !descends) return
    for (const ino of entries) {
      const inode = this.#tree.get(ino)
      yield inode?.isFile && what !== 'folders' ? inode : undefined
      if (!inode?.isDir || !descends) continue
      const children = yield* this.#listings.of(ino, order)
      yield* isOrdered && isDepthFirst
        ? this.#visit(children, depth + 1, 'both')
        : this.#filesFirst(children, depth + 1)
    }
  }
}
