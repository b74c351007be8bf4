/**
 * Everyday actions and random scripts pass the merge's checks for loss, exposure and silent outcomes through a resync too,
 * and follow its two rules (docs/internals/membership.md, "Resync").
 */
import test, { type Assert } from 'brittle'
import { CALLS } from '../helpers/convergence/calls.js'
import type { Device } from '../helpers/convergence/device.js'
import { CHANGES, SAVES, START } from '../helpers/convergence/everyday.js'
import { describe } from '../helpers/convergence/outcomes.js'
import { failureOf, parse } from '../helpers/convergence/play.js'
import { PROGRAMS } from '../helpers/convergence/random.js'
import { namesOf, type Named } from '../helpers/convergence/view.js'
import { Witness } from '../helpers/convergence/witness.js'
import { Programs } from '../helpers/device.js'
import { IS_LONG } from '../helpers/long.js'
import { FINAL_MS } from './devices/scripted.js'
import { makeWatchedFolder, TOGETHER, watchedFolder } from './devices/watched-folder.js'
import { World } from './devices/world.js'

/** What the devices did together, what the others did, and what the returning device did. */
type Case = [before: string, theirs: string, ours: string]

const COMMON = parse(START).flatMap((step) => (/sync|rest/.test(step) ? [] : step.slice(2).replace(' &', '')))
const ACTIONS = [
  ...Object.values({ ...SAVES, ...CHANGES }),
  ...['chmod d/f 0o600', 'chmod d/f 0o755', 'chmod d 0o700', 'share d/f 5', 'ln d/f e/f', 'ln d/f p/f', 'empty d/f'],
  ...['chmod d/f 0o600, write d/f T', 'chmod d 0o700, write d/f T', 'mv d p/d', 'mv d/f p/f, write p/f T'],
  'mv d/f d/f.1, create d/f, append d/f T',
  'rm d/s/n, rm d/s, rm d/f, rm d, mkdir d, mkdir d/s, create d/s/n, write d/s/n T',
  'mkprivate d/s, create d/s/m, write d/s/m T',
]
const PAIRS = ['', ...ACTIONS].flatMap((theirs) => ACTIONS.map((ours): Case => ['', theirs, ours]))
const FILES = ['d/f', 'd/f', 'd/f', 'e/f', 'p/f', 'f', 'f~', 'f.1', 'f-wal', 'd/f-wal']
/** A resync closes all files, and reapplies no repack. */
const SIMPLE_PROGRAMS = PROGRAMS.map(String).filter((calls) => !/@|open|repack| 0\b(?!o)| 1\b/.test(calls))

function randomCase(seed: number): Case {
  const p = new Programs(seed)
  const script = (most: number) =>
    Array.from({ length: p.below(most + 1) }, () => {
      if (p.below(2) === 0) return p.pick(ACTIONS)
      const words: Record<string, string> = { F: p.pick(FILES), G: p.pick(FILES) }
      const calls = p.pick(SIMPLE_PROGRAMS).replaceAll(',', ', ')
      return calls.replace(/[FG]/g, (letter) => words[letter]).replace(/((chown|share|chmod) \S+) T/g, '$1 4')
    }).join(', ')
  return [script(3), script(3), script(4)]
}

/** Each write gets a text of its own. */
class Player {
  readonly witness = new Witness()
  #text = 1

