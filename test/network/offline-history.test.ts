/** The trash and the history after devices have worked apart. */
import test, { type Assert } from 'brittle'
import { readLines } from '../../bin/log-lines.js'
import type { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { Group } from '../helpers/group.js'
import { driveFiles } from '../helpers/moving.js'

const CAN = '/.Trash-1000'
const RENAME_EXCHANGE = 2

/** The device that acts, and its action. */
type Turn = [device: number, act: (drive: Drive) => Promise<unknown>]

async function pair(t: Assert): Promise<Group> {
  const group = await Group.of(t, ['desk', 'laptop'])
  await group.drives[0].setConfig('retention', '30d')
  return group
}

async function put({ fs }: Drive, path: string, text: string): Promise<void> {
  await fs.mkdir(path.replace(/[^/]+$/, ''), { recursive: true })
  await fs.writeFile(path, text)
}

/** Takes the turns while the devices are apart, and waits for their reviews. Returns the times before and after each turn. */
async function apart(group: Group, turns: Turn[]): Promise<number[]> {
  const now = async (drive: Drive): Promise<number> => {
    await group.endEntry(drive)
    const atMs = Date.now()
    await group.endEntry(drive)
    return atMs
  }
  await group.apart()
  const times = [await now(group.drives[0])]
  for (const [device, act] of turns) times.push(await act(group.drives[device]).then(() => now(group.drives[device])))
  await group.together()
  for (let round = 0; round < 2; round++) {
    await Promise.all(group.drives.map((drive) => drive.offlineWork.flush()))
    await group.settled()
  }
  return times
}

async function save({ fs }: Drive, path: string, text: string): Promise<void> {
  await fs.writeFile(`${path}.tmp`, text)
  await fs.rename(`${path}.tmp`, path)
}

/** The two steps that GLib takes. */
function trashing(device: number, path: string): [Turn, Turn] {
  const name = path.slice(path.lastIndexOf('/') + 1)
  const describe = async (drive: Drive): Promise<void> => {
    await drive.fs.mkdir(`${CAN}/files`, { recursive: true })
    await put(drive, `${CAN}/info/${name}.trashinfo`, '')
    await save(drive, `${CAN}/info/${name}.trashinfo`, `[Trash Info]\nPath=${path.slice(1)}\nDeletionDate=${device}\n`)
  }
  return [
    [device, describe],
    [device, ({ fs }) => fs.rename(path, `${CAN}/files/${name}`)],
  ]
}

/** Each file in the can under the path to which a file manager would restore it. */
async function restorable(drive: Drive): Promise<string[]> {
  const infos = await driveFiles(drive, `${CAN}/info`)
  return Object.entries(await driveFiles(drive, `${CAN}/files`))
    .map(([path, text]) => {
      const [name, ...below] = path.split('/')
      return `/${[/Path=(.*)/.exec(infos[`${name}.trashinfo`] ?? '')?.[1], ...below].join('/')}=${text}`
    })
    .sort()
}

const listed = async (drive: Drive): Promise<string[]> =>
  (await drive.trash()).entries.map(({ path }) => path.toString()).sort()

test('items that are trashed under one name can each be restored to their own path', async (t) => {
  const group = await pair(t)
  const [desk, laptop] = group.drives
  const [files, paths, turns] = [{} as Record<string, string>, [] as string[], [] as Turn[]]
  const kinds = { 'a.txt': ['', ''], b: ['', ''], folder: ['/x', '/x'], mixed: ['/x', ''], equal: ['', ''] }
  for (const isCrossed of [false, true]) {
    for (const [kind, inside] of Object.entries(kinds)) {
      const items = ['/home', '/work'].map((dir) => `${dir}/${Number(isCrossed)}${kind}`)
      for (const [i, item] of items.entries()) files[item + inside[i]] = kind === 'equal' ? 'same' : item
      const [first, second] = items.map((item, device) => trashing(device, item))
      turns.push(...(isCrossed ? [first[0], ...second, first[1]] : [...first, ...second]))
      paths.push(...items)
    }
  }
  for (const [path, text] of Object.entries(files)) await put(desk, path, text)
  // The same bytes in other chunks, which the merge cannot compare.
  await put(desk, '/work/1equal', 'sa')
  await desk.fs.appendFile('/work/1equal', 'me')
  await apart(group, turns)
  for (const drive of group.drives) {
    t.alike(
      await restorable(drive),
      Object.entries(files)
        .map((file) => file.join('='))
        .sort(),
    )
    t.alike([await listed(drive), (await drive.conflicts()).length], [paths.sort(), 0])
  }
  for (const path of paths) await laptop.undelete(path)
  for (const [path, text] of Object.entries(files)) t.is(await laptop.fs.readFile(path, 'utf8'), text)
  t.alike([await listed(laptop), await driveFiles(laptop, CAN)], [[], {}])
})

test('two versions of one path are both in the trash', async (t) => {
  const group = await pair(t)
  const turns: Turn[] = []
  for (const [path, write] of Object.entries({ '/edited': put, '/saved': save })) {
    await put(group.drives[0], path, 'old')
    for (const device of [0, 1]) turns.push([device, (d) => write(d, path, `v${device}`)], ...trashing(device, path))
  }
  await apart(group, turns)
  for (const drive of group.drives) {
    t.alike(await restorable(drive), ['/edited=v0', '/edited=v1', '/saved=v0', '/saved=v1'])
    t.alike(await listed(drive), ['/edited', '/edited', '/saved', '/saved'])
  }
})

test('a folder that comes back from the trash leaves the info file of its namesake there', async (t) => {
  const group = await pair(t)
  for (const dir of ['/home', '/work']) await put(group.drives[0], `${dir}/book/x`, dir)
  await apart(group, [
    ...trashing(0, '/home/book'),
    ...trashing(1, '/work/book'),
    [1, (d) => put(d, '/home/book/y', '')],
  ])
  t.alike(await driveFiles(group.drives[0], '/home/book'), { x: '/home', y: '' })
  t.alike(await restorable(group.drives[0]), ['/work/book/x=/work'])
})

/** Each saves a file in the root folder. */
const WAYS: Record<string, (drive: Drive, path: string, text: string) => Promise<unknown>> = {
  rename: save,
  twice: (drive, path, text) => save(drive, path, 'draft').then(() => save(drive, path, text)),
  async 'passing-backup'({ fs }, path, text) {
    await fs.rename(path, `${path}~`)
    await fs.writeFile(path, text)
    await fs.rm(`${path}~`)
  },
  async backup({ fs }, path, text) {
    await fs.writeFile(`${path}.tmp`, text)
    await fs.rename(path, `${path}~`)
    await fs.rename(`${path}.tmp`, path)
  },
  async exchange({ fs, posix, program }, path, text) {
    await fs.writeFile(`${path}.tmp`, text)
    const name = path.slice(1)
    await posix.rename(ROOT_INO, Buffer.from(`${name}.tmp`), ROOT_INO, Buffer.from(name), RENAME_EXCHANGE, undefined, {
      program,
    })
    await fs.rm(`${path}.tmp`)
  },
}

async function lines(drive: Drive, path: string, sinceMs: number, recursive = false): Promise<string[]> {
  return (await readLines((limit) => drive.versions(path, { limit, recursive }), 1000)).events
    .filter(({ timeMs }) => timeMs > sinceMs)
    .map(({ isSave, what, path, from }) =>
      isSave ? `saved ${String(path)}` : `${what} ${String(from)} ${String(path)}`,
    )
}

async function textAt(drive: Drive, path: string, atMs: number): Promise<string> {
  await drive.restore(path, { atMs, to: '/restored' })
  return drive.fs.readFile('/restored', 'utf8').finally(() => drive.fs.rm('/restored'))
}

for (const isMovedFirst of [true, false]) {
  test(`a save that has followed ${isMovedFirst ? 'an earlier' : 'a later'} move is one version`, async (t) => {
    const group = await pair(t)
    const [desk] = group.drives
    const paths = Object.keys(WAYS).map((way) => `/${way}`)
    for (const dir of ['/filed', '/archive']) await desk.mkdir(dir)
    for (const path of paths) await put(desk, path, 'old')
    await group.settled()
    for (const path of paths) await group.drives[1].fs.readFile(path)
    const moves = paths.map((path): Turn => [0, ({ fs }) => fs.rename(path, `/filed${path}`)])
    const saves = paths.map((path): Turn => [1, (drive) => WAYS[path.slice(1)](drive, path, 'new')])
    const turns = isMovedFirst ? [...moves, ...saves] : [...saves, ...moves]
    const times = await apart(group, turns)
    const expected = (path: string): string[] => {
      const both = [...Array<string>(path === '/twice' ? 2 : 1).fill(`saved ${path}`), `renamed ${path} /filed${path}`]
      return isMovedFirst ? both : both.reverse()
    }
    for (const drive of group.drives) {
      for (const path of paths) t.alike(await lines(drive, `/filed${path}`, times[0]), expected(path))
      for (const recursive of [false, true])
        t.alike((await lines(drive, '/', times[0], recursive)).sort(), paths.flatMap(expected).sort())
    }
    for (const dir of ['/filed', '/archive']) {
      for (const [i, path] of paths.entries()) {
        await desk.rename(`/filed${path}`, dir + path)
        t.alike((await lines(desk, dir + path, times[0])).slice(dir === '/filed' ? 0 : 1), expected(path))
        const at = turns.indexOf(saves[i])
        const texts: string[] = []
        for (const atMs of [times[0], times[at], times[at + 1], times.at(-1)!])
          texts.push(await textAt(desk, dir + path, atMs))
        t.alike(texts, ['old', 'old', 'new', 'new'], dir + path)
      }
    }
  })
}

test('another file that is moved over a filed one is no version of it', async (t) => {
  const group = await pair(t)
  const [desk, laptop] = group.drives
  await desk.mkdir('/filed')
  for (const [path, drive, write] of [
    ['/own', desk, save],
    ['/other', laptop, put],
  ] as const) {
    await put(desk, path, 'first')
    await desk.rename(path, `/filed${path}`)
    await group.settled()
    await write(drive, path, 'second')
    await group.endEntry(drive)
    const atMs = Date.now()
    await group.endEntry(drive)
    await drive.rename(path, `/filed${path}`)
    t.is(await textAt(drive, `/filed${path}`, atMs), 'first')
    t.is((await lines(drive, `/filed${path}`, atMs)).length, 1, 'the log shows the move')
  }
})
