/** Runs each feature that must keep files together against each kind of unit (lib/tree/units.ts). */
import test, { type Assert } from 'brittle'
import { dirname } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { Group } from '../helpers/group.js'
import { Household } from '../helpers/household.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { driveFiles, localFiles, moveIn, plant, updateCopy } from '../helpers/moving.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

/** Contents by path below the folder `/p`. */
type Files = Record<string, string>

interface Kind {
  /** The entries of `/p` that make up the unit. A user names the first. */
  entries: string[]
  base: Files
  /** The files that a program writes. `added` is among them, and would override the base version. */
  changes(mark: string): Files
  added: string
  /** Its former version would do harm beside newer files. */
  part: string
  /** It does no harm in another version. */
  harmless?: RegExp
  /** Concurrent versions stay in one folder. */
  isMerged?: true
}

const SQLITE = 'SQLite format 3\0'
const id = (mark: string): string => mark.repeat(40)
const object = (mark: string): Files => ({ [`.git/objects/${mark.repeat(2)}/${mark.repeat(38)}`]: mark })

const KINDS: Record<string, Kind> = {
  'a database': {
    entries: ['app.db', 'app.db-wal'],
    base: { 'app.db': `${SQLITE}0` },
    changes: (mark) => ({ 'app.db': SQLITE + mark, 'app.db-wal': `rows ${mark}` }),
    added: 'app.db-wal',
    part: 'app.db',
  },
  'a git directory': {
    entries: ['.git'],
    base: {
      '.git/HEAD': 'ref: refs/heads/main\n',
      '.git/index': '0',
      '.git/packed-refs': `${id('1')} refs/heads/main\n`,
      '.git/refs/tags/first': `${id('1')}\n`,
      ...object('1'),
    },
    changes: (mark) => ({ ...object(mark), '.git/index': mark, '.git/refs/heads/main': `${id(mark)}\n` }),
    added: '.git/refs/heads/main',
    part: '.git/index',
    harmless: /\/objects\//,
    isMerged: true,
  },
  'a whole folder': {
    entries: ['db'],
    base: { 'db/CURRENT': '0', 'db/LOCK': '0' },
    changes: (mark) => ({ 'db/CURRENT': mark, 'db/tables/log': `rows ${mark}` }),
    added: 'db/tables/log',
    part: 'db/CURRENT',
  },
}

const version = (kind: Kind, mark: string): Files => ({ ...kind.base, ...kind.changes(mark) })
const without = (files: Files, ...patterns: (RegExp | undefined)[]): Files =>
  Object.fromEntries(Object.entries(files).filter(([path]) => !patterns.some((pattern) => pattern?.test(path))))

async function write(drive: Drive, files: Files): Promise<void> {
  for (const [path, text] of Object.entries(files)) {
    await drive.fs.mkdir(dirname(`/p/${path}`), { recursive: true })
    await drive.fs.writeFile(`/p/${path}`, text)
  }
  await drive.sync()
}

async function driveWith(t: Assert, files: Files): Promise<Drive> {
  const drive = await Drive.create(scratchDir(t), { retention: 'auto' })
  t.teardown(() => drive.close(), { force: true, order: -1 })
  await write(drive, files)
  return drive
}

async function moveToCan({ fs }: Drive, { entries }: Kind): Promise<void> {
  for (const part of ['files', 'info']) await fs.mkdir(`/.Trash-1000/${part}`, { recursive: true })
  for (const name of entries) {
    await fs.writeFile(`/.Trash-1000/info/${name}.trashinfo`, `[Trash Info]\nPath=p/${name}\n`)
    await fs.rename(`/p/${name}`, `/.Trash-1000/files/${name}`)
  }
}

/** Resolves a conflict between the versions "a" of `drive` and "b" in favor of the latter. */
async function checkChoice(t: Assert, drive: Drive, kind: Kind): Promise<void> {
  const path = `/p/${kind.entries[0]}`
  await until('the conflict is listed', async () =>
    (await drive.conflicts()).some(({ folder, branch }) => (kind.isMerged ? branch : !folder?.missing.length)),
  )
  if (kind.isMerged) {
    t.is(await codeOf(() => drive.resolveConflict(path, 'theirs')), 'ENOENT', 'that is left to git')
    const refs = Object.values(await driveFiles(drive, `${path}/refs/heads`))
    t.alike(refs.sort(), [`${id('a')}\n`, `${id('b')}\n`])
  } else {
    await until('the version has arrived', () => drive.resolveConflict(path, 'theirs'))
    t.alike(await driveFiles(drive, '/p'), version(kind, 'b'))
  }
}

