/** The thread of the network. This file needs a process in which no earlier test has left such a thread. */
import test from 'brittle'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { getPriority } from 'node:os'
import { place } from '../helpers/net.js'

test('the thread of the network is nicer than all others, unless that would put other programs first', async (t) => {
  const niceness = () => readdirSync('/proc/self/task').map((thread) => getPriority(Number(thread)))
  const before = niceness()
  await (await place(t, 'tcp')).pair()
  const own = getPriority()
  t.absent(before.some((n) => n > own))
  const autogroup = '/proc/sys/kernel/sched_autogroup_enabled'
  t.is(
    niceness().filter((n) => n > own).length,
    existsSync(autogroup) && readFileSync(autogroup, 'latin1').trim() === '1' ? 2 : 0,
    'of two devices',
  )
})
