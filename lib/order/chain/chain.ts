/**
 * This device's view of the chain: which blocks are valid, which branch is the main one, and the height of each entry.
 *
 * Blocks are ops in the logs of their miners, so they are replicated and stored like any entry, and may be missing like
 * one. The context of a block's entry says what its miner had seen. Validity follows from the logs alone, so all
 * devices agree on it.
 *
 * A block is valid if
 * - its parent is a valid block that its entry had seen, its time is later, and it has at least the required work;
 * - it forks at most MAX_FORK blocks below the tip of the best branch that its entry had seen;
 * - it places only entries that its entry had seen, without gaps in a log, and after all entries that these had seen;
 * - the devices that wrote those entries can pay (`#pay`).
 *
 * Invariants: every node except `#base` has a node as its parent; the tables and the tree reflect `#tip`; the entries
 * that `#base` places are final.
 */
import { isDfsError } from '../../errors.js'
import type { Op, StampOp } from '../../log/ops.js'
import type { Vector } from '../../log/version-vector.js'
import { firstIndex } from '../../util/search.js'
import { type Block, type Head, openBlock } from './block.js'
import { branch, fork, heaviest, keyOf, type ChainState, type Node } from './node.js'
import { costOf, firstPace, genesisOf, isChange, paceWith, parseChain, workAfter, type ChainSettings } from './rules.js'
import { rootOf } from './stamps.js'
import type { ChainTables } from './tables.js'

/** Tolerated clock skew. A block dated further in the future is considered only when its time has come. */
export const AHEAD_MS = 120_000
/** How far back a miner may fork from a branch that it has seen. Honest miners do so only if their clocks differ. */
const MAX_FORK = 10
/**
 * A block that is this deep on all devices is final. An idle drive reaches this depth within hours, and then frees
 * deleted data.
 */
export const FINAL_DEPTH = 20

/** What the chain needs to know of an entry. */
interface EntryInfo {
  cost: number
  changes: number
  stamps: StampOp[]
  hasRecords: boolean
  end: number
}

export interface ChainHost {
  readonly driveId: Buffer
  readonly order: string
  find(incarnation: Buffer): number
  incarnationId(inc: number): Buffer
  deviceOf(inc: number): Buffer
  hashAt(inc: number, seq: number): Buffer | undefined
  ops(inc: number, seq: number): Op[]
  /** Counter of the first op of an entry that may still be reordered. */
  firstOp(inc: number, seq: number): number
  /** The context of an entry that may still be reordered. */
  contextOf(inc: number, seq: number): Vector
  applied(inc: number): number
  /** Milliseconds since 1970. */
  nowMs(): number
}

/** Why a block was rejected, for tests and diagnostics. */
export type Refusal =
  | 'forged'
  | 'other drive'
  | 'unknown parent'
  | 'unseen'
  | 'backdated'
  | 'work'
  | 'fork'
  | 'entries'
  | 'coins'
  | 'stamps'

export class Chain {
  readonly settings: ChainSettings
  readonly #p: ChainHost
  readonly #tables: ChainTables
  /** By hash (latin1). */
  readonly #nodes = new Map<string, Node>()
  readonly #infos = new Map<number, Map<number, EntryInfo>>()
  #base: Node
  #tip: Node
  /** The heights of the entries that `#tip` places: for each log, the last entry at each height, ascending. */
  readonly #places = new Map<number, { seq: number; height: number }[]>()
  /** The number of rejected blocks, by reason. */
  readonly refused: Partial<Record<Refusal, number>> = {}
  /** Depth of the deepest reorganisation so far, and how many there were. */
  deepest = 0
  reorganised = 0
  /** The number of entries applied so far. */
  taken = 0

  constructor(host: ChainHost, tables: ChainTables) {
    this.#p = host
    this.#tables = tables
    this.settings = parseChain(host.order)
    this.#base = this.#tip = this.#genesis()
    this.reload()
  }

  #genesis(): Node {
    return {
      block: undefined,
      hash: genesisOf(this.#p.driveId, this.#p.order),
      height: 0,
      parent: undefined,
      inc: 0,
      seq: 0,
      context: new Map(),
      covered: new Map(),
      coins: new Map(),
      pace: firstPace(this.settings),
      total: 0,
    }
  }

