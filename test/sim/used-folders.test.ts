/** A program uses a whole folder while a connected device changes it. */
import test, { type Assert } from 'brittle'
import type { SimDevice } from './devices/device.js'
import { devicesWithDatabase } from './devices/scripted-databases.js'
import { Process } from './devices/units/process.js'

const TOP = 'units/whole'
const APP = `${TOP}/app`

/** Bob's program has the file `state` open for writing. */
async function connected(t: Assert) {
  const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob'], 'whole')
  const [ada, bob] = devices
  const timed = async <T>(call: Promise<T>): Promise<T> => (await Promise.all([call, wait(2000)]))[0]
  const [user, program] = [new Process(ada, 1), new Process(bob, 2)]
  await timed(user.writeFile(`${APP}/records/old`, 'create', 'old', true))
  const state = await timed(program.open(`${APP}/state`, 'update'))
  const text = async (process: Process, path: string): Promise<string> => String(await timed(process.readFile(path)))
  /** The folders that have a file `state`, other than mixtures, each with its text. */
  const states = async (device: SimDevice): Promise<string[]> => {
    const process = new Process(device, 3)
    const paths = (await timed(process.filesBelow(TOP))).filter((path) => /(?<!\(mixed\))\/state$/.test(path))
    const found = []
    for (const path of paths.sort())
      found.push(
        `${path.slice(TOP.length + 1, -'/state'.length).replace(/, \d.*\)/, ')')}: ${await text(process, path)}`,
      )
    return found
  }
  const end = async (): Promise<void> => {
    await timed(program.exit())
    await meet(...devices)
  }
  return { ada, bob, user, program, state, timed, meet, text, states, end, paths: ada.s.drive!.paths }
}

test('an idle lock does not undo the work of another device, and leaves no conflict', async (t) => {
  const { ada, bob, user, program, timed, text, states, end } = await connected(t)
  await timed(program.lock(await timed(program.open(`${APP}/.dfs-whole`, 'update')), [0, 1], 'write'))
  for (const edit of ['edit1', 'edit2', 'edit3']) {
    await timed(user.writeFile(`${APP}/new`, 'create', edit, true))
    await timed(user.rename(`${APP}/new`, `${APP}/state`))
    t.alike([await text(user, `${APP}/state`), await text(program, `${APP}/state`)], [edit, 'first'])
  }
  t.alike(await states(bob), ['app (conflict, ada): edit3', 'app: first'])
  await end()
  for (const device of [ada, bob]) t.alike(await states(device), ['app: edit3'])
  t.alike(await ada.s.drive!.allConflicts.list(), [])
})

test('if the program changes the folder after all, its version is listed', async (t) => {
  const { ada, user, program, state, timed, states, end } = await connected(t)
  await timed(user.unlink(`${APP}/records/old`))
  await timed(program.write(state, 0, 'later'))
  await end()
  t.alike(await states(ada), ['app (conflict, bob): later', 'app: first'])
  await timed(ada.s.drive!.allConflicts.resolve(Buffer.from(`/${APP}`), 'theirs'))
  t.alike(await states(ada), ['app: later'])
  t.is(String(await timed(user.readFile(`${APP}/records/old`))), 'old')
})

test('a folder that is deleted file by file stays whole for its program, and returns only with new work', async (t) => {
  for (const writes of [true, false]) {
    const { ada, user, program, state, timed, text, states, end, paths } = await connected(t)
    for (const name of ['records/old', '.dfs-whole', 'state']) await timed(user.unlink(`${APP}/${name}`))
    await timed(paths.rm(`/${APP}`, { recursive: true }))
    t.is(await text(program, `${APP}/records/old`), 'old')
    if (writes) await timed(program.write(state, 0, 'later'))
    await end()
    t.alike(await states(ada), writes ? ['app: later'] : [])
    t.alike(await ada.s.drive!.allConflicts.list(), [])
  }
})

