/** A program runs in a whole folder, without a lock, while two other devices change that folder at once. */
import test, { type Assert } from 'brittle'
import { dirname } from 'node:path'
import { mock } from 'node:test'
import { FolderCopy, must } from '../../lib/whole-folders/folder-copy.js'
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

test('deleting a version by hand does not move its program into another', async (t) => {
  const { devices, ada, cyd, meet, timed, program, state, find } = await apart(t, 'update')
  await meet(ada, cyd)
  await meet(...devices)
  const [own] = (await find(ada, 'state')).filter((path) => path.includes('(conflict, bob'))
  await timed(ada.s.drive!.paths.rm(`/${dirname(own)}`, { recursive: true }))
  await meet(...devices)
  await timed(program.write(state, 0, 'later'))
  t.is(String(await timed(program.readFile(`${APP}/state`))), 'later')
})

test('while saving is suspended, the changes that need it wait', async (t) => {
  const { ada, cyd, meet, find } = await apart(t, 'read')
  const { log } = ada.s.drive!.tasks
  log.isSuspended = (task) => task === 'whole-folders'
  await meet(ada, cyd)
  t.alike(await find(ada, 'records/'), [`${APP}/records/ada`])
  log.isSuspended = () => false
  await meet(ada, cyd)
  const records = await find(ada, 'records/')
  t.is(new Set(records.map(dirname)).size, 2, records.join())
})

test('while saving fails, the changes that need it wait, and the status says why', async (t) => {
  for (const remedy of ['repair', 'setting']) {
    const { ada, cyd, meet, find } = await apart(t, 'read')
    const { warnings, replica } = ada.s.drive!
    const refusal = mock.method(FolderCopy.prototype, 'advance', () => must('EMLINK'))
    t.teardown(() => refusal.mock.restore())
    await meet(ada, cyd)
    t.alike(await find(ada, 'records/'), [`${APP}/records/ada`])
    t.ok(/are waiting.*EMLINK/.test(warnings.all.join()), warnings.all.join())
    if (remedy === 'repair') refusal.mock.restore()
    else replica.settings.set('whole-folders', 'off')
    for (let n = 0; n < 3; n++) await meet(ada, cyd)
    const records = await find(ada, 'records/')
    t.is(records.length, 2)
    t.is(new Set(records.map(dirname)).size, remedy === 'repair' ? 2 : 1, records.join())
    t.alike(warnings.all, [])
  }
})

test('open files whose folders another device has deleted', async (t) => {
  const { devices, ada, meet, timed, program, find } = await apart(t, 'read')
  const other = new Process(ada, 1)
  const folders = ['plain', 'marked', 'db'].map((name) => `${TOP}/${name}`)
  const written = ['plain/notes', 'marked/table', 'db/LOG'].map((name) => `${TOP}/${name}`)
  const idle = ['marked/.dfs-whole', 'marked/index', 'db/CURRENT', 'db/LOCK'].map((name) => `${TOP}/${name}`)
  await timed(Promise.all(folders.map((path) => other.mkdir(path))))
  await timed(Promise.all([...written, ...idle].map((path) => other.writeFile(path, 'create', 'old'))))
  await meet(...devices)
  const open = await timed(Promise.all(written.map((path) => program.open(path, 'update'))))
  for (const path of folders) await timed(ada.s.drive!.paths.rm(`/${path}`, { recursive: true }))
  await meet(...devices)
  await timed(Promise.all(open.map((file) => program.write(file, 0, 'new'))))
  await timed(program.exit())
  await meet(...devices)
  t.alike((await find(ada, 'notes')).map(dirname), [TOP], 'an ordinary one comes back in the nearest folder')
  t.alike(await find(ada, 'marked/index'), [`${TOP}/marked/index`], 'a whole folder comes back whole')
  t.alike(await find(ada, 'LOG'), [], 'a cache does not come back')
})

test('a file that the programs of two devices have removed stays private to each', async (t) => {
  const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob'])
  const timed = async <T>(call: Promise<T>): Promise<T> => (await Promise.all([call, wait(2000)]))[0]
  await timed(new Process(devices[0], 1).writeFile('scratch', 'create', 'old'))
  await meet(...devices)
  await meet()
  const users = []
  for (const device of devices) {
    const program = new Process(device, 2)
    const file = await timed(program.open('scratch', 'update'))
    await timed(program.unlink('scratch'))
    await timed(program.write(file, 0, device.name).then(() => program.fsync(file)))
    users.push({ device, program, file })
  }
  await meet(...devices)
  for (const { device, program, file } of users) {
    await timed(program.write(file, 3, '!').then(() => program.fsync(file)))
    t.is(String(await timed(program.read(file))), `${device.name}!`)
    await timed(program.exit())
  }
  await meet(...devices)
  t.alike(await devices[0].s.drive!.allConflicts.list(), [])
})
