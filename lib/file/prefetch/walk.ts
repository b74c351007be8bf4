/**
 * A program that reads one file after another, and the guesses at what it reads next.
 *
 * Guesses are paid for with credit. A file that was guessed and is then read (a hit) earns more than it cost, so the
 * walk speeds up while it is right. A file that was not guessed (a miss) earns half as much as the miss before it, so
 * the walk stops when it is wrong.
 */
import { ELSEWHERE } from '../../store/chunk-table.js'
import type { Inode } from '../../tree/inode.js'
import type { ReadExtent } from '../../tree/rows.js'
import { BoundedMap } from '../../util/bounded-map.js'
import type { Guesser, GuesserHost } from './guesser.js'
import { habitOf, Route, sharedDepth, type Files, type Trail } from './route.js'

/** The order, and how much of a file is read, are inferred from this many files. */
const RECENT_FILES = 8
/** The first credit, in units of what a round trip is worth. */
const FIRST_ROUND_TRIPS = 4
/** What a guessed file costs at least. It bounds the number of requests. */
const MIN_FILE_BYTES = 8 << 10
/** What it costs to look at an entry. It bounds the search in a tree that is mostly on this device. */
const LOOK_BYTES = 32
/** How much is guessed of a file if the program reads whole files. Read-ahead within the file fetches the rest. */
const MIN_WHOLE_BYTES = 256 << 10
const MAX_WHOLE_BYTES = 4 << 20
const MAX_EXTENTS = 256
const MAX_GUESSED_FILES = 4096
/** This many files after the end of the scope are noted, out of the next EXIT_STEPS entries. */
const EXITS = 4
const EXIT_STEPS = 1024
/** A walk spreads to other folders only if the program gets there within this time, unlike a person. */
const PROMPT_MS = 1000

interface Visit {
  readonly trail: Trail
  readonly size: number
  /** How many bytes were read from the start of the file. */
  reach: number
}

export class Walk implements Guesser {
  lastReadMs = 0
  readonly #host: GuesserHost
  readonly #recent = new BoundedMap<number, Visit>(RECENT_FILES)
  #last: Trail
  /** The folder that holds the files that were read. Nothing outside of it is fetched. */
  #scope: Trail
  #isRecursive = false
  #isDepthFirst = false
  #hasHit = false
  /** Misses since the last hit. */
  #misses = 0
  #creditBytes: number
  /** The cost of each file that was guessed and has not been read. */
  readonly #guessed = new BoundedMap<number, number>(MAX_GUESSED_FILES)
  /** Those of them that the program has not passed, in the expected order. */
  readonly #ahead = new Map<number, number>()
  #aheadBytes = 0
  /** The files that would be next if the scope were larger. A read of one of them shows that it is. */
  readonly #exits = new Set<number>()
  #files: Files | undefined
  /** The route is being inferred, which costs no credit. */
  #isLearning = false
  /** Extents of the file that was guessed last, in reverse. */
  #extents: ReadExtent[] = []

  constructor(host: GuesserHost, first: Inode, trail: Trail) {
    this.#host = host
    this.#last = trail
    this.#scope = trail.slice(0, -1)
    this.#creditBytes = this.#firstCreditBytes
    this.#recent.set(first.ino, { trail, size: first.size, reach: 0 })
  }

  isReading(ino: number): boolean {
    return this.#recent.has(ino)
  }

  hasGuessed(ino: number): boolean {
    return this.#guessed.has(ino)
  }

