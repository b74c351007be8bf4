/** Devices that are put back to older states, and cloned: docs/internals/simulation.md. Any number of seeds: npm run sim -- --copies, --lines. */
import test from 'brittle'
import { IS_LONG } from '../helpers/long.js'
import { runCopies } from './devices/copies.js'
import { runLines } from './devices/lines.js'
import { PLAIN } from './devices/variation.js'

test('devices that are put back to older states, or run twice, have one tree in the end, with all that was durable', async (t) => {
  const counts: Record<string, number> = {}
  // In 28 a device did not hear that another had its lost entries back, and refused what that wrote from then on.
  // In 19 a device that has resynced is offered a former log of its own, which has not seen what is final by now.
  // In 138 one device builds on entries in the middle of a log that the others cannot merge.
  for (const seed of IS_LONG ? [1, 2, 3, 4, 5, 6, 19, 28, 138] : [1, 19, 28, 138]) {
    for (const [what, n] of Object.entries((await runCopies(seed, seed < 19 ? {} : PLAIN)).counts))
      counts[what] = (counts[what] ?? 0) + n
  }
  t.ok(
    (counts['put back'] ?? 0) + (counts['cloned'] ?? 0) > 3,
    `put back ${counts['put back']} times, cloned ${counts['cloned']}`,
  )
})

test('content that was written to a removed file may be lost with a restored disk', async (t) => {
  await t.execution(runCopies(900069, { counters: 'drawn', isStatusWatched: true }))
})

test('each line that a program has fsynced is there, once, whatever was copied', async (t) => {
  // A copied device told others of what it wrote (11); the last common entry was dropped (148), or what comes next (220); an old state was written
  // over appended lines (153); two copies of a device did the same again (114, 121); only a third device
  // had a line, in a log that was merged with another (49).
  // In 220 a restored device also appends to a log that its lost entries join with another.
  // In 1, two devices are restored at once, and one vouches for an entry that comes too late for the third.
  // In 87, a log forks at its first entry.
  for (const seed of IS_LONG ? [1, 11, 49, 87, 114, 121, 148, 153, 220] : [1, 87, 153, 220]) await runLines(seed, PLAIN)
  // A restored device takes its lines for shared, because another restored device has accepted them.
  await runLines(7, { ...PLAIN, hasAutoHistory: true })
  // Two devices have the same joined log open, and each could move the lines of both.
  if (IS_LONG) await runLines(850003, { counters: 'drawn', isStatusWatched: true })
  // A line is only in a conflict copy, which is lost with a restored disk.
  await runLines(910068, { counters: 'drawn', isStatusWatched: true })
  // Two logs have forked, and each side has to yield for one of them.
  await runLines(910073, { counters: 'drawn', isStatusWatched: true })
  t.pass()
})
