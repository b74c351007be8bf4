import test, { type Assert } from 'brittle'
import { promises as fs, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Drive } from '../../lib/drive.js'
import type { CausalEngine } from '../../lib/order/causal/engine.js'
import { sameTree, twoDevices } from '../helpers/devices.js'
import { Group } from '../helpers/group.js'
import { IS_LONG } from '../helpers/long.js'
import { filesIn, get, put, Saver, WAYS } from '../helpers/saving.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const [BASE, ANNA, BERT, MERGED] = ['a\nb\nc\n', 'anna\nb\nc\n', 'a\nb\nbert\n', 'anna\nb\nbert\n']

const merge = async (drive: Drive, path = '/f') => drive.mergeConflict(path, await drive.previewMerge(path))

async function inConflict(t: Assert, ofBert: string | Buffer = BERT) {
  const group = await Group.of(t, ['anna', 'bert'])
  await group.write((a) => put(a, '/f', BASE).then(() => a.chmod('/f', 0o750)))
  await group.write(
    (a) => put(a, '/f', ANNA),
    (b) => put(b, '/f', ofBert),
  )
  return group
}

type Pair = [ofAnna: string, ofBert: string]

const dirOf = (pair: Pair): string => `/${pair.join(' + ')}`
const STEPS_PER_ENTRY = 17

/** Saves the file of each pair once. Entries end in the middle of saves, so names can arrive before their contents. */
async function saveEach(drive: Drive, pairs: Pair[], side: 0 | 1, text: string): Promise<void> {
  let steps = 0
  for (const pair of pairs) {
    await drive.rm(`${dirOf(pair)}/f~`, { force: true })
    for (const step of WAYS[pair[side]]) {
      await step(new Saver(drive, dirOf(pair), text))
      if (++steps % STEPS_PER_ENTRY === 0) drive.journal.end()
      await drive.files.flushAll()
    }
  }
}

/** The files with a second copy, of a draft that its own device has replaced, for which no base is found. */
const WITHOUT_BASE = new Set([
  '/append + in place, then emacs/f',
  ...[
    'emacs',
    'vim',
    'exchange',
    'exchange, the other way round',
    'link a backup, remove, link',
    'link a backup, rename over',
    'link a backup, rename over, remove it',
  ].map((way) => `/in place, then emacs + ${way}/f`),
])

/**
 * A run takes one pair in `stride`, which still puts each way on each side. `finished` counts the copies that hold no
 * draft. A few pairs have none, for example if both sides append.
 */
const RUNS = IS_LONG
  ? [
      { saves: 1, stride: 1, finished: 315 },
      { saves: 3, stride: 5, finished: 63 },
    ]
  : [
      { saves: 1, stride: 5, finished: 63 },
      { saves: 3, stride: 17, finished: 20 },
    ]

for (const { saves, stride, finished } of RUNS) {
  test(`after ${saves} saves in any two ways, the last versions have their common base`, async (t) => {
    const group = await Group.of(t, ['anna', 'bert', 'cleo'])
    const ways = Object.keys(WAYS)
    const pairs = ways.flatMap((one) => ways.map((other): Pair => [one, other])).filter((_, i) => i % stride === 0)
    await group.write(async (a) => {
      for (const pair of pairs) await a.mkdir(dirOf(pair)).then(() => put(a, `${dirOf(pair)}/f`, 'older\n'))
      await a.sync()
      for (const pair of pairs) await put(a, `${dirOf(pair)}/f`, BASE)
    })
    const saveAll = (side: 0 | 1, text: string) => async (drive: Drive) => {
      for (let n = 0; n < saves; n++) await saveEach(drive, pairs, side, `${text}${n}\n`)
    }
    await group.write(saveAll(0, ANNA), saveAll(1, BERT))
    for (const drive of group.drives) {
      const paths = (await drive.conflicts()).filter(({ plain }) => String(plain?.path).endsWith('/f'))
      const copies = []
      for (const { aside, plain } of paths) {
        const [text, { base }] = [await get(drive, String(aside.path)), await drive.previewMerge(aside.path)]
        const isDraft = text.startsWith('a draft')
        const expected = saves === 1 && isDraft && WITHOUT_BASE.has(String(plain!.path)) ? null : BASE
        copies.push({ path: String(aside.path), isDraft, base, expected })
      }
      t.alike(
        copies.filter(({ base, expected }) => base !== expected),
        [],
      )
      t.is(copies.filter(({ isDraft }) => !isDraft).length, finished)
    }
  })
}

test('two devices that both merge while they are apart end with one file', async (t) => {
  const group = await inConflict(t)
  await group.write(merge, merge)
  for (const drive of group.drives) {
    await until('no copy is left', async () => (await drive.conflicts()).length === 0)
    t.alike(await filesIn(drive, '/'), { f: MERGED })
    t.is((await drive.stat('/f')).mode & 0o777, 0o750)
  }
})

test('a merge refuses a file that has changed since its preview, or is open for writing', async (t) => {
  const [a] = (await inConflict(t)).drives
  const preview = await a.previewMerge('/f')
  await put(a, '/f', `${BERT}more\n`)
  t.is(await codeOf(() => a.mergeConflict('/f', preview)), 'EBUSY')
  const open = await a.open('/f', 'r+')
  t.is(await codeOf(() => merge(a)), 'EBUSY')
  await open.close()
  await merge(a)
  t.is(await get(a, '/f'), `${MERGED}more\n`)
})

