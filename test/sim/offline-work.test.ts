/**
 * Devices with all layers take everyday actions while apart, and then meet while they lose power and their links. Each
 * pair of actions has folders of its own. properties/offline-work.test.ts checks the rules themselves.
 */
import test, { type Assert } from 'brittle'
import { listConflicts } from '../../lib/vfs/conflicts.js'
import { CHANGES, SAVES } from '../helpers/convergence/everyday.js'
import { parse } from '../helpers/convergence/play.js'
import { drawKnobs } from '../helpers/knobs.js'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { compare } from './devices/scenario.js'
import { FINAL_MS } from './devices/scripted.js'
import type { SimDrive } from './devices/whole.js'
import { World } from './devices/world.js'

const PAIRS = 12
const CAN = '/.Trash-0'

async function write(drive: SimDrive, path: string, flags: string, text = ''): Promise<void> {
  const file = await drive.paths.open(path, flags)
  if (text) await file.write(0, Buffer.from(text))
  await file.close()
}

/** Makes the calls of an action in the folders of the pair `n`. */
async function act(drive: SimDrive, action: string, n: number, text: string): Promise<void> {
  const { paths } = drive
  const pathOf = (path: string): string =>
    `/${path}`.startsWith(CAN) ? `/${path.replace(/\/\w+\//, `$&${n}-`)}` : `/${n}/${path}`
  for (const [call, first = '', second = ''] of parse(action).map((step) => step.split(' '))) {
    const [path, line] = [pathOf(first), `${second === 'T' ? text : 'a draft'}\n`]
    if (call === 'create') await write(drive, path, 'w')
    else if (call === 'write' || call === 'append') await write(drive, path, call[0], line)
    else if (call === 'mkdir') await paths.mkdir(path)
    else if (call === 'rm') await paths.rm(path, { recursive: true })
    else if (call === 'mv') await paths.rename(path, pathOf(second))
    else if (call === 'ln') await paths.link(path, pathOf(second))
    else drive.posix.saves.forget()
  }
  await paths.sync()
}

/** The contents of the files outside the can, by path. */
async function filesOf({ paths }: SimDrive, dir = '', found = new Map<string, string>()): Promise<Map<string, string>> {
  for await (const { name, type } of paths.opendir(dir || '/')) {
    const path = `${dir}/${name.toString()}`
    if (type === 'directory' && path !== CAN) await filesOf({ paths } as SimDrive, path, found)
    if (type !== 'file') continue
    const file = await paths.open(path)
    found.set(path, (await file.read(0, 1000)).toString())
    await file.close()
  }
  return found
}

async function runSeed(t: Assert, seed: number): Promise<void> {
  drawKnobs(t, seed)
  const world = new World(seed)
  t.teardown(() => world.close())
  world.graces = { jobMs: 20 }
  const wait = (ms: number) => world.run(world.net.nowMs + ms)
  const on = async <T>(d: SimDevice, work: (drive: SimDrive) => Promise<T>): Promise<T> => {
    let isDone = false
    const working = work(d.s.drive!).finally(() => (isDone = true))
    working.catch(() => {})
    if (!(await world.run(world.net.nowMs + 60_000, () => isDone)) && !isDone) world.violated(`${d.name} is stuck`)
    return working
  }
  const [ada, bob, cyd] = ['ada', 'bob', 'cyd'].map((name) => world.add(name))
  ada.create()
  for (const d of [bob, cyd]) d.boot()
  world.net.every(500, () => world.net.connectAll())
  await world.run(30_000, () => world.devices.every((d) => d.live))
  await wait(3000)
  // The paths API has no exchange, and the can is shared.
  const saves = Object.values(SAVES).filter((action) => !action.includes('swap'))
  const changes = Object.values(CHANGES).filter(
    (action) => !action.endsWith('/files') && !action.includes('.Trash-0/c '),
  )
  const pairs = Array.from({ length: PAIRS }, () => [world.pick(saves), world.pick(changes)])
  await on(ada, async (drive) => {
    for (const dir of ['files', 'info']) await drive.paths.mkdir(`${CAN}/${dir}`, { recursive: true })
    for (const n of pairs.keys()) await act(drive, 'mkdir ., mkdir d, mkdir e, mkdir p, write d/f T', n, 'old')
  })
  await wait(FINAL_MS)

  world.net.partition([['ada'], ['bob'], ['cyd']])
  await wait(3000)
  for (const [n, [save, change]] of pairs.entries()) {
    const turns = [
      () => on(ada, (drive) => act(drive, save, n, `saved ${n}`)),
      () => on(bob, (drive) => act(drive, change, n, 'other')),
    ]
    for (const turn of world.chance(0.5) ? turns : turns.reverse()) await turn().then(() => wait(50))
  }
  world.net.partition([['ada', 'cyd'], ['bob']])
  await wait(world.between(0, 3000))
  world.net.heal()
  for (let cuts = 0; cuts < 4; cuts++) {
    await wait(world.between(50, 700))
    const d = world.pick([ada, bob, cyd])
    d.crash(world.random())
    d.boot()
  }
  await wait(FINAL_MS)
  const heads = () => String(world.devices.map((d) => d.s.replica.journal.nextOpCounter))
  const before = heads()
  await wait(FINAL_MS)
  t.is(heads(), before, 'the devices have come to rest')
  for (const d of [bob, cyd]) compare(world, ada, d)
  t.absent(ada.s.replica.engine.unsettled(0)?.ops.length, 'everything is final')

  const files = await on(cyd, filesOf)
  const listed = listConflicts(cyd.s.drive!).map(({ aside }) => aside.path.toString())
  // A folder that comes back from the trash and finds its name taken is listed with a notice, and not as a conflict.
  const returned = cyd.s.drive!.offlineWork.notices.list().filter(({ kind }) => kind === 'returned')
  const isListed = (at: string) =>
    listed.includes(at) ||
    returned.some(({ path }) => path.includes(' (conflict, ') && at.startsWith(`${path.toString()}/`))
  for (const [n, [save, change]] of pairs.entries()) {
    const path = `/${n}/${(/mv d\/f (s\/f)$/.exec(save) ?? /(?:write|append) (d\/[fns]\S*) T/.exec(save))?.[1] ?? 'd/f'}`
    const holders = [...files].flatMap(([at, text]) => (text.includes(`saved ${n}\n`) ? at : []))
    const mayMove = !files.has(path) || save.startsWith('append')
    const isInPlace = holders.some((at) => at === path || isListed(at) || mayMove)
    t.ok(isInPlace, `seed ${seed}: ${save} | ${change}: ${holders.join(' and ')}`)
  }
}

for (let seed = 1; seed <= (IS_LONG ? 40 : 3); seed++)
  test(`offline work ends up in its place, seed ${seed}`, (t) => runSeed(t, seed))
