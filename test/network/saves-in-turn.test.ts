/** Devices save one file in turn while they are apart. Each combination of ways of saving has a directory. */
import test, { type Assert } from 'brittle'
import { join } from 'node:path'
import { MassChanges } from '../../lib/alerts/mass-changes.js'
import { Drive } from '../../lib/drive.js'
import type { UnlinkOp } from '../../lib/log/ops.js'
import { ChangeSet } from '../../lib/tree/changes.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { SupersededCopies } from '../../lib/vfs/superseded/superseded-copies.js'
import { Group } from '../helpers/group.js'
import { IS_LONG } from '../helpers/long.js'
import { filesIn, get, put, Saver, WAYS } from '../helpers/saving.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const NAMES = ['anna', 'bert', 'cleo']
const ROUNDS = [0, 1, 2]
const ALL_WAYS = Object.keys(WAYS).filter((way) => way !== 'append')
const MAIN_WAYS = [
  'truncate and write',
  'remove and create',
  'rename over',
  'unnamed file',
  'vim',
  'emacs',
  'link a backup, rename over',
  'exchange',
]

/** For each device, its way of saving in each round. */
type Plan = string[][]

/** Each device edits a line of its own. */
const textWith = (edits: Record<number, number>): string =>
  NAMES.map((name, i) => `${name} ${edits[i] ?? '-'}\n`).join('\n\n')

async function groupOf(t: Assert, size: number): Promise<Group> {
  const group = await Group.of(t, NAMES.slice(0, size))
  return group
}

/** Leaves the devices apart. */
async function saveInTurn(group: Group, plans: Plan[]): Promise<void> {
  for (const i of plans.keys()) {
    await group.drives[0].mkdir(`/${i}`)
    await put(group.drives[0], `/${i}/f`, textWith({}))
  }
  await group.apart()
  for (const round of ROUNDS) {
    for (const [device, drive] of group.drives.entries()) {
      const ways = plans.map((plan) => plan[device][round])
      for (const [i, way] of ways.entries()) if (way.startsWith('link')) await drive.rm(`/${i}/f~`, { force: true })
      // Flushing after each step keeps the order of the ops independent of timing.
      for (let step = 0; ways.some((way) => WAYS[way][step]); step++) {
        for (const [i, way] of ways.entries())
          await WAYS[way][step]?.(new Saver(drive, `/${i}`, textWith({ [device]: round })))
        await drive.files.flushAll()
      }
      await group.endEntry(drive)
    }
  }
}

async function tidied(drives: Drive[]): Promise<void> {
  do await settled(drives)
  while ((await Promise.all(drives.map((drive) => drive.supersededCopies.flush()))).includes(true))
  await settled(drives)
}

async function meet(group: Group): Promise<void> {
  await group.together()
  await tidied(group.drives)
}

/** The devices merge, but remove no copies until `tidy` is called. */
async function meetUntidied(group: Group): Promise<void> {
  for (const drive of group.drives) drive.supersededCopies.close()
  await group.together()
}

async function tidy(drive: Drive): Promise<void> {
  const copies = new SupersededCopies(drive)
  copies.start()
  await copies.flush()
  copies.close()
}

async function pathOf(drive: Drive, dir: string, text: string): Promise<string> {
  return `${dir}/${Object.entries(await filesIn(drive, dir)).find(([, there]) => there === text)![0]}`
}

async function renameOver(drive: Drive, path: string, text: string): Promise<void> {
  await put(drive, '/tmp', text)
  await drive.rename('/tmp', path)
}

/** The texts of `f` and of its conflict copies. */
async function versionsIn(drive: Drive, dir: string): Promise<string[]> {
  const files = Object.entries(await filesIn(drive, dir))
  return files.flatMap(([name, text]) => (/^f( \(.*\))?$/.test(name) ? text : [])).sort()
}

const always = (way: string): string[] => ROUNDS.map(() => way)
const lastVersions = (devices: number): string[] =>
  NAMES.slice(0, devices)
    .map((_, i) => textWith({ [i]: 2 }))
    .sort()
const titleOf = (plan: Plan): string => plan.map((ways) => ways.join('; ')).join(' / ')
const RENAMING: Plan = [always('rename over'), always('rename over')]