test("another device's temporary files leave a program without a lock in the folder itself", async (t) => {
  const { ada, user, timed, states } = await connected(t)
  await timed(user.writeFile(`${APP}/scratch`, 'create', 'scratch', true))
  await timed(user.unlink(`${APP}/scratch`))
  t.alike(await states(ada), ['app: first'])
})

test('a version becomes as private as the folder that it was made of', async (t) => {
  const { bob, user, timed, paths } = await connected(t)
  await timed(user.unlink(`${APP}/records/old`))
  await timed(paths.chmod(`/${APP}`, 0o700))
  t.is((await bob.s.drive!.paths.stat(`/${APP}`)).mode & 0o777, 0o700)
})

test('a program stays in its version when that is moved, or its open file gets another name', async (t) => {
  for (const action of ['move', 'trash', 'link'] as const) {
    const { ada, bob, user, program, state, timed, meet, text, end } = await connected(t)
    await meet()
    await timed(user.writeFile(`${APP}/records/ada`, 'create', 'ada', true))
    await timed(program.writeFile(`${APP}/records/bob`, 'create', 'bob', true))
    await meet(ada, bob)
    const own = (await timed(user.filesBelow(TOP))).find((path) => /(?<!\(mixed\))\/records\/bob/.test(path))!
    const version = own.slice(0, -'/records/bob'.length)
    await timed(user.mkdir('trash'))
    if (action === 'link') await timed(user.link(`${version}/state`, 'trash/state'))
    else {
      await timed(user.rename(version, action === 'move' ? `${TOP}/old` : version.replace(TOP, 'trash')))
      if (version === APP) await timed(user.mkdir(APP))
    }
    await timed(program.write(state, 0, 'later'))
    t.alike(
      [await text(program, `${APP}/state`), await text(program, `${APP}/records/bob`)],
      ['later', 'bob'],
      `${action} ${version}`,
    )
    await end()
  }
})

test('a write counts for the folder although the file has a newer name outside', async (t) => {
  const { ada, bob, user, program, state, timed, meet, states, end } = await connected(t)
  await timed(program.link(`${APP}/state`, 'outside'))
  await meet()
  await timed(program.write(state, 0, 'later'))
  await timed(program.exit())
  await timed(user.writeFile(`${APP}/records/ada`, 'create', 'ada', true))
  await meet(ada, bob)
  await end()
  t.alike((await states(ada)).map((one) => one.split(': ')[1]).sort(), ['first', 'later'])
})

test('connected devices take turns in a whole folder, whichever of its files they lock', async (t) => {
  const { ada, user, program, state, timed, states, end } = await connected(t)
  const [own, outside] = await timed(Promise.all([APP, TOP].map((dir) => user.open(`${dir}/own`, 'create'))))
  const tryLock = (file: typeof own): Promise<unknown> => timed(user.lock(file, [0, 1], 'write').catch(String))
  await timed(program.lock(state, [0, 1], 'read'))
  t.ok(await timed(user.lock(own, [0, 1], 'read').catch(String)), 'readers take turns too')
  await timed(program.lock(state, [0, 1], 'write'))
  await timed(program.write(state, 0, 'later'))
  t.ok(await tryLock(own), 'it is refused')
  t.absent(await tryLock(outside))
  await timed(program.lock(state, [0, 1], 'unlock'))
  t.absent(await tryLock(own))
  await end()
  t.alike(await states(ada), ['app: later'])
})

