/** Tells the work after a merge (after-merge.ts) which ops were concurrent. That is known until they are final. */
import { INO_HIGH } from '../log/ops.js'
import type { Vector } from '../log/version-vector.js'
import { CausalEngine } from '../order/causal/engine.js'
import type { Timeline } from '../order/causal/timeline.js'
import type { UnsettledOps } from '../tree/merge-order.js'
import type { Replica } from './replica.js'

export interface Order {
  readonly timeline: Timeline
  readonly unsettled: UnsettledOps
  contextAt(inc: number, seq: number): Vector
}

/** Undefined if the drive's order has no concurrent ops. */
export function orderOf({ engine, applier }: Pick<Replica, 'engine' | 'applier'>): Order | undefined {
  if (!(engine instanceof CausalEngine)) return undefined
  const { unsettled } = applier.order.to
  return { timeline: engine.timeline, unsettled, contextAt: (inc, seq) => engine.contextAt(inc, seq) }
}

export function logOf(id: number): number {
  return Math.floor(id / INO_HIGH)
}

/** Whether the op `id` was made with knowledge of the op `other`. */
export function hasSeen({ timeline, unsettled }: Order, id: number, other: number): boolean {
  if (timeline.isFinal(other)) return true
  if (id === 0 || timeline.isFinal(id)) return false
  if (logOf(id) === logOf(other)) return other <= id
  // An op that is in no entry yet is this device's own.
  return unsettled.viewOf(id)?.sees(other) ?? true
}

/**
 * Extends `window`, which has the first entry to read in each log, by the entry `seq` of the log `inc`, if that has ops
 * and is concurrent with other ops. The entries that it had not seen belong to the window too, and so do the entries that
 * those had not seen, because a merge can arrive in parts. One more step leads to the start of a time apart on both sides.
 */
export function widen(window: Vector, order: Order, inc: number, seq: number): void {
  if (!order.timeline.find(inc, seq)?.count) return
  const add = ([log, from]: [number, number]): void => void window.set(log, Math.min(from, window.get(log) ?? Infinity))
  for (const unseen of firstUnseen(order, inc, seq)) {
    if ((order.contextAt(...unseen).get(inc) ?? 0) >= seq) continue
    add([inc, seq])
    add(unseen)
    for (const earlier of firstUnseen(order, ...unseen)) {
      add(earlier)
      if (earlier[0] === inc && earlier[1] < seq) firstUnseen(order, ...earlier).forEach(add)
    }
  }
}

/** The first entry of the log `inc` that has seen an entry of the window. If there is none, the next one to come. */
export function firstKnowing({ timeline, contextAt }: Order, inc: number, window: Vector): number {
  let [low, high] = [timeline.first(inc)!.seq, timeline.last(inc)!.seq + 1]
  while (low < high) {
    const middle = Math.floor((low + high) / 2)
    const context = contextAt(inc, middle)
    if (window.entries().some(([log, from]) => (context.get(log) ?? 0) >= from)) high = middle
    else low = middle + 1
  }
  return low
}

/** In each other log, the first entry with ops that an entry had not seen. */
function firstUnseen({ timeline, contextAt }: Order, inc: number, seq: number): [inc: number, seq: number][] {
  const found: [number, number][] = []
  let context: Vector | undefined
  for (const log of timeline.incarnations()) {
    if (log === inc) continue
    context ??= contextAt(inc, seq)
    let entry = timeline.find(log, Math.max((context.get(log) ?? 0) + 1, timeline.first(log)!.seq))
    while (entry?.count === 0) entry = timeline.find(log, entry.seq + 1)
    if (entry) found.push([log, entry.seq])
  }
  return found
}
