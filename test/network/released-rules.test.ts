/**
 * The entries that releases wrote merge into the trees that those releases gave. An op selects its merge rules by its own
 * marks, so a new rule needs a new mark. Never record these logs again to make a test pass.
 */
import test from 'brittle'
import { isDeepStrictEqual } from 'node:util'
import { Device } from '../helpers/convergence/device.js'
import { IS_LONG } from '../helpers/long.js'
import { outcomeOf, recordedLogs, type Log } from '../helpers/recorded-logs.js'
import { decodeOp, encodeOp, isBased, type InodeCodec, type Op } from '../../lib/log/ops.js'
import { Reader, Writer } from '../../lib/util/codec.js'

const KINDS = [
  '1.0-unmarked',
  '1.0-saves',
  '1.0-merge-2',
  '1.0-chosen',
  '1.1',
  '1.2',
  '1.2-mixed',
  '1.2-chosen',
  '2.0-chosen',
]
const LOGS = IS_LONG ? Infinity : 30
const SAME_NUMBERS: InodeCodec = { outgoing: (log) => log, incoming: (log) => log }

const newReader = (): Device => new Device(4, {})

/** The log with `change` applied to each op. */
function rewritten(log: Log, change: (op: Op) => void): Log {
  const entries = log.entries.map((entry) => {
    const [reader, writer] = [new Reader(Buffer.from(entry.ops, 'hex')), new Writer(512)]
    while (reader.left > 0) {
      const op = decodeOp(reader, SAME_NUMBERS)
      change(op)
      encodeOp(writer, op, SAME_NUMBERS)
    }
    return { ...entry, ops: writer.take().toString('hex') }
  })
  return { ...log, entries }
}

for (const kind of KINDS) {
  test(`the recorded logs '${kind}' merge into the recorded trees`, (t) => {
    const logs = recordedLogs(kind)
    t.is(logs.length, 150)
    for (const log of logs.slice(0, LOGS)) t.alike(outcomeOf(log, newReader), log.outcome, `seed ${log.seed}`)
    // Each device encodes and signs the ops of a shared log by itself.
    const changed = logs.filter((log) => !isDeepStrictEqual(rewritten(log, () => {}).entries, log.entries))
    t.is(changed.length, 0, 'decoding and encoding an op gives the same bytes')
  })
}

test('the recorded trees show it if older ops are merged by later rules', (t) => {
  const addRules = (op: Op): void => {
    if (isBased(op)) op.rules = {}
  }
  const logs = recordedLogs('1.0-merge-2').slice(0, LOGS)
  t.ok(logs.some((log) => !isDeepStrictEqual(outcomeOf(rewritten(log, addRules), newReader).tree, log.outcome.tree)))
})

test('the recorded trees show it if the ops of release 1.2 are merged by the rules of merge-4', (t) => {
  const addMark = (op: Op): void => {
    if (isBased(op) && op.rules) op.rules.isMerge4 = true
  }
  for (const log of recordedLogs('1.2-chosen').slice(0, 3))
    t.not(outcomeOf(rewritten(log, addMark), newReader).inOrder, log.outcome.inOrder, `seed ${log.seed}`)
})
