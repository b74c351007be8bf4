/** Positions in the logs of a drive, in a form that all devices understand. */
import type { Log } from '../log/log.js'
import type { Replica } from '../replica/replica.js'
import type { HeldLog } from '../swarm/messages.js'

/** The number of entries of each log, by its incarnation in Latin-1. */
export type Position = ReadonlyMap<string, number>

export const idOf = ({ incarnation }: Pick<HeldLog, 'incarnation'>): string => incarnation.toString('latin1')

export function positionOf(heads: readonly HeldLog[]): Map<string, number> {
  return new Map(heads.map((head) => [idOf(head), head.seq]))
}

export function covers(position: Position, other: Position): boolean {
  return [...other].every(([id, seq]) => (position.get(id) ?? 0) >= seq)
}

export function headsOf(log: Log): HeldLog[] {
  return [...log.heads().keys()]
    .sort((a, b) => a - b)
    .flatMap((inc) => {
      const { seq, hash, first } = log.head(inc)
      return seq > 0 ? { incarnation: log.incarnationId(inc), device: log.deviceOf(inc), first, seq, hash } : []
    })
}

export function entryCount(log: Log): number {
  return [...log.heads().values()].reduce((sum, seq) => sum + seq, 0)
}

/** Whether this device has another entry in that place. An entry whose hash it has dropped is final, and counts as equal. */
export function differs(log: Log, { incarnation, seq, hash }: Pick<HeldLog, 'incarnation' | 'seq' | 'hash'>): boolean {
  const inc = log.find(incarnation)
  const own = inc < 0 ? undefined : (log.hashAt(inc, seq) ?? log.dropped.get(inc, seq))
  return own !== undefined && !own.equals(hash.subarray(0, own.length))
}

/** Whether this device lacks entries up to `seq`, not counting those after the end of an ended log. */
export function lacks({ log, fencing, removedLogs }: Replica, head: HeldLog, seq = head.seq): boolean {
  const inc = log.find(head.incarnation)
  return log.head(inc).seq < Math.min(seq, inc < 0 ? removedLogs.endOf(head) : fencing.cap(inc))
}
