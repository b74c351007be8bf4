/** Pausing on metered connections, with a private dbus-daemon. */
import test from 'brittle'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { METERED, NetworkManager, startBus } from '../helpers/network-manager.js'
import { need } from '../helpers/programs.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

test('a device follows NetworkManager through changes and restarts', async (t) => {
  need('dbus-daemon')
  const bus = await startBus(t)
  const before = process.env.DBUS_SYSTEM_BUS_ADDRESS
  process.env.DBUS_SYSTEM_BUS_ADDRESS = `unix:path=${bus}`
  const dir = scratchDir(t)
  let drive = await Drive.create(dir)
  t.teardown(
    async () => {
      await drive.close()
      if (before === undefined) delete process.env.DBUS_SYSTEM_BUS_ADDRESS
      else process.env.DBUS_SYSTEM_BUS_ADDRESS = before
    },
    { force: true, order: -1 },
  )
  const state = async (): Promise<string> => {
    const { isMetered, pausedBy } = await drive.traffic()
    return `${isMetered} ${pausedBy}`
  }
  const becomes = async (expected: string, why: string): Promise<void> => {
    await until(why, async () => (await state()) === expected)
    t.pass(why)
  }

  await drive.setLimits({ metered: 'pause' })
  await becomes('null null', 'without NetworkManager, transfers run')
  const manager = await NetworkManager.start(t, bus, METERED.guessYes)
  await becomes('true metered', 'NetworkManager starts on a hotspot')
  manager.metered = METERED.guessNo
  await becomes('false null', 'back at home')
  manager.metered = METERED.yes
  await becomes('true metered', 'on a connection that the user has marked')

  await drive.close()
  drive = await Drive.open(dir)
  t.ok(drive.trafficRules.isPaused, 'nothing is transferred before the first answer')
  await becomes('true metered', 'after a restart')
  await drive.resume()
  await drive.close()
  drive = await Drive.open(dir)
  await becomes('true null', 'resuming survives a restart')
  manager.metered = METERED.no
  await becomes('false null', 'at home again')
  manager.metered = METERED.yes
  await becomes('true metered', 'resuming applied only to the previous hotspot')

  await drive.pause()
  manager.metered = METERED.no
  await becomes('false user', 'a pause by the user outlasts the connection')
  await drive.resume()
  manager.metered = METERED.yes
  await becomes('true metered', 'metered once more')
  await drive.setLimits({ metered: 'ignore' })
  t.is(await state(), 'null null')
  await drive.setLimits({ metered: 'pause' })
  await becomes('true metered', 'turned on again')
  manager.stop()
  await becomes('null null', 'NetworkManager has stopped')

  await drive.close()
  process.env.DBUS_SYSTEM_BUS_ADDRESS = `unix:path=${join(dir, 'no-bus')}`
  drive = await Drive.open(dir)
  t.is(await state(), 'null null', 'without a bus, transfers run')
})
