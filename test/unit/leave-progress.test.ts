/**
 * Stopping a daemon that has much to write shows progress: an updating line on a terminal, otherwise occasional lines.
 */
import test from 'brittle'
import { setTimeout as sleep } from 'node:timers/promises'
import { foreground, leaveProgress } from '../../bin/leave-progress.js'
import type { Progress } from '../../lib/api.js'
import { whileWriting } from '../../lib/service/writing.js'

const MIB = 2 ** 20

test('what is still to be written is told while it becomes less, and while more comes', async (t) => {
  const left = [8, 8, 6, 9, 3, 0].map((mib) => mib * MIB)
  const told: Progress[] = []
  const result = await whileWriting(
    () => (left.length > 1 ? left.shift()! : left[0]),
    (p) => told.push(p),
    async () => {
      while (left[0] > 0) await sleep(20)
      return 'written'
    },
  )
  t.is(result, 'written')
  t.alike(
    told.map(({ done, total }) => [done / MIB, total / MIB]),
    [
      [0, 8],
      [2, 8],
      [2, 11],
      [8, 11],
    ],
  )
  await sleep(300)
  t.is(told.length, 4, 'and nothing after that')
})

test('without a terminal there is a line now and then; on one, a log does not run into it', async (t) => {
  const said: string[] = []
  const step = (phase: string, mib: number): Progress => ({ phase, done: mib * MIB, total: 8 * MIB, unit: 'bytes' })
  const log = leaveProgress(false, (text) => said.push(text), false)
  const shown: string[] = []
  const terminal = foreground((text) => shown.push(text), true)
  terminal.line('dfs: the daemon stops\n')
  for (let i = 0; i < 25; i++) {
    log.update(step('writing to the disk', i / 4))
    terminal.progress.update(step('writing to the disk', i / 4))
    await sleep(100)
  }
  terminal.line('dfs: unmounted\n')
  terminal.progress.end()
  t.is(said.length, 1)
  t.ok(/^dfs: writing to the disk: \d\.\d MiB of 8\.0 MiB \(\d+ %\), .*left\n$/.test(said[0]), said[0])
  t.is(shown[0], 'dfs: the daemon stops\n')
  t.ok(shown.length > 5 && shown[1].startsWith('\r\x1b[K'), shown[1])
  t.ok(shown.includes('\r\x1b[Kdfs: unmounted\n'))
})