test('opening a lock file before its turn does not keep a program from the work of the holder', async (t) => {
  for (const how of ['create', 'replace', 'missing'] as const) {
    const { ada, bob, user, program, state, timed, text, states, end } = await connected(t)
    await timed(program.close(state))
    if (how !== 'missing') await timed(user.writeFile(`${APP}/lock`, 'create', how === 'replace' ? '123' : ''))
    await timed(user.lock(await timed(user.open(`${APP}/.dfs-whole`, 'read')), [0, 1], 'read'))
    const lock = await timed(program.open(`${APP}/lock`, how === 'missing' ? 'create' : how))
    await timed(t.exception(program.lock(lock, [0, 1], 'write'), /EAGAIN/))
    await timed(user.unlink(`${APP}/records/old`))
    await timed(user.writeFile(`${APP}/state`, 'replace', 'second'))
    await timed(user.exit())
    await timed(program.lock(lock, [0, 1], 'write'))
    t.is(await text(program, `${APP}/state`), 'second', how)
    await timed(program.writeFile(`${APP}/state`, 'replace', 'third'))
    await end()
    for (const device of [ada, bob]) t.alike(await states(device), ['app: third'])
  }
})

test('a program that waits for a lock sees what the last holder has deleted', async (t) => {
  const { ada, user, program, state, timed, text, states, end } = await connected(t)
  await timed(user.lock(await timed(user.open(`${APP}/state`, 'update')), [0, 1], 'write'))
  await timed(user.writeFile(`${APP}/new`, 'create', 'second'))
  await timed(
    user
      .unlink(`${APP}/records/old`)
      .then(() => user.exit())
      .then(() => program.lock(state, [0, 1], 'write')),
  )
  t.is(await text(program, `${APP}/new`), 'second')
  t.absent(await program.exists(`${APP}/records/old`))
  await timed(program.write(state, 0, 'later'))
  await end()
  t.alike(await states(ada), ['app: later'])
})

test('a reader that creates and removes an empty journal has not changed the folder', async (t) => {
  const { ada, bob, user, program, state, timed, meet, states, end } = await connected(t)
  await timed(program.close(state))
  await meet()
  await timed(program.close(await timed(program.open(`${APP}/state-wal`, 'create'))))
  await timed(program.unlink(`${APP}/state-wal`))
  await timed(user.writeFile(`${APP}/state`, 'replace', 'second'))
  await end()
  for (const device of [ada, bob]) t.alike(await states(device), ['app: second'])
})

test("no version gets the other device's journal or lock file, also if it is created in an entry of its own", async (t) => {
  for (const [name, removes] of [
    ['state-wal', true],
    ['state-wal', false],
    ['Cargo.lock', false],
  ] as const) {
    const { ada, bob, user, program, state, timed, meet, text, end } = await connected(t)
    await timed(program.close(state))
    await meet()
    for (const process of [program, user]) {
      const file = await timed(process.open(`${APP}/${name}`, 'create'))
      await timed(process.write(file, 0, process.device.name).then(() => process.close(file)))
      await timed(process.writeFile(`${APP}/state`, 'replace', process.device.name))
    }
    if (removes) await timed(program.unlink(`${APP}/${name}`))
    await end()
    const found: Record<string, string[]> = { ada: [], bob: [] }
    const paths = (await timed(user.filesBelow(TOP))).filter((path) => !path.includes('(mixed)'))
    for (const folder of paths.filter((path) => path.endsWith('/state')).map((path) => path.slice(0, -'state'.length)))
      for (const path of paths.filter((one) => one.startsWith(folder) && /\/(state[^/]+|Cargo[^/]+)$/.test(one)))
        found[await text(user, `${folder}state`)].push(`${path.slice(folder.length)}: ${await text(user, path)}`)
    const [ours, theirs] = [ada, bob].map((device) => found[device.name].filter((one) => !one.endsWith(': ')))
    t.alike([ours, theirs], [[`${name}: ada`], removes ? [] : [`${name}: bob`]])
  }
})

test('emptying a file with data is a change, even if it is named like a lock file', async (t) => {
  const { bob, user, program, state, timed, text, states } = await connected(t)
  const data = 'package\n'.repeat(100)
  await timed(user.writeFile(`${APP}/Cargo.lock`, 'create', data, true))
  await timed(program.lock(state, [0, 1], 'write'))
  await timed(user.close(await timed(user.open(`${APP}/Cargo.lock`, 'replace'))))
  t.is(await text(program, `${APP}/Cargo.lock`), data)
  t.is((await states(bob)).length, 2)
})

