/** Two devices save one file, or resolve one conflict, while they are apart. Each combination has a directory. */
import test, { type Assert } from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { Group } from '../helpers/group.js'
import { IS_LONG } from '../helpers/long.js'
import { filesIn, get, put, Saver, WAYS, type Step } from '../helpers/saving.js'

const TEXTS = ['text of anna\n', 'text of bert\n']

/** The steps of the two devices in one directory. */
interface Race {
  dir: string
  title: string
  steps: Step[][]
}

/** The order in which the devices run their steps: [device, first step, end step (exclusive)]. */
type Schedule = [device: number, from: number, to: number][]

/** Every pair of save methods also runs with the devices swapped, so these schedules cover both orders. */
const SCHEDULES: Record<string, Schedule> = {
  'one after the other': [
    [0, 0, Infinity],
    [1, 0, Infinity],
  ],
  'step by step': [0, 1, 2, 3, 4, 5].flatMap((n): Schedule => [
    [0, n, n + 1],
    [1, n, n + 1],
  ]),
}

async function pair(t: Assert): Promise<Group> {
  const group = await Group.of(t, ['anna', 'bert'])
  return group
}

function races(ways: Record<string, Step[]>): Race[] {
  const all = Object.entries(ways)
  return all.flatMap(([one, first], i) =>
    all.map(([other, second], j) => ({ dir: `/${i}-${j}`, title: `${one} / ${other}`, steps: [first, second] })),
  )
}

async function race(group: Group, all: Race[], schedule: Schedule): Promise<void> {
  await group.apart()
  for (const [device, from, to] of schedule) {
    const drive = group.drives[device]
    for (const { dir, steps } of all) {
      for (const step of steps[device].slice(from, to)) await step(new Saver(drive, dir, TEXTS[device]))
    }
    await group.endEntry(drive)
  }
  await group.together()
}

/** Each device reads the base text, so that it has it while they are apart. */
async function prepare(group: Group, all: Race[], isLinked: boolean): Promise<void> {
  const [anna, bert] = group.drives
  for (const { dir } of all) {
    await anna.mkdir(dir)
    await put(anna, `${dir}/f`, 'base\n')
    if (isLinked) await anna.link(`${dir}/f`, `${dir}/link`)
  }
  await group.endEntry(anna)
  await group.settled()
  for (const { dir } of all) await get(bert, `${dir}/f`)
}

/**
 * The races after which the devices differ, or a text is missing from `f` and from the listed conflict copies of `f`
 * and its link.
 */
async function failures([anna, bert]: Drive[], all: Race[]): Promise<string[]> {
  const conflicts = await anna.conflicts()
  const failed: string[] = []
  for (const { dir, title } of all) {
    const files = await filesIn(anna, dir)
    const copies = conflicts.filter((c) => [`${dir}/f`, `${dir}/link`].includes(String(c.plain?.path)))
    const texts = ['f', ...copies.map((c) => String(c.aside.path).slice(dir.length + 1))].map((name) => files[name])
    const isKept = 'f' in files && TEXTS.every((text) => texts.some((there) => there.includes(text)))
    const isSame = JSON.stringify(files) === JSON.stringify(await filesIn(bert, dir))
    if (!isKept || !isSame) failed.push(`${title}: ${JSON.stringify(files)}`)
  }
  return failed
}

for (const [order, schedule] of Object.entries(SCHEDULES)) {
  for (const isLinked of [false, true]) {
    test(`both texts survive all ways of saving ${isLinked ? 'a hard link' : 'a file'} (${order})`, async (t) => {
      const group = await pair(t)
      // One pair in five still puts each way on each device.
      const all = races(WAYS).filter((_, i) => IS_LONG || !isLinked || i % 5 === 0)
      await prepare(group, all, isLinked)
      await race(group, all, schedule)
      t.alike(await failures(group.drives, all), [])
    })
  }
}

test('a backup holds the text that its editor saw, and nothing else is left behind', async (t) => {
  const group = await pair(t)
  const all = races({ 'in place': WAYS['truncate and write'], append: WAYS.append, vim: WAYS.vim, emacs: WAYS.emacs })
  await prepare(group, all, false)
  await race(group, all, SCHEDULES['one after the other'])
  for (const { dir, title } of all.filter(({ title }) => /vim|emacs/.test(title))) {
    const { 'f~': backup, ...rest } = await filesIn(group.drives[0], dir)
    t.is(Object.keys(rest).length, 2, `${title}: the file and one copy`)
    if (!/vim/.test(title)) t.is(backup, 'base\n', title)
    if (!/emacs/.test(title)) t.is(backup, undefined, title)
  }
})