test('binary files, and files that both devices created, are not merged', async (t) => {
  const group = await inConflict(t, Buffer.from('a\0b'))
  await group.write(
    (a) => put(a, '/new', ANNA),
    (b) => put(b, '/new', BERT),
  )
  const [a] = group.drives
  t.is((await a.previewMerge('/new')).base, null)
  for (const path of ['/f', '/new']) t.is(await codeOf(() => merge(a, path)), 'EINVAL')
  t.is((await a.conflicts()).length, 2)
})

test('a file that both devices created is merged if one of them left it empty', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  await group.write(
    (a) => put(a, '/one', ANNA).then(() => put(a, '/other', '')),
    (b) => put(b, '/one', '').then(() => put(b, '/other', BERT)),
  )
  const [a] = group.drives
  const conflicts = await a.conflicts()
  t.ok(conflicts.length > 0, 'an empty version has kept its name')
  for (const { plain } of conflicts) await merge(a, plain!.path.toString())
  t.alike([await get(a, '/one'), await get(a, '/other'), await a.conflicts()], [ANNA, BERT, []])
})

test('diff, --merge and --tool work after a restart', async (t) => {
  const [a, b] = await twoDevices(t)
  const long = Array.from({ length: 5000 }, (_, i) => `line ${i}\n`).join('')
  for (const name of ['f', 'g']) await fs.writeFile(a.path(name), long + BASE)
  await sameTree(a, b)
  await b.unmount()
  for (const name of ['f', 'g']) {
    await fs.writeFile(a.path(name), long + ANNA)
    await b.dfs(['put', '-', `/${name}`], { input: long + BERT })
  }
  await b.mount()
  await sameTree(a, b)
  await b.unmount()
  await b.mount()
  t.ok(/^\+anna\n b\n-bert$/m.test(await b.ok('conflicts', 'diff', '/f')))
  t.ok((await b.ok('conflicts', 'resolve', '/f', '--merge')).includes('+anna'))
  for (const tool of ['false', 'true']) t.is((await b.dfs(['conflicts', 'resolve', '/g', '--tool', tool])).code, 1)
  writeFileSync(join(b.scratch, 'tool'), 'merged=$(diff3 -m "$@") && echo "$merged" > "$2"')
  await b.ok('conflicts', 'resolve', '/g', '--tool', 'sh tool')
  await sameTree(a, b)
  t.alike((await fs.readdir(a.dir)).sort(), ['f', 'g'])
  for (const name of ['f', 'g']) t.ok((await fs.readFile(a.path(name), 'utf8')) === long + MERGED)
})

test('a merge keeps a file private or executable if either side was', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const modes = { '/settings': 0o600, '/script': 0o755 }
  const replace = async (drive: Drive, text: string, modeOf: (path: string) => number) => {
    for (const path of Object.keys(modes)) {
      await drive.fs.writeFile('/tmp', text, { mode: modeOf(path) })
      await drive.rename('/tmp', path)
    }
  }
  await group.write((a) => replace(a, BASE, () => 0o644))
  await group.write(
    (a) => replace(a, ANNA, (path) => modes[path as keyof typeof modes]),
    (b) => replace(b, BERT, () => 0o644),
  )
  const [anna] = group.drives
  for (const [path, mode] of Object.entries(modes)) {
    await merge(anna, path)
    t.alike([await get(anna, path), (await anna.stat(path)).mode & 0o777], [MERGED, mode])
  }
})

test('a moved file has its base, its copy has the new name of its device, and overlapping edits get a draft', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  await put(a, '/f', BASE)
  await b.setDevice((await a.status()).device, { name: 'desk' })
  await until('the new name applies', () => a.tree.rows.author(a.journal.incarnation) === 'desk')
  await group.write(
    () => put(a, '/f', 'A\nb\nc\n'),
    () => b.rename('/f', '/g').then(() => put(b, '/g', 'B\nb\nc\n')),
  )
  t.ok((await a.conflicts())[0].aside.path.includes('conflict, desk'))
  const { draft, token } = await a.previewMerge('/g')
  t.is(draft, '<<<<<<< mine\nA\n=======\nB\n>>>>>>> theirs\nb\nc\n')
  await a.mergeConflict('/g', { token, text: 'AB' })
  t.alike(await filesIn(a, '/'), { g: 'AB' })
})

test('the search for a base reads only the entries that concern the file', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  await group.write((a) => put(a, '/f', BASE))
  const { search } = group.drives[0].engine as CausalEngine
  const positionsOf = search.positionsOf.bind(search)
  const counts: number[] = []
  search.positionsOf = (...args) => (counts.push(positionsOf(...args).length), positionsOf(...args))
  await group.write(
    async (a) => {
      await put(a, '/f', ANNA)
      for (let n = 0; n < 20; n++) {
        a.journal.end()
        await put(a, `/other${n}`, 'text')
      }
    },
    (b) => put(b, '/f', BERT),
  )
  await merge(group.drives[0])
  t.is(await get(group.drives[0], '/f'), MERGED)
  t.ok(counts.length > 0 && Math.max(...counts) < 10, String(counts))
})
