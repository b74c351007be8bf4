/** Cuts log entries into bundles, and hands the entries of a bundle to the inbox. */
import { activity } from '../faults/activity.js'
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import { entryHash, headerIn } from '../log/entry.js'
import type { Log } from '../log/log.js'
import type { Giver } from '../replica/inbox.js'
import { entryBytes, type HeldLog, type SignedEntry } from '../swarm/messages.js'
import { untilAborted } from '../util/until-aborted.js'
import { nextTurn } from '../util/wait.js'
import type { Run } from './formats.js'
import type { MailboxHost } from './host.js'
import { differs, idOf, positionOf, type Position } from './positions.js'

export const BUNDLE_BYTES = knob('bundles.BUNDLE_BYTES', 4 << 20, 2048)
/** Entries are read, and verified, in steps of this size. */
const STEP_BYTES = knob('bundles.STEP_BYTES', 128 << 10, 256)
/** One attempt can reveal a log, and the next vouch for it, before any entry is applied. */
const IDLE_ATTEMPTS = 4

/** The entries of a log after `from`, up to its head, as far as they have not been dropped. */
export function* entriesOf(log: Log, head: HeldLog, from: number): Generator<SignedEntry, undefined> {
  const inc = log.find(head.incarnation)
  for (let seq = from; seq < head.seq && seq + 1 >= log.head(inc).first;) {
    const entries = log.stored(inc, seq + 1, STEP_BYTES.value).slice(0, head.seq - seq)
    if (entries.length === 0) return
    seq += entries.length
    yield* entries
  }
}

/** The next bundle after `from`. An entry is never in an earlier bundle than one that it has seen. */
export async function cutBundle(
  log: Log,
  heads: readonly HeldLog[],
  from: Position,
  roomBytes: number,
): Promise<{ runs: Run[]; to: Position }> {
  const [to, last, pause] = [new Map(from), positionOf(heads), slicer()]
  const cursors = heads.map((head) => {
    const seq = from.get(idOf(head)) ?? 0
    const hash = seq === 0 ? Buffer.alloc(32) : log.hashAt(log.find(head.incarnation), seq)
    if (!hash) throw fail('EBUSY', 'the log has changed while it was being posted; try again')
    const rest = entriesOf(log, head, seq)
    return { run: { ...head, seq, hash, entries: [] as SignedEntry[] }, rest, next: rest.next().value }
  })
  const isReady = ({ signed }: SignedEntry): boolean => {
    const { context, incarnations } = headerIn(signed)
    return context.every(([i, seq]) => {
      const id = incarnations[i].toString('latin1')
      return (to.get(id) ?? 0) >= Math.min(seq, last.get(id) ?? 0)
    })
  }
  for (let bytes = 0, before = -1; bytes > before;) {
    before = bytes
    for (const cursor of cursors) {
      const { run, rest } = cursor
      for (; cursor.next && bytes < BUNDLE_BYTES.value && isReady(cursor.next); cursor.next = rest.next().value) {
        if (bytes + entryBytes(cursor.next) > roomBytes) break
        bytes += entryBytes(cursor.next)
        to.set(idOf(run), run.seq + run.entries.push(cursor.next))
        await pause()
      }
    }
  }
  return { runs: cursors.map(({ run }) => run), to }
}

/** Resolves when the inbox has applied as many of the entries as it can. */
export async function deliverBundle(
  host: MailboxHost,
  runs: readonly Run[],
  signal: AbortSignal,
  mayContinue: () => boolean,
): Promise<void> {
  const { log, inbox, replica, tasks, timers } = host
  const giver = giverOf(host, runs)
  const pending = new Map<Run, Promise<unknown>>()
  const deliver = async (run: Run): Promise<void> => {
    const has = log.head(log.find(run.incarnation)).seq
    let roomBytes = Math.max(STEP_BYTES.value, inbox.wantedBytes)
    const rest = has < run.seq ? [] : run.entries.slice(has - run.seq)
    const step = rest.filter((entry, i) => (roomBytes -= entryBytes(entry)) > 0 || i === 0)
    // This device's own log comes back only over a link, which holds new writes back meanwhile.
    if (step.length === 0 || log.find(run.incarnation) === replica.journal.incarnation) return
    const { accepted } = await activity.during('receiving', () => inbox.deliver(run, has + 1, step, giver))
    if (accepted > has) replica.heard(run.device)
  }
  for (let idle = 0; idle < IDLE_ATTEMPTS && mayContinue();) {
    const before = appliedOf(log, runs)
    for (const run of runs.filter((one) => one.entries.length > 0 && !pending.has(one))) {
      const delivery = deliver(run).catch((error: unknown) => tasks.fail('receiving', error))
      pending.set(
        run,
        delivery.finally(() => pending.delete(run)),
      )
    }
    await untilAborted(signal, inbox.idle()).catch(() => {})
    await nextTurn(timers)
    idle = appliedOf(log, runs) > before ? 0 : idle + 1
  }
  inbox.abandon(giver)
}

function appliedOf(log: Log, runs: readonly Run[]): number {
  return runs.reduce(
    (sum, run) => sum + Math.min(run.seq + run.entries.length, log.head(log.find(run.incarnation)).seq),
    0,
  )
}

/** A bundle has a hash at or after every entry that its entries have seen, so it shows whether the histories agree. */
function giverOf({ log, membership }: MailboxHost, runs: readonly Run[]): Giver {
  const byLog = new Map(runs.map((run) => [idOf(run), run]))
  /** Entries that the inbox has taken from this bundle may not be in the log yet. */
  const taken = new Map<string, number>()
  const holds: Giver['holds'] = (name, seq) => {
    const run = byLog.get(idOf(name))
    return run !== undefined && seq <= run.seq + run.entries.length
  }
  return {
    holds,
    took: (name, seq) => void taken.set(idOf(name), Math.max(seq, taken.get(idOf(name)) ?? 0)),
    agrees(name, seq) {
      if (seq <= (taken.get(idOf(name)) ?? 0)) return true
      if (!holds(name, seq)) return false
      const run = byLog.get(idOf(name))!
      const point = seq <= run.seq ? run : { ...name, seq, hash: entryHash(run.entries[seq - run.seq - 1].signed) }
      return point.seq <= log.head(log.find(name.incarnation)).seq && !differs(log, point)
    },
    mustKeepOwnLog: () => membership.digest !== undefined,
  }
}