test('an edit follows a file that was only renamed, and a line follows a rotated log', async (t) => {
  const group = await pair(t)
  const move: Step[] = [(s) => s.rename('f', 'g')]
  const rotate: Step[] = [(s) => s.rename('f', 'f.1'), (s) => s.write('f', 'w', '')]
  const all = [
    [move, WAYS.overwrite],
    [WAYS.overwrite, move],
    [rotate, WAYS.append],
    [WAYS.append, rotate],
  ].map((steps, i): Race => ({ dir: `/${i}`, title: '', steps }))
  await prepare(group, all, false)
  await race(group, all, SCHEDULES['one after the other'])
  t.alike(await Promise.all(all.map(({ dir }) => filesIn(group.drives[0], dir))), [
    { g: TEXTS[1] },
    { g: TEXTS[0] },
    { f: '', 'f.1': `base\n${TEXTS[1]}` },
    { f: '', 'f.1': `base\n${TEXTS[0]}` },
  ])
})

test('a copy that a device names itself, as in a resync, is listed everywhere and can be resolved', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  for (const name of ['f', 'f (conflict, anna, 2026-01-01)', 'g', '.g (conflict, anna, 2026-01-01).swp']) {
    await put(anna, `/${name}`, name)
  }
  await anna.rename('/g', '/g (conflict, anna, 2026-01-01)')
  await put(anna, '/g', 'new')
  await group.endEntry(anna)
  await group.settled()
  t.alike(
    (await bert.conflicts()).map((c) => String(c.plain?.path)),
    ['/f', '/g'],
  )
  await bert.resolveConflict('/g', 'theirs')
  t.is(await get(bert, '/g'), 'g')
})

/** Resolutions of a conflict between `f`, which has bert's text, and its copy, with the texts that each one keeps. */
const CHOICES: Record<string, { keeps: string[]; steps: Step[] }> = {
  'keep the file': { keeps: [TEXTS[1]], steps: [(s) => s.resolve('file')] },
  'keep the copy': { keeps: [TEXTS[0]], steps: [(s) => s.resolve('copy')] },
  'keep both': { keeps: TEXTS, steps: [(s) => s.resolve('both')] },
  'rm f': { keeps: [TEXTS[0]], steps: [(s) => s.rm('f')] },
  'rm f; mv COPY f': {
    keeps: [TEXTS[0]],
    steps: [(s) => s.rm('f'), async (s) => s.rename(await s.conflictCopy(), 'f')],
  },
  'cp COPY f; rm COPY': {
    keeps: [TEXTS[0]],
    steps: [async (s) => s.copy(await s.conflictCopy(), 'f'), (s) => s.rmConflictCopy()],
  },
  'merge by hand; rm COPY': {
    keeps: ['merged\n'],
    steps: [(s) => s.write('f', 'w', 'merged\n'), (s) => s.rmConflictCopy()],
  },
}

for (const way of ['truncate and write', 'rename over']) {
  test(`a conflict that two devices resolve keeps what either chose (${way})`, async (t) => {
    const group = await pair(t)
    const [anna, bert] = group.drives
    const all = races(Object.fromEntries(Object.entries(CHOICES).map(([name, { steps }]) => [name, steps])))
    await prepare(group, all, false)
    await race(
      group,
      all.map((r) => ({ ...r, steps: [WAYS[way], WAYS[way]] })),
      SCHEDULES['one after the other'],
    )
    for (const { dir } of all) for (const drive of group.drives) await filesIn(drive, dir)
    await race(group, all, SCHEDULES['one after the other'])
    const failed: string[] = []
    for (const { dir, title } of all) {
      const files = await filesIn(anna, dir)
      const [one, other] = title.split(' / ').map((choice) => CHOICES[choice])
      const texts = Object.values(files)
      const isKept = [...one.keeps, ...other.keeps].every((text) => texts.includes(text))
      const isSettled = one !== other || texts.length === one.keeps.length
      const isSame = JSON.stringify(files) === JSON.stringify(await filesIn(bert, dir))
      if (!isKept || !isSettled || !isSame) failed.push(`${title}: ${JSON.stringify(files)}`)
    }
    t.alike(failed, [])
  })
}