test("a version does not get the other device's new lock file, which nobody would remove", async (t) => {
  const { user, program, state, timed, meet, end } = await connected(t)
  await meet()
  await timed(program.write(state, 0, 'later').then(() => program.fsync(state)))
  await timed(user.close(await timed(user.open(`${APP}/index.lock`, 'exclusive'))))
  await timed(user.writeFile(`${APP}/records/new`, 'create', 'new', true))
  await timed(user.unlink(`${APP}/index.lock`))
  await end()
  const paths = (await timed(user.filesBelow(TOP))).filter((path) => !path.includes('(mixed)'))
  t.alike(
    ['/state', '/index.lock'].map((name) => paths.filter((path) => path.endsWith(name)).length),
    [2, 0],
  )
})

test('a new lock file does not make a deleted folder a mixture', async (t) => {
  const { user, program, state, timed, meet, end, paths } = await connected(t)
  await timed(program.close(state))
  await meet()
  await timed(paths.rm(`/${APP}`, { recursive: true }))
  await timed(program.open(`${APP}/lock`, 'create'))
  await end()
  t.alike(await timed(user.filesBelow(TOP)), [`${APP}/lock`])
})

test('data in a new journal or lock file counts as a change', async (t) => {
  for (const name of ['state-wal', 'Cargo.lock']) {
    const { bob, user, program, timed, meet, states } = await connected(t)
    await timed(program.lock(await timed(program.open(`${APP}/.dfs-whole`, 'update')), [0, 1], 'write'))
    await meet()
    await timed(user.writeFile(`${APP}/${name}`, 'create', 'data', true))
    await meet(bob, user.device)
    t.absent(await program.exists(`${APP}/${name}`), name)
    t.is((await states(bob)).length, 2)
  }
})

test('a lock goes on excluding other devices after it has passed to a provisional version', async (t) => {
  const { bob, user, program, state, timed, states } = await connected(t)
  await timed(program.lock(state, [0, 1], 'write'))
  await timed(user.writeFile(`${APP}/log`, 'create', 'starting', true))
  t.is((await states(bob)).length, 2)
  const theirs = await timed(user.open(`${APP}/state`, 'update'))
  await timed(t.exception(user.lock(theirs, [0, 1], 'write'), /EAGAIN/))
  await timed(program.exit())
  await timed(t.execution(user.lock(theirs, [0, 1], 'write')))
})

test('the mounts are told of the attributes of a file that has passed to a version', async (t) => {
  const { bob, user, timed } = await connected(t)
  const { posix, paths } = bob.s.drive!
  const told = new Set<number>()
  posix.watchers.add({ entryChanged() {}, inodeChanged: (ino) => void told.add(ino) })
  await timed(user.unlink(`${APP}/records/old`))
  t.ok(told.has((await paths.stat(`/${APP}/state`)).ino))
})

test('an open whose path led into a version that has since left that path has to walk again', async (t) => {
  const { ada, bob, user, program, state, timed, meet } = await connected(t)
  const late = (open: () => Promise<unknown>) => timed(open().catch((error: Error) => error.message))
  await timed(user.unlink(`${APP}/records/old`))
  await timed(program.write(state, 0, 'later'))
  const intoView = await timed(new Process(bob, 4).walk(`${APP}/state`))
  await timed(program.exit())
  t.is(await late(intoView), 'ESTALE', 'after the version was shown at the path')
  await meet(ada, bob)
  const intoFolder = await timed(new Process(ada, 4).walk(`${APP}/state`))
  await timed(bob.s.drive!.allConflicts.resolve(Buffer.from(`/${APP}`), 'mine'))
  t.is(await late(intoFolder), 'ESTALE', 'after another device has replaced it')
})