/** Plans in which each device changes its way of saving from round to round. */
function mixtures(devices: number): Plan[] {
  const way = (n: number): string => MAIN_WAYS[n % MAIN_WAYS.length]
  return MAIN_WAYS.flatMap((_, first) =>
    (IS_LONG ? [1, 5] : [1]).map((stride) =>
      NAMES.slice(0, devices).map((_, i) => ROUNDS.map((n) => way(first + i + n * (stride + 2 * i)))),
    ),
  )
}

test('two devices end with one copy, which can be merged or kept', async (t) => {
  const group = await groupOf(t, 2)
  const ways = IS_LONG ? ALL_WAYS : MAIN_WAYS
  const pairs = ways.flatMap((one, i) => ways.slice(IS_LONG ? 0 : i).map((other) => [always(one), always(other)]))
  const plans = [...pairs.filter((_, i) => IS_LONG || i % 3 !== 2), ...mixtures(2)]
  await saveInTurn(group, plans)
  await meet(group)
  await group.apart()
  const [anna, bert] = group.drives
  for (const [i, plan] of plans.entries()) {
    t.alike(await versionsIn(anna, `/${i}`), lastVersions(2), titleOf(plan))
    await anna.resolveConflict(`/${i}/f`, 'mine')
    t.alike(await versionsIn(anna, `/${i}`), [textWith({ 0: 2 })])
    await bert.mergeConflict(`/${i}/f`, await bert.previewMerge(`/${i}/f`))
    t.alike(await versionsIn(bert, `/${i}`), [textWith({ 0: 2, 1: 2 })])
  }
})

test('three devices end with the last version of each, also if two have met before', async (t) => {
  const group = await groupOf(t, 3)
  const [anna, bert, cleo] = group.drives
  // Cleo edits the inode that is both a conflict copy and Bert's backup.
  const linked = [
    ['vim', 'overwrite', 'overwrite'],
    ['overwrite', 'link a backup, rename over', 'overwrite'],
    always('overwrite'),
  ]
  const plans = mixtures(3)
  await saveInTurn(group, [...plans, linked])
  for (const drive of [anna, bert]) await group.connect(drive)
  await tidied([anna, bert])
  await group.connect(cleo)
  await tidied(group.drives)
  for (const [i, plan] of plans.entries()) t.alike(await versionsIn(anna, `/${i}`), lastVersions(3), titleOf(plan))
  t.ok((await versionsIn(anna, `/${plans.length}`)).includes(textWith({ 2: 2 })), 'no edit is hidden in a backup')
})

test('a name that is too long to have a journal also ends with one copy', async (t) => {
  const group = await groupOf(t, 2)
  await group.drives[0].mkdir('/long')
  await group.apart()
  for (const round of ROUNDS) {
    for (const [device, drive] of group.drives.entries()) {
      await renameOver(drive, `/long/${'n'.repeat(255)}`, textWith({ [device]: round }))
      await group.endEntry(drive)
    }
  }
  await meet(group)
  t.alike(Object.values(await filesIn(group.drives[0], '/long')).sort(), lastVersions(2))
})

test('a copy goes when its replacement arrives later, even if its author does not remove it', async (t) => {
  const group = await groupOf(t, 2)
  const [anna, bert] = group.drives
  bert.supersededCopies.close()
  await group.apart()
  for (const [drive, text] of [
    [bert, 'draft'],
    [anna, 'of anna'],
  ] as const) {
    await renameOver(drive, '/f', text)
    await group.endEntry(drive)
  }
  bert.tasks.isSuspended = (task) => task === 'receiving'
  for (const drive of group.drives) await group.connect(drive)
  await until('anna has the conflict', async () => (await anna.conflicts()).length === 1)
  await anna.supersededCopies.flush()
  await renameOver(bert, '/f', 'of bert')
  await until('the draft is gone', async () => String(await versionsIn(anna, '/')) === 'of anna,of bert')
  t.pass()
})

test('a restart after the merge still moves the replaced versions to the history', async (t) => {
  const group = await groupOf(t, 2)
  await group.drives[0].setConfig('retention', '30d')
  await saveInTurn(group, [RENAMING])
  await meetUntidied(group)
  for (const drive of group.drives) drive.replica.acknowledge()
  await group.apart()
  await group.drives[0].replica.finalize()
  const replaced = await pathOf(group.drives[0], '/0', textWith({ 1: 0 }))
  await group.drives[0].close()
  const anna = await Drive.open(group.drives[0].dir)
  try {
    await anna.replica.finalize()
    await anna.supersededCopies.flush()
    t.alike(await versionsIn(anna, '/0'), lastVersions(2))
    await anna.undelete(replaced)
    t.is(await get(anna, replaced), textWith({ 1: 0 }))
  } finally {
    await anna.close()
  }
})

