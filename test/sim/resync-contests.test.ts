/** A resync reproduces what only the returning device has changed, and hides nothing that both sides have touched. */
import test from 'brittle'
import { namesBelow } from '../../lib/join/diverged-folders.js'
import type { ContentOp, Op } from '../../lib/log/ops.js'
import { Notices } from '../../lib/offline-work/notices.js'
import { noticeWarning } from '../../lib/status/notice-texts.js'
import { ROOT_INO, S_IFDIR, S_IFREG } from '../../lib/tree/inode.js'
import { GuardedTable } from '../../lib/vfs/views/guarded-table.js'
import { CAN } from '../helpers/convergence/everyday.js'
import { parse } from '../helpers/convergence/play.js'
import { SaveFacts } from '../helpers/save-facts.js'
import type { SimDevice } from './devices/device.js'
import type { Liar } from './devices/liar.js'
import { FINAL_MS, threeDevices } from './devices/scripted.js'
import { World } from './devices/world.js'

const START = 'mkdir d, mkdir p 700, create d/f, write d/f old'
const WAL = 'create d/f-wal, write d/f-wal log'
const OTHER = 'create d/e, write d/e other'
const GIT = 'mkdir g, mkdir g/objects, mkdir g/refs, create g/refs/main, create g/HEAD, write g/HEAD head'
const RM_GIT = 'rm g/HEAD, rm g/refs/main, rm g/refs, rm g/objects, rm g'
const SED = (text: string) => `create d/tmp, write d/tmp ${text}, mv d/tmp d/f`
const EMACS = (text: string) => `mv d/f d/f~, create d/f, write d/f ${text}`

