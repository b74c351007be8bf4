/** A program runs in a whole folder, without a lock, while two other devices change that folder at once. */
import test from 'brittle'
import type { SimDevice } from './devices/device.js'
import { devicesWithDatabase } from './devices/scripted-databases.js'
import { Process } from './devices/units/process.js'

const APP = 'units/whole/app'

test('a program on a third device keeps its version at the path, and that version is no mixture', async (t) => {
  for (const first of ['changes', 'versions']) {
    const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'], 'whole')
    const [ada, bob, cyd] = devices
    const timed = async <T>(call: Promise<T>): Promise<T> => (await Promise.all([call, wait(2000)]))[0]
    const addRecord = (device: SimDevice) =>
      timed(new Process(device, 1).writeFile(`${APP}/records/${device.name}`, 'create', device.name, true))
    const program = new Process(bob, 2)
    const state = await timed(program.open(`${APP}/state`, 'update'))
    await meet()
    for (const device of [ada, cyd]) await addRecord(device)
    if (first === 'changes') await meet(ada, bob)
    await meet(ada, cyd)
    await meet(...devices)
    await timed(program.write(state, 0, Buffer.from('later')))
    t.is(String(await timed(program.readFile(`${APP}/state`))), 'later', `${first} first`)
    t.ok((await program.filesBelow(`${APP}/records`)).length < 2)
  }
})