/** The ways in which a user shows that a copy is wanted. */
const CLAIMS: Record<string, (drive: Drive, copy: string, dir: string) => Promise<unknown>> = {
  edited: (drive, copy) => put(drive, copy, 'more\n', 'a'),
  renamed: (drive, copy, dir) => drive.rename(copy, `${dir}/g`),
  linked: (drive, copy, dir) => drive.link(copy, `${dir}/g`),
  'moved over the file': (drive, copy, dir) => drive.rename(copy, `${dir}/f`),
  'kept by removing the others': async (drive, _, dir) => {
    for (const text of ['of anna', 'of bert']) await drive.rm(await pathOf(drive, dir, text))
  },
}

test('a copy that somebody wants stays, and its removal brings nothing back', async (t) => {
  const group = await groupOf(t, 2)
  const [anna, bert] = group.drives
  const dirsOf = (when: string): string[] => Object.keys(CLAIMS).map((claim) => `/${claim} ${when}`)
  const wanted = [...['here', 'earlier', 'later'].flatMap(dirsOf), '/open', '/database', '/repository.git']
  const dirs = [...wanted, '/unwanted']
  const claim = async (drive: Drive, when: string): Promise<void> => {
    for (const [i, dir] of dirsOf(when).entries())
      await Object.values(CLAIMS)[i](drive, await pathOf(drive, dir, 'draft\n'), dir)
  }
  for (const dir of dirs) await anna.mkdir(dir)
  await group.apart()
  for (const [drive, text] of [
    [anna, 'draft\n'],
    [bert, 'of bert'],
    [anna, 'of anna'],
  ] as const) {
    for (const dir of dirs) await renameOver(drive, `${dir}/f`, text)
    await group.endEntry(drive)
  }
  await meetUntidied(group)
  await group.apart()
  await claim(bert, 'earlier')
  await bert.rename(await pathOf(bert, '/unwanted', 'of bert'), '/unwanted/f')
  await group.endEntry(bert)
  await put(anna, `${await pathOf(anna, '/database', 'draft\n')}-wal`, Buffer.from('377f0682', 'hex'))
  const open = await anna.open(await pathOf(anna, '/open', 'draft\n'), 'r+')
  await claim(anna, 'here')
  await tidy(anna)
  await open.close()
  await group.endEntry(anna)
  await claim(bert, 'later')
  await group.together()
  await tidy(bert)
  for (const dir of wanted)
    t.ok(
      Object.values(await filesIn(anna, dir)).some((text) => text.startsWith('draft')),
      dir,
    )
  t.alike(await filesIn(anna, '/unwanted'), { f: 'of bert' })
})

test('removing superseded copies is no mass deletion', async (t) => {
  const anna = await Drive.create(join(scratchDir(t), 'anna'))
  t.teardown(() => anna.close(), { force: true })
  await put(anna, '/f', 'text')
  const file = anna.tree.get((await anna.stat('/f')).ino)!
  const isReported = (name: string, basis: UnlinkOp['basis']): boolean => {
    const changes = new ChangeSet()
    const time = { sec: file.ctime + 3600, nsec: 0 }
    const ops = Array.from({ length: 1000 }, (_, ino): UnlinkOp => {
      changes.inode(ino + 2, file)
      return { type: 'unlink', parent: ROOT_INO, name: Buffer.from(name), ino: ino + 2, dir: false, time, basis }
    })
    let reports = 0
    const other = { replica: anna.replica, timers: anna.timers, device: { publicKey: Buffer.alloc(32) } }
    const watcher = new MassChanges(other, () => reports++)
    watcher.received([{ inc: anna.journal.incarnation, seq: 1, clockMs: 0, first: 1, context: [], ops }], changes)
    watcher.flush()
    return reports > 0
  }
  t.absent(isReported('f (conflict, anna, 2026-05-01)', { keeps: [] }))
  t.ok(isReported('f (conflict, anna, 2026-05-01)', {}))
  t.ok(isReported('f', { keeps: [] }))
})
