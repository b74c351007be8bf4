/** A program runs in a whole folder, without a lock, while two other devices change that folder at once. */
import test, { type Assert } from 'brittle'
import type { SimDevice } from './devices/device.js'
import { devicesWithDatabase } from './devices/scripted-databases.js'
import { Process } from './devices/units/process.js'

const TOP = 'units/whole'
const APP = `${TOP}/app`

/** Bob's program has a file open. The others have each added a record, and nobody has met since. */
async function apart(t: Assert, how: 'read' | 'update') {
  const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'], 'whole')
  const [ada, bob, cyd] = devices
  const timed = async <T>(call: Promise<T>): Promise<T> => (await Promise.all([call, wait(2000)]))[0]
  const program = new Process(bob, 2)
  const state = await timed(program.open(`${APP}/state`, how))
  await meet()
  for (const device of [ada, cyd])
    await timed(new Process(device, 1).writeFile(`${APP}/records/${device.name}`, 'create', device.name, true))
  /** The paths of the files with this name, outside of mixtures. */
  const find = async (device: SimDevice, name: string): Promise<string[]> => {
    const all = await timed(new Process(device, 1).filesBelow(TOP))
    return all.filter((path) => path.includes(`/${name}`) && !path.includes('(mixed'))
  }
  return { devices, ada, bob, cyd, meet, timed, program, state, find }
}

test('a program on a third device keeps its version at the path, and that version is no mixture', async (t) => {
  for (const first of ['changes', 'versions']) {
    const { devices, ada, bob, cyd, meet, timed, program, state } = await apart(t, 'update')
    if (first === 'changes') await meet(ada, bob)
    await meet(ada, cyd)
    await meet(...devices)
    await timed(program.write(state, 0, Buffer.from('later')))
    t.is(String(await timed(program.readFile(`${APP}/state`))), 'later', `${first} first`)
    t.ok((await program.filesBelow(`${APP}/records`)).length < 2)
  }
})

test('meanwhile each other version has a name of its own, and the one in use elsewhere cannot be emptied', async (t) => {
  for (const messenger of [0, 2]) {
    const { devices, ada, bob, cyd, meet, timed, program, find } = await apart(t, 'read')
    await meet(ada, cyd)
    await meet(bob, devices[messenger])
    const refused: string[] = []
    for (const { name } of [ada, cyd]) {
      const paths = (await find(bob, `records/${name}`)).filter((path) => !path.startsWith(`${APP}/`))
      t.alike(
        paths.map((path) => path.includes(`(conflict, ${name},`)),
        [true],
      )
      await timed(program.unlink(paths[0]).catch(() => refused.push(`${APP}/records/${name}`)))
    }
    t.is(refused.length, 1)
    await meet(...devices)
    t.alike(await find(ada, 'app/records/'), refused)
  }
})

test('a resolution on another device does not split the work of a program that has a file open for writing', async (t) => {
  for (const keep of ['mine', 'both'] as const) {
    const { devices, ada, cyd, meet, timed, program, state, find } = await apart(t, 'update')
    await meet(ada, cyd)
    await meet(...devices)
    await timed(ada.s.drive!.allConflicts.resolve(Buffer.from(`/${APP}`), keep))
    await meet(...devices)
    await timed(program.write(state, 0, 'later'))
    await timed(program.writeFile(`${APP}/records/bob`, 'create', 'bob', true))
    await timed(program.exit())
    await meet(...devices)
    const [record] = await find(ada, 'records/bob')
    t.is(String(await timed(new Process(ada, 1).readFile(record.replace('records/bob', 'state')))), 'later', keep)
    t.alike(await find(ada, 'state (conflict'), [])
  }
})

test('if its folder is deleted, an open file comes back in the nearest one that is left, unless it is a cache', async (t) => {
  const { devices, ada, meet, timed, program, find } = await apart(t, 'read')
  const other = new Process(ada, 1)
  const names = ['CURRENT', 'LOCK', 'LOG']
  await timed(other.mkdir(`${TOP}/db`))
  for (const name of names) await timed(other.writeFile(`${TOP}/db/${name}`, 'create', 'old'))
  await meet(...devices)
  const open = await timed(Promise.all(['CURRENT', 'LOG'].map((name) => program.open(`${TOP}/db/${name}`, 'update'))))
  await timed(ada.s.drive!.paths.rm(`/${TOP}/db`, { recursive: true }))
  await meet(...devices)
  for (const file of open) await timed(program.write(file, 0, 'new'))
  await timed(program.exit())
  await meet(...devices)
  t.alike(
    (await find(ada, 'CURRENT')).map((path) => path.replace(/ \(.*/, '')),
    [`${TOP}/CURRENT`],
  )
  t.alike(await find(ada, 'LOG'), [])
})
