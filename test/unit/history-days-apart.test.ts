/** After days apart, the merge sorts a device's new changes before older ones of others. The history keeps their times. */
import test, { type Assert } from 'brittle'
import { Folders } from '../../lib/history/folders.js'
import { Removals } from '../../lib/history/removals.js'
import { TrashList } from '../../lib/history/trash-list.js'
import { listVersions, listVersionsBelow, type VersionParts } from '../../lib/history/versions.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { TestDevice } from '../helpers/device.js'
import { namesThen, shownNow, shownThen } from '../helpers/past.js'

const START_MS = Date.UTC(2026, 4, 1)
const DAY = 86_400_000
const day = (n: number): number => START_MS + n * DAY

type Action = (d: TestDevice, fill: number) => unknown

function deliver(from: TestDevice, to: TestDevice): void {
  from.commit()
  to.history.arriving([...from.logs].flatMap(([inc, log]) => (inc === to.inc ? [] : log.slice(to.engine.applied(inc)))))
  to.pull(from)
}

/** The desk acts on day 3, which a box hears of on day 4. The laptop acts on day 6, and all meet on day 7. */
async function apart(
  t: Assert,
  onDesk: Action,
  onLaptop: Action,
  check: (d: TestDevice, onDay3: string) => unknown,
): Promise<void> {
  const devices = [1, 2, 3].map((inc) => new TestDevice(inc, START_MS, false))
  const [desk, laptop, box] = devices
  const setDay = (n: number): void => devices.forEach((d) => (d.clockMs = day(n)))
  const meet = (): void => devices.forEach((from) => devices.forEach((to) => from !== to && deliver(from, to)))
  for (const d of devices) {
    d.engine.share(START_MS, 1)
    d.history.retentionMs = () => 30 * DAY
    d.history.isOn()
    t.teardown(() => d.close())
  }
  for (const name of ['plan', 'other']) desk.write(desk.make(name), 1)
  desk.make('inner', undefined, desk.mkdir('y', desk.mkdir('x')))
  meet()
  for (const n of [1, 2, 3]) {
    setDay(n)
    desk.commit(true)
  }
  onDesk(desk, 3)
  const onDay3 = shownNow(desk)
  setDay(4)
  deliver(desk, box)
  setDay(6)
  onLaptop(laptop, 6)
  laptop.commit()
  setDay(7)
  for (const isFinal of [false, true]) {
    for (let round = 0; round < 2; round++) {
      for (const d of devices) d.commit(true)
      meet()
    }
    for (const d of devices) {
      if (isFinal) d.engine.settle([[1], [2], [3]])
      if (shownThen(d, d.past(), day(7)) !== shownNow(d)) t.fail('the present is the merged state')
      await check(d, onDay3)
    }
  }
}

const write =
  (name: string): Action =>
  (d, fill) =>
    d.write(d.child(name), fill)
const save =
  (name: string): Action =>
  (d, fill) => [d.write(d.make('tmp'), fill), d.rename('tmp', name)]
const create: Action = (d, fill) => d.write(d.make('new'), fill)
const remove =
  (name: string): Action =>
  (d) =>
    d.unlink(name)
const move =
  (name: string): Action =>
  (d) =>
    d.rename(name, `${name} 2`)

const PAIRS: Record<string, [Action, Action]> = {
  'both write a file': [write('plan'), write('plan')],
  'both save a file by rename': [save('plan'), save('plan')],
  'both create a name': [create, create],
  'a write meets a save': [write('plan'), save('plan')],
  'a write meets a removal': [write('plan'), remove('plan')],
  'they save different files': [save('plan'), save('other')],
  'they remove and rename different files': [remove('plan'), move('other')],
  'they rename a folder and a file': [move('x'), move('other')],
}
for (const [name, [onDesk, onLaptop]] of Object.entries(PAIRS)) {
  test(`day 4 has the changes of day 3, and none of day 6: ${name}`, async (t) => {
    await apart(t, onDesk, onLaptop, (d, onDay3) => t.is(shownThen(d, d.past(), day(4)), onDay3))
  })
}