  /** Reloads the tables, as needed after a snapshot was imported. */
  reload(): void {
    this.#nodes.clear()
    this.#places.clear()
    const genesis = this.#genesis()
    this.#base = this.#tip = genesis
    let isFirst = true
    for (const row of this.#tables.nodes()) {
      const block = openBlock(row.bytes)
      const parent =
        this.#nodes.get(keyOf(block.previous)) ?? (block.previous.equals(genesis.hash) ? genesis : undefined)
      const node: Node = { ...row, block, hash: block.hash, height: block.height, parent }
      // Rows are sorted by height, so the first one is either final or a child of the genesis node.
      if (isFirst) this.#base = parent ?? node
      isFirst = false
      this.#nodes.set(keyOf(node.hash), node)
      if (row.isMain) this.#tip = node
    }
    if (this.#base.block === undefined) this.#nodes.set(keyOf(genesis.hash), genesis)
    if (this.#tip === genesis) this.#tip = this.#base
    for (const node of branch(this.#base, this.#tip)) this.#addPlaces(node)
  }

  get tip(): Node {
    return this.#tip
  }
  get base(): Node {
    return this.#base
  }
  get nodes(): Iterable<Node> {
    return this.#nodes.values()
  }

  #placesOf(inc: number): { seq: number; height: number }[] {
    let list = this.#places.get(inc)
    if (!list) this.#places.set(inc, (list = []))
    return list
  }

  #addPlaces({ covered, parent, height }: Node): void {
    for (const [inc, seq] of covered) if (seq !== parent!.covered.get(inc)) this.#placesOf(inc).push({ seq, height })
  }

  /** The height of an entry that may still be reordered, or undefined if it is in no block. */
  heightOf(inc: number, seq: number): number | undefined {
    const list = this.#places.get(inc)
    if (!list || list.length === 0 || list[list.length - 1].seq < seq) return undefined
    return list[firstIndex(list, (place) => place.seq >= seq)].height
  }

  // --- incoming entries and blocks --------------------------------------------

  /** Called after an entry was applied. All entries that it had seen were applied before it. */
  took(inc: number, seq: number, ops: readonly Op[], context: Vector): void {
    this.#note(inc, seq, ops)
    this.taken++
    for (const op of ops) {
      if (op.type !== 'block') continue
      const node = this.judge(op.bytes, inc, seq, context)
      if (typeof node === 'string') this.refused[node] = (this.refused[node] ?? 0) + 1
      else if (!this.#nodes.has(keyOf(node.hash))) {
        this.#nodes.set(keyOf(node.hash), node)
        this.#tables.add(node, op.bytes)
      }
    }
  }

  #note(inc: number, seq: number, ops: readonly Op[]): EntryInfo {
    let list = this.#infos.get(inc)
    if (!list) this.#infos.set(inc, (list = new Map<number, EntryInfo>()))
    const info: EntryInfo = {
      cost: ops.reduce((sum, op) => sum + costOf(op, this.settings), 0),
      changes: ops.filter(isChange).length,
      stamps: ops.filter((op) => op.type === 'stamp'),
      hasRecords: ops.some((op) => op.type === 'record'),
      end: ops.length,
    }
    list.set(seq, info)
    return info
  }

  #infoOf(inc: number, seq: number): EntryInfo {
    return this.#infos.get(inc)?.get(seq) ?? this.#note(inc, seq, this.#p.ops(inc, seq))
  }

  costAt(inc: number, seq: number): number {
    return this.#infoOf(inc, seq).cost
  }