const FEATURES: Record<string, (t: Assert, kind: Kind) => Promise<void>> = {
  async 'a move keeps both versions of'(t, kind) {
    const [drive, dir] = [await driveWith(t, kind.base), scratchDir(t)]
    const source = plant(dir, version(kind, 'a'), Date.now() / 1000 + 60)
    t.ok((await moveIn(drive, [source], { target: '/p', replaces: true })).includes('differs'))
    t.alike([await driveFiles(drive, '/p'), localFiles(dir)], [kind.base, version(kind, 'a')])
  },

  async 'an update replaces all of'(t, kind) {
    const [drive, dir] = [await driveWith(t, kind.base), scratchDir(t)]
    plant(`${dir}/p`, version(kind, 'a'))
    t.alike(await updateCopy(drive, dir), [])
    t.alike(without(localFiles(`${dir}/p`), /\.stale$/, kind.harmless), without(kind.base, kind.harmless))
  },

  async 'a restore in place replaces all of'(t, kind) {
    const drive = await driveWith(t, kind.base)
    await drive.createSnapshot('good')
    await write(drive, kind.changes('a'))
    const { renamedJournals = [] } = await drive.restore(`/p/${kind.entries[0]}`, { snapshot: 'good' })
    const files = await driveFiles(drive, '/p')
    const harmless = Object.entries(kind.changes('a')).filter(([path]) => kind.harmless?.test(path))
    t.alike(without(files, /before restore/), { ...kind.base, ...Object.fromEntries(harmless) })
    t.ok(
      renamedJournals.length === 1 && Object.values(files).includes(kind.changes('a')[kind.added]),
      'nothing is lost',
    )
  },

  async 'the trash adds nothing to another version of'(t, kind) {
    const drive = await driveWith(t, { ...version(kind, 'a'), notes: 'text' })
    await drive.fs.rm('/p', { recursive: true })
    await write(drive, kind.base)
    await drive.undelete('/p')
    t.alike(await driveFiles(drive, '/p'), { ...kind.base, notes: 'text' })
    await drive.undelete('/p', { force: true })
    t.alike(await driveFiles(drive, '/p'), { ...version(kind, 'a'), notes: 'text' })
  },

  async "a restore from a file manager's trash brings back all of"(t, kind) {
    const drive = await driveWith(t, version(kind, 'a'))
    await moveToCan(drive, kind)
    await drive.undelete(`/p/${kind.entries[0]}`)
    t.alike([await driveFiles(drive, '/p'), await driveFiles(drive, '/.Trash-1000')], [version(kind, 'a'), {}])
  },

  async "a write brings back from a file manager's trash all of"(t, kind) {
    const group = await Group.of(t, ['anna', 'bert'])
    const [a] = group.drives
    const change = { [kind.added]: kind.changes('b')[kind.added] }
    await write(a, version(kind, 'a'))
    await group.write(
      (drive) => moveToCan(drive, kind),
      (drive) => write(drive, change),
    )
    await until('the can is empty', async () => Object.keys(await driveFiles(a, '/.Trash-1000')).length === 0)
    await group.settled()
    t.alike(await driveFiles(a, '/p'), { ...version(kind, 'a'), ...change })
  },

  async 'no harmful stand-in is shown for a part of'(t, kind) {
    const writer = await LinkedDrive.create(t)
    const reader = await writer.join(t)
    await write(writer.drive, { ...version(kind, 'a'), notes: 'text' })
    await reader.hears(writer)
    await driveFiles(reader.drive, '/p')
    writer.serves = 'none'
    // Git's smaller files arrive together with their names.
    await write(writer.drive, { [kind.part]: SQLITE + 'b'.repeat(9 << 20), notes: 'c'.repeat(300_000) })
    await reader.hears(writer)
    await reader.disconnect()
    await reader.has('/p/notes', Buffer.from('text'))
    // Git may read an older index, and network/git-mounts shows that it cannot commit from it.
    if (kind.part.endsWith('.git/index'))
      await reader.has(`/p/${kind.part}`, Buffer.from(version(kind, 'a')[kind.part]))
    else t.is(await codeOf(() => reader.read(`/p/${kind.part}`)), 'EIO')
  },

  async 'resolving does not mix two versions of'(t, kind) {
    const group = await Group.of(t, ['anna', 'bert'])
    const [a] = group.drives
    await a.setConfig('whole-folders', 'on')
    await a.setConfig('retention', 'auto')
    await write(a, kind.base)
    await group.write(...['a', 'b'].map((mark) => (drive: Drive) => write(drive, kind.changes(mark))))
    await checkChoice(t, a, kind)
  },

  async 'a resync keeps both versions of'(t, kind) {
    const home = new Household(t)
    const [a, b] = [await home.add('desk'), await home.add('laptop')]
    await a.drive.setConfig('retention', 'auto')
    await write(a.drive, kind.base)
    await home.setAside(a, await home.leave(b))
    await write(a.drive, kind.changes('a'))
    await a.drive.gc(undefined, { keepHistory: false })
    await a.stop()
    await b.start()
    await write(b.drive, kind.changes('b'))
    await b.stop()
    await a.start()
    await home.comeBack(b, { resyncs: true })
    await checkChoice(t, a.drive, kind)
  },
}

for (const [feature, check] of Object.entries(FEATURES))
  for (const [name, kind] of Object.entries(KINDS)) test(`${feature} ${name}`, (t) => check(t, kind))

test('undoing a deletion inside a whole folder by force leaves its other files in place', async (t) => {
  const files = version(KINDS['a whole folder'], 'a')
  const drive = await driveWith(t, files)
  for (const name of ['CURRENT', 'LOCK']) await drive.fs.rm(`/p/db/${name}`)
  await drive.undelete('/p/db', { force: true })
  t.alike(await driveFiles(drive, '/p'), files)
})

test('a restore keeps the files that were added to a work tree inside a bare repository', async (t) => {
  const files = { HEAD: '0', 'refs/tags/first': '1', 'objects/info/packs': '', 'main/.git': 'gitdir: ..' }
  const drive = await driveWith(t, files)
  await drive.createSnapshot('good')
  await write(drive, { 'main/notes': 'text', 'refs/heads/objects/new': '2' })
  await drive.restore('/p', { snapshot: 'good' })
  t.alike(await driveFiles(drive, '/p'), { ...files, 'main/notes': 'text' })
})
