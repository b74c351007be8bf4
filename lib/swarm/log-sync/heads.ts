/** What is here of each log, as far as it counts: nothing behind the end of one that others have ended. */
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

/** Whether so much of these logs is here, by their incarnations (as latin1). */
export function areHere(
  { log, replica: { fencing } }: Pick<SwarmHost, 'log' | 'replica'>,
  logs: ReadonlyMap<string, number>,
): boolean {
  return [...logs].every(([incarnation, seq]) => {
    const inc = log.find(Buffer.from(incarnation, 'latin1'))
    return inc >= 0 && log.head(inc).seq >= Math.min(seq, fencing?.cap(inc) ?? Infinity)
  })
}