/** What both did before, what the others and the returning device did, and the result. `*` marks a conflict copy. */
const CASES: [before: string, theirs: string, ours: string, result: string][] = [
  ['append d/f line', '', 'write d/f ours', 'd/f=ours'],
  ['append d/f line', '', 'write d/f ours, append d/f more', 'd/f=ours+more'],
  ['append d/f line', 'append d/f theirs', 'write d/f ours', 'd/f*=ours d/f=old+line+theirs'],
  ['append d/f line', '', 'append d/f more, write d/f ours', 'd/f=ours'],
  ['', 'mv d/f d/g', 'write d/f ours', 'd/g*=ours d/g=old'],
  ['', 'chmod d/f 600', 'chmod d/f 755', 'd/f=old:700'],
  [WAL, '', 'write d/f ours', 'd/f-wal=log d/f=ours'],
  [WAL, 'write d/f-wal theirs', 'rm d/f, rm d/f-wal', 'd/f-wal=theirs d/f=old'],
  [WAL, 'write d/f-wal theirs', 'mv d/f g, mv d/f-wal g-wal', 'd/f-wal=theirs d/f=old'],
  [WAL, 'mv d/f g, mv d/f-wal g-wal', 'rm d/f-wal', 'g=old'],
  ['', 'write d/f theirs', `mv d /${CAN}/e`, 'd/f=theirs'],
  ['', '', 'write d/f ours, chmod d 700', 'd/f=ours'],
  ['', 'write d/f theirs', EMACS('ours'), 'd/f*=ours d/f=theirs'],
  ['', EMACS('theirs'), 'write d/f ours', 'd/f*=ours d/f=theirs d/f~=old'],
  ['', 'write d/f theirs', 'mv d/f p/f', 'd/f=theirs:600'],
  ['', 'mv d/f p/f, create d/f, write d/f theirs', 'write d/f ours', 'd/f*=ours:600 d/f=theirs p/f=old'],
  ['', 'append d/f theirs', 'mv d/f d/f.1', 'd/f.1=old+theirs'],
  ['', `mv d/f /${CAN}/f`, 'write d/f ours', 'd/f=ours'],
  ['', `mv d /${CAN}/d`, 'create d/n, write d/n ours', 'd/n=ours'],
  ['', 'write d/f theirs', `mv d/f /${CAN}/g`, 'd/f=theirs'],
  ['', 'write d/f theirs', 'rm d/f', 'd/f=theirs'],
  ['', 'mv d e', 'rm d/f, rm d', 'e/f=old'],
  ['', 'mv d/f p/f', SED('ours'), 'p/f*=ours p/f=old'],
  ['', 'chmod d/f 600', SED('ours'), 'd/f*=ours:600 d/f=old:600'],
  ['', SED('theirs'), 'mv d/f p/f', 'd/f=theirs:600 p/f=old'],
  ['', SED('theirs'), 'chmod d/f 600', 'd/f=theirs:600'],
  ['create d/g, write d/g other', 'write d/f theirs', 'mv d/f d/g', 'd/f=theirs d/g=other'],
  ['mkdir d/s', 'create d/s/n, write d/s/n theirs', 'rm d/f, rm d/s, rm d, mkdir d, mkdir d/s', 'd/s/n=theirs'],
  [GIT, 'write g/refs/main theirs', RM_GIT, 'd/f=old g/HEAD=head g/refs/main=theirs'],
  [GIT, `mv g /${CAN}/repository`, 'write g/refs/main ours', 'd/f=old g/HEAD=head g/refs/main=ours'],
  [GIT, RM_GIT, 'write g/refs/main ours', 'd/f=old g/HEAD=head g/refs/main=ours'],
  ['', 'ln d/f l', 'write d/f ours', 'd/f=ours l=ours'],
  ['', 'rm d/f, rm d', 'mv d e', 'e/f=old'],
  ['', '', 'write d/f old, mkdir n, create n/f, touch n, create d/g, touch d', 'd/f=old d/g= n/f='],
  ['', 'mv d/f p/f', `stranger d, ${SED('ours')}`, 'd/f=ours p/f=old'],
  ['', 'mv d/f p/f', `${SED('ours')}, mv d/f d/g`, 'p/f*=ours p/f=old'],
  [OTHER, 'mv d/f d/g, mv d/e d/f', SED('ours'), 'd/f=other d/g*=ours d/g=old'],
  [OTHER, 'mv d/f d/g, mv d/e d/f', 'write d/f ours', 'd/f=other d/g*=ours d/g=old'],
  ['', 'mv d e, mkdir d, create d/f, write d/f theirs', SED('ours'), 'd/f*=ours d/f=theirs e/f=old'],
  ['', 'mv d e, mkdir d, create d/f, write d/f theirs', EMACS('ours'), 'd/f*=ours d/f=theirs e/f=old'],
  ['', 'mv d .old', 'create d/n, write d/n ours', '.old/f=old .old/n=ours'],
  ['', 'mv d .old', 'create n', '.old/f=old n='],
]

const TIMED = CASES.findIndex(([, , ours]) => ours.includes('touch'))
const REPORTED =
  '/7/d/f /8/d/f /10/d /12/d/f /14/d/f /19/d/f /20/d/f /21/e /22/p/f /23/d/f /24/d/f /26/d/f /26/d/g /28/g /34/p/f /35/p/f /36/d/g /38/e/f /39/e/f'

const texts = new Map<string, string>()

