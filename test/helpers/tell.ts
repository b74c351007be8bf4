import type { Drive } from '../../lib/drive.js'

/** Delivers the entries that `from` has written and `to` lacks, without their content. */
export async function tell(from: Drive, to: Drive): Promise<void> {
  await from.sync()
  from.journal.commit()
  const inc = from.journal.incarnation
  const log = { incarnation: from.log.incarnationId(inc), device: from.device.publicKey }
  for (let seq = (to.engine.has().get(to.log.find(log.incarnation)) ?? 0) + 1; seq <= from.log.head(inc).seq;) {
    const entries = from.log.stored(inc, seq, 1 << 20)
    const verdict = await to.inbox.deliver(log, seq, entries)
    if (verdict.then) throw new Error(`entries from ${seq} on: ${JSON.stringify(verdict)}`)
    seq += entries.length
  }
}