test('a change that is made while an entry waits for its turn is not mixed with it', async (t) => {
  const { ada, bob, user, program, timed, end } = await connected(t)
  const { journal } = bob.s.drive!
  const whole = journal.whole.bind(journal)
  journal.whole = async (work) => {
    journal.whole = whole
    await program.writeFile(`${APP}/records/bob`, 'create', 'bob')
    return whole(work)
  }
  await timed(user.writeFile(`${APP}/records/ada`, 'create', 'ada', true))
  await end()
  const records = (await timed(new Process(ada, 3).filesBelow(TOP))).filter((path) => !path.includes('(mixed)'))
  t.alike(records.flatMap((path) => /records\/(ada|bob)$/.exec(path)?.[1] ?? []).sort(), ['ada', 'bob'])
  t.is(records.filter((path) => path.endsWith('/state')).length, 2)
})

test('a program in the displaced folder does not give two folders one name', async (t) => {
  const { bob, user, program, timed, states } = await connected(t)
  await timed(user.unlink(`${APP}/records/old`))
  const other = (await timed(program.filesBelow(TOP))).find((path) => /conflict.*state$/.test(path))!
  await timed(program.lock(await timed(program.open(other, 'update')), [0, 1], 'write'))
  await timed(user.writeFile(`${APP}/records/ada`, 'create', 'ada', true))
  t.alike(
    (await states(bob)).filter((one) => one.startsWith('app:')),
    ['app: first'],
  )
})

test('an unchanged version stays if a user has kept it meanwhile', async (t) => {
  for (const how of ['move', 'resolution']) {
    const { ada, bob, user, timed, meet, states, end, program } = await connected(t)
    await timed(user.unlink(`${APP}/records/old`))
    await meet()
    const version = (await timed(user.filesBelow(TOP))).find((path) => /conflict.*state$/.test(path))!.slice(0, -6)
    if (how === 'move') await timed(user.rename(version, `${TOP}/app (bob)`))
    else await timed(ada.s.drive!.allConflicts.resolve(Buffer.from(`/${APP}`), 'both'))
    await timed(program.exit())
    await meet()
    await end()
    await meet(ada, bob)
    t.alike(await states(bob), ['app (bob): first', 'app: first'], how)
    t.is(String(await timed(user.readFile(`${TOP}/app (bob)/records/old`))), 'old')
    t.alike(await ada.s.drive!.allConflicts.list(), [])
  }
})

test('a lock that an earlier daemon has granted passes to one version', async (t) => {
  const { ada, bob, user, program, timed, meet, states } = await connected(t)
  await timed(program.exit())
  const { order, paths } = bob.s.drive!
  const free = order.deviceLocks!.reserve([(await paths.stat(`/${APP}/state`)).ino], [])
  await timed(user.writeFile(`${APP}/state`, 'replace', 'edit', true))
  t.alike(await states(bob), ['app (conflict, ada): edit', 'app: first'])
  free()
  await meet(ada, bob)
  t.alike(await states(bob), ['app: edit'])
})

test('a program that works while the log is held stays in one version', async (t) => {
  const { ada, bob, user, program, timed, meet, end } = await connected(t)
  const { localLog } = bob.s.replica
  localLog.hold()
  const first = program.writeFile(`${APP}/records/bob`, 'create', 'bob')
  await timed(user.writeFile(`${APP}/records/ada`, 'create', 'ada', true))
  localLog.resume()
  await timed(first)
  await timed(program.writeFile(`${APP}/index/bob`, 'create', 'bob', true))
  await end()
  await meet(ada, bob)
  const files = (await timed(new Process(ada, 3).filesBelow(TOP))).filter((path) => /(ada|bob)$/.test(path))
  const versions = Map.groupBy(files, (path) => path.split('/')[2]).values()
  const parts = versions.map((paths) =>
    paths
      .map((path) => path.split('/').slice(3).join('/'))
      .sort()
      .join(),
  )
  t.alike([...parts].sort(), ['index/bob,records/bob', 'records/ada'])
})
