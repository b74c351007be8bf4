/** Prepares the next block that this device would mine, with as many entries as the rules allow. */
import type { Vector } from '../../log/version-vector.js'
import { encodeBlockHeader, encodeHeads, headsHashOf, type BlockHeader, type Head } from './block.js'
import type { Chain, ChainHost } from './chain.js'

/** A block that lacks its nonce. */
export interface Template {
  header: Buffer
  heads: Head[]
  work: number
  previous: Buffer
}

type Known = 'driveId' | 'incarnationId' | 'deviceOf' | 'hashAt' | 'contextOf' | 'applied'

export interface TemplateHost extends Pick<ChainHost, Known> {
  /** The local indexes of all known logs. */
  logs(): Iterable<number>
}

/** `miner` is the public key of the mining device. */
export function prepare(chain: Chain, host: TemplateHost, miner: Buffer, nowMs: number): Template {
  const { tip } = chain
  const timeMs = Math.max(Math.floor(nowMs), tip.pace.timeMs + 1)
  const heads: Vector = new Map()
  const seen: Vector = new Map()
  for (const inc of host.logs()) {
    const seq = host.applied(inc)
    seen.set(inc, seq)
    if (seq > (tip.covered.get(inc) ?? 0)) heads.set(inc, seq)
  }
  let next = chain.next(tip, heads, { timeMs }, seen)
  while (typeof next === 'string') {
    if (next === 'coins') afford(chain, host, heads)
    close(chain, host, heads)
    next = chain.next(tip, heads, { timeMs }, seen)
  }
  const named = chain.sorted(heads).map((inc) => ({
    incarnation: host.incarnationId(inc),
    seq: heads.get(inc)!,
    hash: host.hashAt(inc, heads.get(inc)!)!,
  }))
  const header: BlockHeader = {
    drive: host.driveId,
    previous: tip.hash,
    height: tip.height + 1,
    timeMs,
    miner,
    work: next.work,
    changes: next.changes,
    headsHash: headsHashOf(encodeHeads(named)),
    stamps: next.stamps,
  }
  return { header: encodeBlockHeader(header), heads: named, work: header.work, previous: tip.hash }
}

/** Leaves out the entries that have seen an entry which is left out. */
function close(chain: Chain, host: TemplateHost, heads: Vector): void {
  const { covered } = chain.tip
  const placed = (inc: number) => heads.get(inc) ?? covered.get(inc) ?? 0
  for (let isClosed = false; !isClosed;) {
    isClosed = true
    for (const [inc, seq] of heads) {
      const fits = (at: number) => [...host.contextOf(inc, at)].every(([i, s]) => i === inc || s <= placed(i))
      if (fits(seq)) continue
      isClosed = false
      // Bisect: a later entry has seen at least as much.
      let lo = covered.get(inc) ?? 0
      let hi = seq - 1
      while (lo < hi) {
        const mid = (lo + hi + 1) >>> 1
        if (fits(mid)) lo = mid
        else hi = mid - 1
      }
      lower(chain, heads, inc, lo)
    }
  }
}

function lower(chain: Chain, heads: Vector, inc: number, seq: number): void {
  if (seq <= (chain.tip.covered.get(inc) ?? 0)) heads.delete(inc)
  else heads.set(inc, seq)
}

/** Leaves out the changes that nobody can pay for. */
function afford(chain: Chain, host: TemplateHost, heads: Vector): void {
  const { covered, coins } = chain.tip
  const left = new Map<string, number>()
  const ownerOf = (inc: number) => host.deviceOf(inc).toString('hex')
  const paid = new Map<number, number>()
  const builders: number[] = []
  for (const inc of chain.sorted(heads)) {
    const owner = ownerOf(inc)
    let budget = left.get(owner) ?? coins.get(owner) ?? 0
    let seq = covered.get(inc) ?? 0
    let cost = 0
    for (const last = heads.get(inc)!; seq < last; seq++) {
      const next = chain.costAt(inc, seq + 1)
      if (next > 0 && next > budget) break
      budget -= next
      cost += next
    }
    left.set(owner, budget)
    paid.set(inc, seq)
    if (cost > 0 && seq === heads.get(inc)) builders.push(inc)
  }
  for (const [inc, seq] of paid) {
    if (seq === heads.get(inc)) continue
    const built = builders.map((b) =>
      ownerOf(b) === ownerOf(inc) ? 0 : (host.contextOf(b, heads.get(b)!).get(inc) ?? 0),
    )
    const to = Math.max(seq, ...built)
    // If `to` covers all entries, the rules refused them for another reason. Then keep only those that are paid for.
    lower(chain, heads, inc, to < heads.get(inc)! ? to : seq)
  }
}