function play(d: SimDevice, folder: string, script: string): void {
  const find = (path: string) => {
    const names = (path.startsWith('/') ? path.slice(1) : `${folder}/${path}`).split('/').filter(Boolean)
    const parent = names.slice(0, -1).reduce((dir, name) => d.lookup(dir, name), ROOT_INO)
    return { parent, name: Buffer.from(names.at(-1)!), ino: d.lookup(parent, names.at(-1)!) }
  }
  const saves = new SaveFacts()
  const submit = (op: Op) => {
    saves.add(d.s.replica.tree, op)
    return d.submit(op)
  }
  for (const [call, path, argument] of script ? parse(script).map((step) => step.split(' ')) : []) {
    const [at, time] = [find(path), d.clock.now()]
    const make = (mode: number) =>
      submit({ type: 'create', ...at, ino: d.newIno(), mode, uid: 1, gid: 1, rdev: 0, time })
    const write = (fields: Partial<ContentOp>) => {
      const chunk = d.chunk(`${argument} in ${folder}`)
      texts.set(chunk.h.toString('hex'), argument)
      const parts = { size: 100, chunks: [chunk], pieces: [{ off: 0, len: 100, chunk: 0, coff: 0 }] }
      const base = d.s.replica.tree.get(at.ino)!.version
      return submit({ type: 'content', ino: at.ino, base, cut: 0, ...parts, mtime: time, ctime: time, ...fields })
    }
    const move = ({ parent: newParent, name: newName, ino: over }: typeof at) =>
      submit({ type: 'rename', ...at, newParent, newName, over, exchange: false, time })
    const calls: Record<string, () => unknown> = {
      create: () => make(S_IFREG | 0o644),
      mkdir: () => make(S_IFDIR | parseInt(argument ?? '755', 8)),
      write: () => write({}),
      append: () => write({ cut: Infinity, appends: true }),
      chmod: () => submit({ type: 'setattr', ino: at.ino, mode: parseInt(argument, 8), ctime: time }),
      rm: () => submit({ type: 'unlink', ...at, dir: d.s.replica.tree.get(at.ino)!.isDir, time }),
      touch: () => submit({ type: 'setattr', ino: at.ino, mtime: { sec: 7, nsec: 0 }, ctime: time }),
      ln: () => submit({ type: 'link', ...find(argument), ino: at.ino, time }),
      stranger: () => saves.switchTo('stranger'),
      mv: () => move(find(argument)),
    }
    calls[call]()
  }
}

function listing(d: SimDevice, folder: string): string {
  const { tree } = d.s.replica
  const paths = new Map<number, string>()
  const files = [...namesBelow(tree, tree.get(d.lookup(ROOT_INO, folder))!)].flatMap(({ parent, name, inode }) => {
    const mark = tree.rows.conflicts.has(inode.ino) ? '*' : '?'
    const path = (paths.get(parent) ?? '') + String(name).replace(/ \(conflict.*?\)/, mark)
    paths.set(inode.ino, `${path}/`)
    const lines = tree.rows
      .allExtents(inode.ino)
      .map((e) => texts.get(tree.rows.chunks.identity(e.chunk)!.h.toString('hex')))
    const mode = inode.mode & 0o777
    return inode.isDir ? [] : `${path}=${lines.join('+')}${mode === 0o644 ? '' : `:${mode.toString(8)}`}`
  })
  return files.sort().join(' ')
}

test('theirs stays as it is, and ours goes beside it', async (t) => {
  const world = new World(1)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, bob] = [world.add('ada'), world.add('bob')]
  ada.create()
  bob.boot()
  net.every(500, () => net.connectAll())
  await wait(20_000)
  const { settings, roster } = ada.s.replica
  settings.set('git', 'on')
  play(ada, '', `mkdir .Trash-0 700, mkdir ${CAN}`)
  for (const [n, [before]] of CASES.entries())
    for (const script of [`mkdir /${n}`, START, before]) play(ada, `${n}`, script)
  await wait(FINAL_MS)
  net.partition([['ada'], ['bob']])
  await wait(30_000)
  roster.setAside(bob.publicKey)
  for (const [n, [, theirs, ours]] of CASES.entries()) {
    play(ada, `${n}`, theirs)
    play(bob, `${n}`, ours)
  }
  const timesOn = ({ s: { replica } }: SimDevice, top: number) =>
    [...namesBelow(replica.tree, replica.tree.get(top)!)]
      .map(({ name, inode }) => `${String(name)} ${inode.mtime}`)
      .sort()
  const times = timesOn(bob, bob.lookup(ROOT_INO, `${TIMED}`))
  await wait(5000)
  net.heal()
  await wait(30_000)
  t.is(world.counts['begun anew'], 1)
  t.alike(timesOn(ada, ada.lookup(ROOT_INO, `${TIMED}`)), times, 'the times of folders and files')
  for (const [n, [, theirs, ours, result]] of CASES.entries()) t.is(listing(ada, `${n}`), result, `${theirs} | ${ours}`)
  const notices = new Notices(bob.s.replica)
  const reported = notices.list().flatMap(({ kind, path }) => (kind === 'unapplied' ? String(path) : []))
  t.alike(reported.sort(), REPORTED.split(' ').sort())
  t.alike(notices.summaries(3).find(({ kind }) => kind === 'hidden')?.paths, ['/40/.old'])
  t.ok(notices.summaries(3).map(noticeWarning).join().includes('not moved, linked'))
})