  /** How close a file is to this walk; 0 if it does not belong to it. */
  closeness(trail: Trail, nowMs: number): number {
    const isPrompt = nowMs - this.lastReadMs < PROMPT_MS
    const mayJoin = this.#hasHit
      ? this.#isInScope(trail) || (isPrompt && this.#exits.has(trail.at(-1)!))
      : isPrompt || trail.at(-2) === this.#last.at(-2)
    return mayJoin ? sharedDepth(this.#last, trail) : 0
  }

  /** Notes that a file for which `isReading` holds was read from its start up to `reach`. */
  reached(ino: number, reach: number): void {
    const visit = this.#recent.get(ino)!
    visit.reach = Math.max(visit.reach, reach)
  }

  /** How far the program is expected to read this file, if it reads only the heads of files. Otherwise 0. */
  headBytes(ino: number): number {
    const others = [...this.#recent].filter(([other]) => other !== ino).map(([, visit]) => visit)
    return others.some(({ reach, size }) => reach < size) ? Math.max(...others.map(({ reach }) => reach)) : 0
  }

  /** The program reads a file for which `hasGuessed` holds. */
  hit(file: Inode, trail: Trail | undefined): void {
    this.#earn(2 * this.#guessed.get(file.ino)! + this.#host.roundTripWorthBytes)
    this.#guessed.delete(file.ino)
    this.#misses = 0
    for (const [ino, bytes] of this.#ahead) {
      if (!this.#ahead.has(file.ino)) break
      this.#ahead.delete(ino)
      this.#aheadBytes -= bytes
    }
    // The trail of a file with several names may lead to another one.
    if (!trail || !this.#isInScope(trail)) trail = [...this.#last.slice(0, -1), file.ino]
    const previous = this.#last
    this.#visit(file, trail)
    if (this.#hasHit) return
    // Earlier files may have been read by unrelated programs. Only this step is known to be part of a pattern.
    this.#hasHit = true
    this.#setScope([previous])
    this.#restart()
  }

  /** The program has to wait for a file that was not guessed. Guessing continues from there. */
  miss(file: Inode, trail: Trail): void {
    this.#visit(file, trail)
    if (!this.#hasHit) this.#setScope(this.#trails.slice(-3))
    else {
      this.#isRecursive ||= trail.at(-2) !== this.#scope.at(-1)
      // Another program may have happened to read one of the exits.
      if (!this.#isInScope(trail)) this.#creditBytes = Math.min(this.#creditBytes, this.#firstCreditBytes)
      this.#scope = trail.slice(0, sharedDepth(this.#scope, trail))
    }
    this.#earn((this.#host.roundTripWorthBytes + this.#bytesToGuess(file)) / 2 ** this.#misses++)
    this.#extents = []
    // Two files in different folders are no pattern yet.
    if (this.#recent.size > 2 || !this.#isRecursive) this.#restart()
  }

  next(): ReadExtent | 'working' | 'idle' {
    const extent = this.#extents.pop()
    if (extent) return extent
    if (!this.#files) return 'idle'
    if (!this.#isLearning) {
      if (this.#creditBytes <= 0 || this.#aheadBytes >= this.#host.horizonBytes) return 'idle'
      this.#creditBytes -= LOOK_BYTES
    }
    const { done, value } = this.#files.next()
    if (done) this.#files = undefined
    else if (value) this.#guess(value)
    return 'working'
  }

  get #firstCreditBytes(): number {
    return FIRST_ROUND_TRIPS * this.#host.roundTripWorthBytes
  }

  get #trails(): Trail[] {
    return [...this.#recent.values()].map(({ trail }) => trail)
  }

  #isInScope(trail: Trail): boolean {
    return sharedDepth(this.#scope, trail) === this.#scope.length
  }

  /** Sets the scope to the smallest folder that holds the last file and those at `trails`. */
  #setScope(trails: readonly Trail[]): void {
    const folder = this.#last.slice(0, -1)
    this.#scope = folder.slice(0, Math.min(...trails.map((trail) => sharedDepth(trail, folder))))
    this.#isRecursive = trails.some((trail) => trail.at(-2) !== folder.at(-1))
  }

  #restart(): void {
    this.#ahead.clear()
    this.#aheadBytes = 0
    this.#isLearning = true
    this.#files = this.#predict(this.#last)
  }

  #earn(bytes: number): void {
    this.#creditBytes = Math.min(this.#host.horizonBytes, this.#creditBytes + bytes)
  }

  #visit(file: Inode, trail: Trail): void {
    const hasReturned = trail.length < this.#last.length && sharedDepth(this.#last, trail) === trail.length - 1
    if (hasReturned) this.#isDepthFirst = true
    this.#last = trail
    this.#recent.set(file.ino, { trail, size: file.size, reach: 0 })
  }

  *#predict(from: Trail): Files {
    const { tree, listings } = this.#host
    const habit = yield* habitOf(listings, this.#trails)
    this.#isLearning = false
    // A program that reads in order gets guesses even where those for an earlier program have missed.
    if (habit.isInStep) this.#creditBytes = Math.max(this.#creditBytes, this.#host.roundTripWorthBytes)
    const manner = { ...habit, isRecursive: this.#isRecursive, isDepthFirst: this.#isDepthFirst }
    yield* new Route(tree, listings, manner).after(from, this.#scope.length)
    this.#exits.clear()
    if (!habit.isOrdered) return
    let steps = 0
    for (const file of new Route(tree, listings, { ...manner, isRecursive: true }).after(this.#scope, 1, false)) {
      if (file) this.#exits.add(file.ino)
      if (this.#exits.size === EXITS || ++steps === EXIT_STEPS) return
      yield
    }
  }

  #bytesToGuess(file: Inode): number {
    const head = this.headBytes(this.#last.at(-1)!)
    const longest = Math.max(...[...this.#recent.values()].map(({ reach }) => reach))
    // Like tail, the program does not read files from their start.
    if (longest === 0) return 0
    const bytes = head || Math.max(MIN_WHOLE_BYTES, 4 * longest)
    return Math.min(file.size, bytes, MAX_WHOLE_BYTES, this.#host.horizonBytes / 2)
  }

  #guess(file: Inode): void {
    const length = this.#bytesToGuess(file)
    if (length === 0 || this.#recent.has(file.ino) || this.#ahead.has(file.ino)) return
    let bytes = this.#guessed.get(file.ino)
    const extents = this.#host.tree.rows.extents(file.ino, 0, length, MAX_EXTENTS)
    if (bytes === undefined && !extents.some(({ seg }) => seg === ELSEWHERE)) return
    this.#extents = extents.filter((extent) => this.#host.isMissing(extent)).reverse()
    const missingBytes = this.#extents.reduce((sum, { clen }) => sum + clen, 0)
    const cost = bytes === undefined ? Math.max(MIN_FILE_BYTES, missingBytes) : missingBytes
    this.#creditBytes -= cost
    bytes = (bytes ?? 0) + cost
    this.#guessed.set(file.ino, bytes)
    this.#ahead.set(file.ino, bytes)
    this.#aheadBytes += bytes
  }
}
