/** The clocks and counts behind the status and behind offline reads. */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { checklistOf } from '../../lib/status/checklist.js'
import { Solitude } from '../../lib/swarm/chunks/solitude.js'
import { StallWatch } from '../../lib/swarm/log-sync/stall-watch.js'
import { scratchDir } from '../helpers/scratch.js'

test('the time alone starts again after sleep, and in another network', (t) => {
  const now = { steadyMs: 0, sleptMs: 0, network: 'home' }
  const clocks = { timers: { nowMs: () => now.steadyMs }, clock: { nowMs: () => now.steadyMs + now.sleptMs } }
  const solitude = new Solitude(clocks, () => now.network)
  for (const change of [{ sleptMs: 60_000 }, { network: 'office' }]) {
    now.steadyMs += 40_000
    t.is(solitude.elapsedMs(), 40_000)
    Object.assign(now, change)
    t.is(solitude.elapsedMs(), 0)
  }
})

test('a device is stalled only while it is behind and applies nothing', (t) => {
  const watch = new StallWatch()
  const after = (minutes: number, isBehind: boolean) => (
    watch.tick(minutes * 60_000, () => isBehind),
    watch.stalledMs / 60_000
  )
  t.alike([after(0, true), after(20, true), after(21, false), after(22, true)], [0, 20, 0, 0])
  watch.applied()
  t.is(after(40, true), 0)
})

test('snapshots count neither as files nor as a backup, and restore the time of a symlink', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { force: true, order: -1 })
  await drive.fs.writeFile('/file', 'text')
  await drive.fs.symlink('file', '/link')
  const { mtimeMs } = await drive.lstat('/link')
  await drive.createSnapshot('one')
  await drive.checkKey(await drive.key('full'))
  const status = await drive.status()
  t.alike([status.files, status.logicalBytes], [1, 4])
  const lacking = checklistOf(status, await drive.devices(), true).filter(({ isDone }) => !isDone)
  t.alike(
    lacking.map(({ code }) => code),
    ['device', 'backup'],
  )
  await drive.restore('/link', { snapshot: 'one', to: '/again' })
  t.is((await drive.lstat('/again')).mtimeMs, mtimeMs)
})
