/** How much of a log is here. Entries after the point at which other devices have ended it do not count. */
import type { LogName } from '../../log/log.js'
import type { SwarmHost } from '../host.js'

export interface LogHead extends LogName {
  seq: number
}

export function headsHere({ log, replica: { fencing } }: Pick<SwarmHost, 'log' | 'replica'>): LogHead[] {
  return [...log.heads()]
    .map(([inc, seq]) => ({
      incarnation: log.incarnationId(inc),
      device: log.deviceOf(inc),
      seq: Math.min(seq, fencing?.cap(inc) ?? Infinity),
    }))
    .filter(({ seq }) => seq > 0)
}

/** Whether this device has these logs up to the given positions, which are keyed by incarnation (as latin1). */
export function areHere(
  { log, replica: { fencing } }: Pick<SwarmHost, 'log' | 'replica'>,
  logs: ReadonlyMap<string, number>,
): boolean {
  return [...logs].every(([incarnation, seq]) => {
    const inc = log.find(Buffer.from(incarnation, 'latin1'))
    return inc >= 0 && log.head(inc).seq >= Math.min(seq, fencing?.cap(inc) ?? Infinity)
  })
}