  /** Validates a block in entry `seq` of a log. Returns its node, or the reason for rejecting it. */
  judge(bytes: Buffer, inc: number, seq: number, context: Vector): Node | Refusal {
    let block: Block
    try {
      block = openBlock(bytes)
    } catch (e) {
      if (!isDfsError(e)) throw e
      return 'forged'
    }
    if (!block.drive.equals(this.#p.driveId)) return 'other drive'
    // A block is valid only in its miner's log. In another log, the context would not say what the miner had seen.
    if (!block.miner.equals(this.#p.deviceOf(inc))) return 'forged'
    const known = this.#nodes.get(keyOf(block.hash))
    if (known) return known
    const parent = this.#nodes.get(keyOf(block.previous))
    if (!parent || block.height !== parent.height + 1) return 'unknown parent'
    const hasSeen = (i: number, s: number) => (i === inc ? s < seq : (context.get(i) ?? 0) >= s)
    if (parent.block && !hasSeen(parent.inc, parent.seq)) return 'unseen'
    if (block.timeMs <= parent.pace.timeMs) return 'backdated'
    const best = heaviest(this.#nodes.values(), (n) => n.block === undefined || hasSeen(n.inc, n.seq)) ?? parent
    if (best.height - fork(best, parent).height > MAX_FORK) return 'fork'
    const heads = this.#heads(block.heads, parent, hasSeen)
    if (!heads) return 'entries'
    const state = this.next(parent, heads, block, new Map(context).set(inc, seq - 1))
    if (typeof state === 'string') return state
    if (state.changes !== block.changes) return 'entries'
    // Extra work is allowed: changes may have arrived between mining a block for an idle drive and publishing it.
    if (block.work < state.work) return 'work'
    if (!state.stamps.equals(block.stamps)) return 'stamps'
    return {
      ...state.state,
      total: parent.total + block.work,
      block,
      hash: block.hash,
      height: block.height,
      parent,
      inc,
      seq,
      context,
    }
  }

  /** Returns the heads by local index, or undefined if the block may not place them. */
  #heads(heads: readonly Head[], parent: Node, hasSeen: (inc: number, seq: number) => boolean): Vector | undefined {
    const out: Vector = new Map()
    for (const { incarnation, seq, hash } of heads) {
      const inc = this.#p.find(incarnation)
      if (inc < 0 || out.has(inc) || seq <= (parent.covered.get(inc) ?? 0) || !hasSeen(inc, seq)) return undefined
      const here = this.#p.hashAt(inc, seq)
      if (here && !here.equals(hash)) return undefined
      out.set(inc, seq)
    }
    return out
  }

  /**
   * Computes the state after a block that places `heads` on top of `parent`. `seen`: all entries that its miner has.
   */
  next(
    parent: Node,
    heads: Vector,
    block: { timeMs: number },
    seen: Vector,
  ):
    | {
        state: ChainState
        work: number
        changes: number
        stamps: Buffer
      }
    | 'entries'
    | 'coins' {
    const covered = new Map(parent.covered)
    for (const [inc, seq] of heads) covered.set(inc, seq)
    let changes = 0
    const stamps: Buffer[] = []
    const costs = new Map<number, number>()
    for (const inc of this.sorted(heads)) {
      const seq = heads.get(inc)!
      for (const [i, s] of this.#p.contextOf(inc, seq)) if (i !== inc && (covered.get(i) ?? 0) < s) return 'entries'
      let cost = 0
      for (let at = (parent.covered.get(inc) ?? 0) + 1; at <= seq; at++) {
        const info = this.#infoOf(inc, at)
        cost += info.cost
        changes += info.changes
        for (const { stamp } of info.stamps) stamps.push(stamp)
      }
      costs.set(inc, cost)
    }
    const coins = this.#pay(parent, heads, costs)
    if (!coins) return 'coins'
    // A miner is rewarded only when another block follows its block.
    const { block: before } = parent
    if (before) {
      const miner = before.miner.toString('hex')
      coins.set(
        miner,
        (coins.get(miner) ?? 0) +
          (before.changes > 0 ? this.settings.MinedCoinsPerOpBlock : this.settings.MinedCoinsPerNoOpBlock),
      )
    }
    const presses = changes > 0 || this.#leaves(covered, seen)
    const work = workAfter(parent.pace, presses, this.settings)
    return {
      state: {
        covered,
        coins,
        pace: paceWith(parent.pace, presses, block.timeMs, this.settings),
        total: parent.total + work,
      },
      work,
      changes,
      stamps: rootOf(stamps),
    }
  }

  /** Whether the block leaves out changes that its miner has seen, which happens if nobody can pay for them. */
  #leaves(covered: Vector, seen: Vector): boolean {
    for (const [inc, seq] of seen) {
      for (let at = seq; at > (covered.get(inc) ?? 0); at--) if (this.#infoOf(inc, at).changes > 0) return true
    }
    return false
  }

  /** Sorts the logs in an order that is the same on all devices. */
  sorted(heads: Vector): number[] {
    return [...heads.keys()].sort((a, b) => Buffer.compare(this.#p.incarnationId(a), this.#p.incarnationId(b)))
  }

  /**
   * Charges the devices for their entries. The entries of a device that cannot pay are placed only as far as paying
   * devices have built on them, because the changes of those devices would otherwise wait forever. The device then owes
   * the coins.
   */
  #pay(parent: Node, heads: Vector, costs: ReadonlyMap<number, number>): Map<string, number> | undefined {
    const coins = new Map(parent.coins)
    const owed = new Map<string, number>()
    const ownerOf = (inc: number) => this.#p.deviceOf(inc).toString('hex')
    for (const [inc, cost] of costs) if (cost > 0) owed.set(ownerOf(inc), (owed.get(ownerOf(inc)) ?? 0) + cost)
    const canPay = (device: string) => (coins.get(device) ?? 0) >= (owed.get(device) ?? 0)
    const builders = [...heads].filter(([inc]) => costs.get(inc)! > 0 && canPay(ownerOf(inc)))
    for (const [inc, seq] of heads) {
      if (costs.get(inc)! === 0 || canPay(ownerOf(inc))) continue
      if (!builders.some(([i, s]) => (this.#p.contextOf(i, s).get(inc) ?? 0) >= seq)) return undefined
    }
    for (const [device, cost] of owed) coins.set(device, (coins.get(device) ?? 0) - cost)
    return coins
  }

  // --- choosing the main branch ------------------------------------------------

  /** The best tip at present: the most work wins, then the lower hash. Final blocks are never abandoned. */
  best(nowMs = this.#p.nowMs()): Node {
    return heaviest(this.#nodes.values(), (n) => (n.block?.timeMs ?? 0) <= nowMs + AHEAD_MS) ?? this.#tip
  }

  /**
   * Switches to the best branch. Returns the height above which entries may have moved, or undefined if nothing has
   * changed.
   */
  advance(): number | undefined {
    const best = this.best()
    if (best === this.#tip) return undefined
    const from = fork(this.#tip, best)
    const depth = this.#tip.height - from.height
    // Usually the new block extends the tip, and there is nothing to remove.
    if (depth > 0) {
      this.reorganised++
      this.deepest = Math.max(this.deepest, depth)
      this.#cut(from.height)
    }
    for (const node of branch(from, best)) this.#connect(node)
    this.#tip = best
    return from.height
  }

  /** Removes all placements above `height`. */
  #cut(height: number): void {
    for (const list of this.#places.values()) {
      while (list.length > 0 && list[list.length - 1].height > height) list.pop()
    }
    this.#tables.cut(height)
  }

  #connect(node: Node): void {
    const { height, block } = node
    this.#tables.connect(node)
    this.#addPlaces(node)
    const heads: Vector = new Map(block!.heads.map((h) => [this.#p.find(h.incarnation), h.seq]))
    let stamps = 0
    for (const inc of this.sorted(heads)) {
      const seq = heads.get(inc)!
      const from = (node.parent!.covered.get(inc) ?? 0) + 1
      this.#tables.place(inc, this.#p.firstOp(inc, seq) + this.#infoOf(inc, seq).end, seq, height)
      for (let at = from; at <= seq; at++) {
        const info = this.#infoOf(inc, at)
        for (const op of info.stamps) this.#tables.stamp(op, height, stamps++)
        if (!info.hasRecords) continue
        const first = this.#p.firstOp(inc, at)
        this.#p.ops(inc, at).forEach((op, i) => {
          if (op.type === 'record') this.#tables.records.apply(op, inc, first + i, height)
        })
      }
    }
  }

  /**
   * The height up to which the main branch is so deep on all devices that none of them can abandon it. `members`: the
   * entries acknowledged by each device that finality waits for.
   */
  finalHeight(members: readonly Vector[]): number {
    let height = this.#tip.height
    let least = Infinity
    for (const seen of members) {
      const best = this.#bestOf(seen)
      height = Math.min(height, Math.min(best.height - FINAL_DEPTH, fork(best, this.#tip).height))
      least = Math.min(least, best.total)
    }
    // Stay below any branch that some device may still consider the best.
    const main = new Set<Node>()
    for (let n: Node | undefined = this.#tip; n; n = n.parent) main.add(n)
    for (let node of this.#nodes.values()) {
      if (node.total < least || main.has(node)) continue
      while (node.parent && !main.has(node)) node = node.parent
      height = Math.min(height, node.height)
    }
    return height
  }

  /** The height up to which a device that had the entries `seen` followed the main branch. */
  knownHeight(seen: Vector): number {
    return fork(this.#bestOf(seen), this.#tip).height
  }

  #bestOf(seen: Vector): Node {
    return heaviest(this.#nodes.values(), (n) => n.block === undefined || (seen.get(n.inc) ?? 0) >= n.seq) ?? this.#base
  }

  /** Marks all entries up to a height as final, and forgets the branches that fork below it. */
  settle(height: number): void {
    if (height <= this.#base.height) return
    let base = this.#tip
    while (base.height > height) base = base.parent!
    const stays = new Set<Node>([base])
    for (const node of [...this.#nodes.values()].sort((a, b) => a.height - b.height)) {
      if (node.parent && stays.has(node.parent)) stays.add(node)
    }
    const final = new Set<Node>()
    for (let node = base.parent; node; node = node.parent) final.add(node)
    for (const [key, node] of this.#nodes) {
      if (stays.has(node)) continue
      this.#nodes.delete(key)
      if (final.has(node)) this.#tables.finish(node)
      else this.#tables.forget(node)
    }
    base.parent = undefined
    this.#base = base
    for (const [inc, list] of this.#places) {
      while (list.length > 0 && list[0].height <= height) list.shift()
      const infos = this.#infos.get(inc)
      const covered = base.covered.get(inc) ?? 0
      if (infos) for (const seq of infos.keys()) if (seq <= covered) infos.delete(seq)
    }
    this.#tables.records.settle(base.height)
  }
}
