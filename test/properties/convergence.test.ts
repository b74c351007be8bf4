/** The tree is a function of the log. Longer runs: `npm run soak -- exhaustive` and `npm run soak -- agreement`. */
import test from 'brittle'
import { checkSchedules, enumerate, FAMILIES, startOf } from '../helpers/convergence/exhaustive.js'
import { RELEASED_FAULTS } from '../helpers/convergence/faults.js'
import { orders } from '../helpers/convergence/outcomes.js'
import { failureOf, parse, playing } from '../helpers/convergence/play.js'
import { checkSeed, scriptOf } from '../helpers/convergence/random.js'
import { visibleFiles } from '../helpers/convergence/repacks.js'
import { Programs } from '../helpers/device.js'
import { IS_LONG } from '../helpers/long.js'

/** Three devices play a script, and the second finalizes all that it can. Returns what the first one ends with. */
function outcomeOf(script: string): { redone: number; sizes: Record<string, number> } {
  return playing([{}, {}, {}], (play) => {
    play.schedule = (device, ways) => (device === 2 ? ways : 0)
    for (const step of parse(script)) play.step(step)
    play.finish()
    const { tree, engine } = play.devices[0]
    const sizes: Record<string, number> = {}
    tree.list(
      tree.get(1)!,
      0,
      (name, ino) => (sizes[name.toString().replace(/ \(.*/, ' copy')] = tree.get(ino)!.size) >= 0,
    )
    return { redone: engine.redone, sizes }
  })
}

for (const [name, family] of Object.entries(FAMILIES)) {
  test(`all short scripts converge under every schedule: ${name}`, (t) => {
    const { scripts, runs, failures } = enumerate(family, IS_LONG ? 3 : 2, checkSchedules)
    t.alike(failures, [])
    t.ok(runs > scripts && scripts > 0, 'there were schedules to choose from')
  })
}

test('the scripts that split devices of release 1.0 converge', (t) => {
  for (const [name, script] of Object.entries(RELEASED_FAULTS))
    t.ok(checkSchedules(startOf(FAMILIES[name]), parse(script)) > 1, name)
})

test('random scripts converge', (t) => {
  for (let seed = 1; seed <= 30; seed++)
    t.is(
      failureOf(() => checkSeed(seed, scriptOf(seed, 80))),
      undefined,
      `seed ${seed}`,
    )
})

test('programs see the same files with and without repacks', (t) => {
  const on = (device: number, calls: string) => parse(`${calls}, pull ${3 - device}`).map((call) => `${device} ${call}`)
  const edits = 'repack f, repack f 2, patch f, download f, rm f, mv f g, restart'
  const cases = {
    repacks: [...on(1, edits), ...on(2, edits)],
    'repacked-logs': [...on(1, 'append f, patch f, shorten f, rm f'), ...on(2, 'repack f, repack f 2, restart')],
  }
  for (const [name, steps] of Object.entries(cases)) {
    const filesAfter = (script: string[]): string =>
      playing([{}, {}], (play) => {
        for (const step of [...parse(FAMILIES[name].start), '1 sync', ...script]) play.step(step)
        play.meet()
        return visibleFiles(play.devices[0]).join('\n')
      })
    const random = new Programs(1)
    const scripts = Array.from({ length: IS_LONG ? 5000 : 150 }, () =>
      Array.from({ length: 8 }, () => random.pick(steps)),
    )
    const without = (script: string[]) => script.map((step) => step.replace('repack f', 'repack nothing'))
    t.alike(scripts.filter((script) => filesAfter(script) !== filesAfter(without(script))).slice(0, 3), [], name)
  }
})

test('an unrelated late entry undoes no ordinary work', (t) => {
  const { redone } = outcomeOf(`3 create late,
    1 create log, 1 append log, 1 append log, 1 patch log, 1 append log, 1 mv log log.1, 1 create log, 1 rm log.1,
    1 create f, 1 write f, 1 mv f f~, 1 create f, 1 write f, 1 rm f~, 1 create tmp, 1 append tmp, 1 mv tmp f,
    1 open f, 1 rm f, 1 patch @, 1 tmpfile, 1 write @, 1 ln @ f`)
  t.is(redone, 0)
})

test('an unrelated late entry undoes the entries whose horizon mattered', (t) => {
  // The third device has not seen the exchange, so its entry lowers the horizon of the removal.
  const script = `3 create g, 3 sync, 3 chmod g, ${FAMILIES.exchanges.start}, 1 pull 2, 2 pull 1, ${RELEASED_FAULTS.exchanges}, 1 pull 2`
  t.is(outcomeOf(script).redone - outcomeOf(script.replace('3 chmod g', '3 check')).redone, 1)
})

test('a save by exchange that meets an edit leaves no temporary file', (t) => {
  const { sizes } = outcomeOf('1 create f, 1 sync, 1 write f, 2 create tmp, 2 swap tmp f, 2 rm tmp')
  t.alike(sizes, { f: 0, 'f copy': 10 })
})

test('undoing a change of attributes does not bring back a file that was freed', (t) => {
  const script = '2 create f, 2 open f, 2 rm f, 2 sync, 1 create g, 2 chmod @, 2 setxattr @, 2 close, 2 restart'
  t.alike(outcomeOf(script).sizes, { g: 0 })
})

test('a conflict copy that a late edit restores is listed again', (t) => {
  playing([{}, {}], (play) => {
    for (const step of parse(`${FAMILIES.choices.start}, 1 sync, 1 rm 0, 2 patch 0`)) play.step(step)
    t.is(play.finish().filter((row) => row.includes('copy of')).length, 1)
  })
})

for (const [mover, other, expected] of [
  ['mv f g', 'mv f f~, rm f~', { g: 10 }],
  ['mv f g', 'mv f f~, create f, rm f~', { f: 0, g: 10 }],
  ['mv f g', 'mv f f~, create f', { f: 0, g: 10 }],
  ['mv f g', 'mv f h, create tmp, mv tmp h', { g: 10, h: 0 }],
  ['mv f g, rm g', 'mv f f~, rm f~', {}],
] as const) {
  test(`"${mover}" and "${other}" give the same files in any order`, (t) => {
    for (const steps of orders(parse(mover), parse(other)).map((order) => order.join(', ')))
      t.alike(outcomeOf(`1 create f, 1 write f, 1 sync, ${steps}`).sizes, expected, steps)
  })
}

test('of two equal files that were created under one name, a device removes only its own', (t) => {
  const made = 'create f, write f 1'
  for (const [one, other, expected] of [
    [made, `${made}, rm f`, [10]],
    ['create tmp, write tmp 1, mv tmp f', `${made}, rm f`, [10]],
    [made, `${made}, mv f g, rm g`, [10]],
    [`${made}, rm f`, `${made}, rm f`, []],
  ] as const) {
    for (const steps of orders(parse(one), parse(other)).map((order) => order.join(', ')))
      t.alike(Object.values(outcomeOf(steps).sizes), expected, steps)
  }
  const steps = ['1 create f', '1 write f 1', '2 create f', '2 write f 1', '2 rm f']
  t.alike(outcomeOf(steps.join(', ')).sizes, { f: 10 })
  for (const last of ['1 rm f', '1 patch f', '1 mv f g', '2 create f']) t.ok(checkSchedules([], [...steps, last]), last)
})

test('a file that is moved onto its copy survives the end of that copy', (t) => {
  for (const end of ['rm g', 'empty g', 'create tmp, mv tmp g']) {
    for (const steps of orders(['mv f g'], parse(`create g, write g 1, ${end}`)).map((order) => order.join(', ')))
      t.ok(Object.values(outcomeOf(`1 create f, 1 write f 1, 1 sync, ${steps}`).sizes).includes(10), steps)
  }
})

for (const [when, steps] of [
  ['in the entry that acknowledges its removal', '1 fetch 2'],
  ['after other devices have freed it', '1 sync, 2 chmod f'],
]) {
  test(`an open conflict copy comes back whole ${when}`, (t) => {
    const start = `1 create f, 1 sync, 1 write f 2, 2 write f 3, 1 sync, 1 open 0, 2 write f 2, ${steps}`
    t.alike(outcomeOf(start).sizes, { f: 10 })
    t.alike(outcomeOf(`${start}, 1 append @`).sizes, { f: 10, 'f copy': 20 })
    t.alike(outcomeOf(`${start}, 1 ln @ g`).sizes, { f: 10, g: 10 })
  })
}