  play(d: Device, script: string): Named[] {
    for (const step of script ? parse(script) : []) {
      const [action, file = '', given = ''] = step.split(' ')
      const argument = /^(T|99)$/.test(given) ? String(++this.#text) : given
      this.witness.watch(d, action, file, argument, () => CALLS[action](d, file, argument))
    }
    return namesOf(d)
  }
}

const shown = ({ path, lines, admits }: Named): string => `${path} ${lines.join()} ${admits}`

function checkRules(base: Named[], theirs: Named[], ours: Named[], result: Named[]): void {
  const listing = (names: Named[]) => String(names.map(shown).sort())
  if (JSON.stringify(theirs) === JSON.stringify(base) && listing(result) !== listing(ours))
    throw new Error('the others have changed nothing, but the result differs')
  const old = new Set(base.flatMap(({ lines }) => lines))
  for (const { id, lines, path } of theirs.filter((one) => one.lines.some((text) => !old.has(text)))) {
    const isKept = result.some((one) => one.id === id && `${one.lines.join()},`.startsWith(`${lines.join()},`))
    if (!isKept) throw new Error(`their ${path} has not stayed as it was`)
  }
}

/** A file that the returning device has moved or removed must not silently stay where it was. Journals are not reported. */
function checkReported(base: Named[], ours: Named[], result: Named[], reported: Set<string>): void {
  for (const { id, path, above } of base.filter((one) => !one.isFolder && !one.path.endsWith('-wal'))) {
    const [here, there] = [ours, result].map((names) => names.find((one) => one.id === id && one.path === path))
    if (!here && there && ![id, ...above].some((one) => reported.has(one)))
      throw new Error(`${path} has stayed silently`)
  }
}

async function checkCases(t: Assert, cases: Case[]): Promise<void> {
  const world = new World(1)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, bob] = [world.add('ada'), world.add('bob')]
  ada.create()
  bob.boot()
  net.every(500, () => net.connectAll())
  await wait(20_000)
  const { roster } = ada.s.replica
  const players = cases.map(() => new Player())
  const bases = cases.map(([before], n) => {
    makeWatchedFolder(ada, n)
    const d = watchedFolder(ada, TOGETHER, n)
    const base = players[n].play(d, [...COMMON, before || 'forget'].join(', '))
    players[n].witness.checkPlaces(d)
    return base
  })
  await wait(FINAL_MS)
  net.partition([['ada'], ['bob']])
  await wait(30_000)
  roster.setAside(bob.publicKey)
  const sides = cases.map(([, theirs, ours], n) => [
    players[n].play(watchedFolder(ada, 1, n), theirs),
    players[n].play(watchedFolder(bob, 2, n), ours),
  ])
  await wait(5000)
  net.heal()
  await wait(60_000)
  t.is(world.counts['begun anew'], 1)
  const inos = bob.s.replica.db.sql.prepare("SELECT ino FROM notice WHERE kind = 'unapplied'").pluck().all() as number[]
  const { tree } = bob.s.replica
  const reported = new Set(inos.map((ino) => tree.globalId(tree.get(ino)!).toString('hex')))
  t.ok(reported.size > 0, 'some moves and removals were contested')
  const failures = cases.flatMap((scripts, n) => {
    const [d, { witness }] = [watchedFolder(ada, 1, n), players[n]]
    const failure = failureOf(() => {
      witness.look(d)
      witness.checkPlaces(d)
      checkRules(bases[n], sides[n][0], sides[n][1], namesOf(d))
      checkReported(bases[n], sides[n][1], namesOf(d), reported)
    })
    return failure ? `${scripts.join(' | ')}: ${failure}, in ${describe(d)}` : []
  })
  t.is(failures.join('\n'), '')
}

const BATCH = 400
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i)
/** A prime, so that a part has some pairs of each action. */
const PARTS = 7

for (const part of range(IS_LONG ? PARTS : 1))
  test(`pairs of everyday actions, part ${part + 1}`, (t) =>
    checkCases(
      t,
      PAIRS.filter((_, i) => i % PARTS === part),
    ))

test('a restriction of a new file does not concern the untouched one that had its name', (t) =>
  checkCases(t, [
    ['', '', 'mv d/f e/f, create d/f, write d/f T, chmod d/f 0o600'],
    ['', '', 'create d/tmp, write d/tmp T, mv d/tmp d/f, chmod d/f 0o600'],
    ['', 'mv d/f d/f-wal', 'rm d/f'],
    ['', 'write d/f T', 'mv d/f e/f'],
  ]))

test('a copy goes beside a hard link that is not in a trash', (t) =>
  checkCases(t, [
    [
      '',
      'ln d/f g, mkdir .trash, mv d .trash/d',
      'mv d/f f~, create d/f, write d/f T, chmod d/f 0o600, rm d/f, forget, create d/f, write d/f T',
    ],
  ]))

test('the folder of a hard link that was removed has no effect on the permissions of the file', (t) =>
  checkCases(t, [
    ['', '', 'write d/f T, ln d/f p/f, rm p/f'],
    ['mv d/f p/f', 'write p/f T', 'ln p/f e/f, rm e/f, write p/f T'],
    ['mv d/f p/f', 'mv p/f e/f', 'ln p/f d/f, rm d/f, write p/f T'],
    ['', 'mv d/f e/f', 'mv d/f f'],
  ]))

test('a new file can take the name of a database that was moved with ln and rm, and has left its journal', (t) =>
  checkCases(t, [
    ['create d/f-wal, write d/f-wal T', '', 'ln d/f e/f, rm d/f, forget, create d/f, write d/f T'],
    ['', 'mv d/f e/f', 'mv d/f f'],
  ]))

for (const batch of range(IS_LONG ? 10 : 1))
  test(`random scripts, batch ${batch + 1}`, (t) =>
    checkCases(
      t,
      range(BATCH).map((i) => randomCase(batch * BATCH + i)),
    ))