for (const [name, edit] of Object.entries({ 'in place': write('plan'), 'by rename': save('plan') })) {
  test(`each version that was saved ${name} is found by its time`, async (t) => {
    const twice: Action = (d, fill) => [edit(d, fill), d.commit(), (d.clockMs += DAY / 2), edit(d, fill + 1)]
    await apart(t, edit, twice, (d) => {
      const past = d.past()
      const versionAt = (n: number): number => {
        const names = namesThen({ tree: d.t.tree, history: d.history, past }, ROOT_INO, day(n))
        const { ino } = names.find(({ key, name }) => d.t.tree.openName(key, name).toString() === 'plan')!
        return d.t.chunks.get(past.content(ino, day(n))!.extents[0].chunk)!.h[0]
      }
      t.alike([2, 3, 5, 6, 6.25, 6.5, 7].map(versionAt), [1, 3, 3, 6, 6, 7, 3])
    })
  })
}

test('the two sides of a conflict keep the times of their edits', async (t) => {
  await apart(t, write('plan'), write('plan'), (d) => {
    const sides = d.names().filter((name) => name.startsWith('plan'))
    t.alike(
      sides.map((name) => d.t.tree.get(d.child(name))!.mtime * 1000),
      [day(3), day(6)],
    )
  })
})

test('a short listing of the trash starts with the latest deletion', async (t) => {
  const removeMany: Action = (d) => ['a', 'b', 'c', 'd'].map((name) => [d.make(name), d.unlink(name)])
  await apart(t, removeMany, remove('plan'), async (d) => {
    const folders = new Folders(d.t.tree, Buffer.from('/'))
    const host = { db: d.t.db, tree: d.t.tree, history: d.history, engine: d.engine, journal: d, order: undefined }
    const list = new TrashList(folders, { all: false, limit: 2, untilMs: Infinity })
    for await (const removal of new Removals(host, folders).read(() => {})) if (!list.add(removal)) break
    t.alike(
      list
        .finish()
        .slice(0, 2)
        .map(({ removal }) => removal.timeMs),
      [day(6), day(3)],
    )
  })
})

const often =
  (edit: Action): Action =>
  (d, fill) => {
    for (let i = 0; i < 4; i++) {
      edit(d, 10 * fill + i)
      d.commit()
      d.clockMs += DAY / 24
    }
  }

for (const name of ['both write a file', 'both save a file by rename', 'they save different files']) {
  test(`a short log is the start of the whole log: ${name}`, async (t) => {
    await apart(t, often(PAIRS[name][0]), often(PAIRS[name][1]), async (d) => {
      const host = { db: d.t.db, tree: d.t.tree, history: d.history, engine: d.engine, journal: d, past: d.past() }
      const log = { deviceOf: () => undefined } as unknown as VersionParts['log']
      const parts = { ...host, log, device: { publicKey: Buffer.alloc(32) }, timers: { nowMs: () => 0 } }
      for (const [list, path] of [
        [listVersions, '/plan'],
        [listVersions, '/'],
        [listVersionsBelow, '/'],
      ] as const) {
        const times = async (limit: number): Promise<number[]> =>
          (await list(parts, Buffer.from(path), limit)).events.map(({ timeMs }) => timeMs)
        const whole = await times(1000)
        for (const limit of [3, 6]) t.alike(await times(limit), whole.slice(0, limit), `${list.name} ${path}`)
      }
    })
  })
}

test('folders that both devices have moved never contain each other', async (t) => {
  const invert: Action = (d) => [d.rename('y', 'z', d.child('x'), ROOT_INO), d.rename('x', 'x', ROOT_INO, d.child('z'))]
  const lift: Action = (d) => d.rename('y', 'y', d.child('x'), ROOT_INO)
  await apart(t, invert, lift, (d) => t.is(shownThen(d, d.past(), day(4)).match(/inner/g)?.length, 1))
})