for (const ours of ['ours', 'old'])
  test(`a journal that has reached the others leaves their version of its database, for the version ${ours}`, async (t) => {
    const { world, wait, ada, bob } = await threeDevices(t)
    for (const script of ['mkdir /0', START]) play(ada, '0', script)
    await wait(FINAL_MS)
    world.net.partition([['ada'], ['bob', 'cyd']])
    play(ada, '0', 'write d/f theirs')
    play(bob, '0', WAL)
    await wait(2000)
    world.net.partition([['ada', 'cyd'], ['bob']])
    if (ours === 'ours') play(bob, '0', 'write d/f ours')
    else new GuardedTable(bob.s.replica.db).add(['0', 'd', 'f'].reduce((dir, name) => bob.lookup(dir, name), ROOT_INO))
    bob.s.replica.journal.touched('local')
    await wait(30_000)
    t.is(listing(ada, '0'), 'd/f-wal=log d/f=theirs')
    ada.s.replica.roster.setAside(bob.publicKey)
    await wait(2000)
    world.net.heal()
    await wait(30_000)
    t.is(listing(ada, '0'), `d/f*-wal=log d/f*=${ours} d/f=theirs`)
  })

test('appended lines are joined in a second resync too', async (t) => {
  const { world, wait, ada, bob } = await threeDevices(t)
  for (const script of ['mkdir /0', START]) play(ada, '0', script)
  for (const round of [1, 2, 3]) {
    await wait(2 * FINAL_MS)
    world.net.partition([['ada', 'cyd'], ['bob']])
    await wait(30_000)
    ada.s.replica.roster.setAside(bob.publicKey)
    for (const d of [ada, bob]) play(d, '0', `append d/f ${d.name}${round}`)
    await wait(2 * FINAL_MS)
    world.net.heal()
  }
  await wait(5 * FINAL_MS)
  t.is(world.counts['begun anew'], 3)
  t.is(listing(ada, '0'), 'd/f=old+ada1+bob1+ada2+bob2+ada3+bob3')
})

test('a file that the others have purged does not come back for a move, unless this device has its content', async (t) => {
  const { world, wait, ada, bob, cyd } = await threeDevices(t)
  ada.s.replica.settings.set('retention', '0')
  for (const script of ['mkdir /0', START]) play(ada, '0', script)
  await wait(FINAL_MS)
  world.net.partition([['ada', 'bob'], ['cyd']])
  const liar: Pick<Liar, 'tamper'> = { tamper: ({ type }, bytes) => (type.startsWith('chunk') ? [] : [bytes]) }
  for (const d of [ada, cyd]) world.liars.set(d, liar as Liar)
  play(ada, '0', 'create d/g, write d/g unsent')
  await wait(5000)
  world.net.partition([['ada', 'cyd'], ['bob']])
  t.is(bob.s.chunks.lackedCount, 1)
  play(bob, '0', 'mv d/f p/f, mv d/g p/g')
  await wait(30_000)
  ada.s.replica.roster.setAside(bob.publicKey)
  play(ada, '0', 'rm d/f, rm d/g')
  await wait(3 * FINAL_MS)
  world.net.heal()
  await wait(30_000)
  t.is(listing(ada, '0'), 'p/f=old')
})
