/** Programs on connected devices empty a lock file, wait for its lock, and then write their name into it. */
import test from 'brittle'
import type { SimDevice } from './devices/device.js'
import { devicesWithDatabase } from './devices/scripted-databases.js'
import { Process } from './devices/units/process.js'

const ROUNDS = 20

const CASES = ['units', 'units/whole/app'].flatMap((folder) => ['empty', 'remove'].map((action) => [folder, action]))

for (const [folder, action] of CASES) {
  test(`a lock file that its users write and ${action} guards a counter in ${folder}`, async (t) => {
    const { devices, wait } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'], 'whole')
    const { world } = devices[0]
    const [lock, counter] = [`${folder}/lock`, `${folder}/counter`]
    const sleep = (ms: number) => new Promise<void>((resolve) => void world.net.after(world.between(1, ms), resolve))
    const first = new Process(devices[0], 1)
    await Promise.all([
      first.writeFile(counter, 'create', '0').then(() => first.writeFile(lock, 'create', '')),
      wait(3000),
    ])
    let [inside, overlaps, pid] = [0, 0, 1]
    const increment = async (device: SimDevice): Promise<void> => {
      const process = new Process(device, ++pid)
      const file = await process.open(lock, 'replace')
      await process.fsync(file)
      const isRefused = (error: Error) => /EAGAIN/.test(error.message) || Promise.reject(error)
      while (await process.lock(file, [0, 1], 'write').catch(isRefused)) await sleep(100)
      // The last holder may have removed the file that this program has locked.
      const current = action === 'remove' ? await process.open(lock, 'read').catch(() => undefined) : file
      if (current?.node !== file.node) return process.exit().then(() => increment(device))
      if (inside++ > 0) overlaps++
      await process.write(file, 0, device.name)
      await process.fsync(file)
      const count = Number(await process.readFile(counter))
      await sleep(100)
      await process.writeFile(counter, 'replace', String(count + 1))
      inside--
      if (action === 'remove') await process.unlink(lock)
      await process.exit()
      await sleep(200)
    }
    let running = devices.length
    const programs = devices.map(async (device) => {
      for (let n = 0; n < ROUNDS; n++) await increment(device)
      running--
    })
    await Promise.all([...programs, world.run(world.net.nowMs + 10_000 * ROUNDS, () => running === 0)])
    await wait(5000)
    t.is(overlaps, 0)
    t.is(Number(await first.readFile(counter)), devices.length * ROUNDS)
  })
}
