/** Each caller of the one writer (lib/tree/writer/) is played against the same folder, and held to the same invariants. */
import test, { type Assert } from 'brittle'
import { basename, dirname, join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { GitFiles } from '../../lib/git/git-files.js'
import { LateFiles } from '../../lib/join/late-files.js'
import { copyLateFiles } from '../../lib/join/recover-files.js'
import type { Reason } from '../../lib/log/facts.js'
import { isFactual, type Op } from '../../lib/log/ops.js'
import { ACL_ACCESS } from '../../lib/tree/acl.js'
import { Group } from '../helpers/group.js'
import { Household } from '../helpers/household.js'
import { errnoOf } from '../helpers/refused.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const TAG = Buffer.from('user.xdg.tags')
const ANY = 0xffff
/** Mode 0644, and user 7 may read. Each entry has a tag, permissions and an id of two words. */
const ACL = Buffer.from(
  Uint16Array.of(2, 0, 1, 6, ANY, ANY, 2, 4, 7, 0, 4, 4, ANY, ANY, 16, 4, ANY, ANY, 32, 4, ANY, ANY).buffer,
)
const MTIME_MS = 1e12
/** `.` is the folder itself. */
const NAMES = ['.', 'doc', 'twin', 'empty', 'symlink']
const FILES = NAMES.slice(1)

async function fill(drive: Drive, dir: string): Promise<void> {
  await drive.fs.mkdir(dir, { recursive: true })
  await drive.fs.writeFile(`${dir}/doc`, `text of ${dir}`)
  await drive.fs.writeFile(`${dir}/empty`, '')
  await drive.link(`${dir}/doc`, `${dir}/twin`)
  await drive.symlink('doc', `${dir}/symlink`)
  await drive.setXattr(`${dir}/doc`, ACL_ACCESS, ACL)
  await drive.sync()
  for (const name of NAMES) await drive.chown(`${dir}/${name}`, 5, 6)
  for (const name of ['.', 'doc', 'empty']) await drive.setXattr(`${dir}/${name}`, TAG, Buffer.from('taxes'))
  for (const name of NAMES) await drive.utimes(`${dir}/${name}`, MTIME_MS, MTIME_MS)
}

/** `/open/in` is for everybody. `/closed/in` is the same, below a private folder. */
async function fillBoth(drive: Drive): Promise<void> {
  for (const dir of ['/open/in', '/closed/in']) await fill(drive, dir)
  await drive.chmod('/closed', 0o700)
}

async function describe(drive: Drive, dir: string, names: string[]): Promise<object[]> {
  const inos: number[] = []
  const found: object[] = []
  for (const name of names) {
    const path = `${dir}/${name}`
    const { ino, mode, uid, gid, mtimeMs } = await drive.lstat(path)
    const isLink = name === 'symlink'
    const xattrs: string[] = []
    for (const xattr of isLink ? [] : await drive.listXattrs(path))
      xattrs.push(`${String(xattr)}=${(await drive.getXattr(path, xattr)).toString('hex')}`)
    const text = name === '.' ? '' : String(await (isLink ? drive.readlink(path) : drive.fs.readFile(path)))
    inos.push(ino)
    found.push({ name, mode, uid, gid, mtimeMs, xattrs: xattrs.sort(), text, sameAs: names[inos.indexOf(ino)] })
  }
  return found
}

async function isPublic(drive: Drive, path: string): Promise<boolean> {
  const names = path.split('/').slice(1)
  const modes = await Promise.all(
    names.map(async (_, i) => (await drive.stat(`/${names.slice(0, i + 1).join('/')}`)).mode),
  )
  return modes.every((mode, i) => (mode & (i === names.length - 1 ? 0o004 : 0o001)) !== 0)
}

async function single(t: Assert): Promise<Drive> {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  await drive.setConfig('retention', '30d')
  return drive
}

/** Collects the ops that a drive makes from now on. */
function opsOf(drive: Drive): Op[] {
  const ops: Op[] = []
  const submit = drive.engine.submit.bind(drive.engine)
  drive.engine.submit = (op) => (ops.push(op), submit(op))
  return ops
}

interface Result {
  drive: Drive
  /** Where the copies of `/open/in` and `/closed/in` are. */
  open: string
  closed: string
  /** A file with the text `occupant` that was in the way. Absent if the caller writes only to new folders. */
  occupant?: string
  /** The ops of the caller, if they can be told from the others. */
  ops?: Op[]
}

interface Caller {
  reason: Reason
  /** The entries that it recreates. */
  names: string[]
  /** `filled` is called once with the drive that has the originals. */
  play(t: Assert, filled: (drive: Drive) => Promise<void>): Promise<Result>
}

const CALLERS: Record<string, Caller> = {
  'a snapshot': {
    reason: 'snapshot',
    names: NAMES,
    async play(t, filled) {
      const drive = await single(t)
      await filled(drive)
      const ops = opsOf(drive)
      await drive.createSnapshot('one')
      return { drive, open: '/.dfs/snapshots/one/open/in', closed: '/.dfs/snapshots/one/closed/in', ops }
    },
  },
  'a restore from a snapshot': {
    reason: 'restore',
    names: NAMES,
    async play(t, filled) {
      const drive = await single(t)
      await filled(drive)
      await drive.createSnapshot('one')
      await drive.fs.writeFile('/taken', 'occupant')
      await drive.sync()
      const ops = opsOf(drive)
      await drive.restore('/open/in', { snapshot: 'one', to: '/a/b' })
      await drive.restore('/closed/in', { snapshot: 'one', to: '/c' })
      t.is(await errnoOf(drive.restore('/open/in/doc', { snapshot: 'one', to: '/taken' })), 'EEXIST')
      return { drive, open: '/a/b', closed: '/c', occupant: '/taken', ops }
    },
  },
  'a restore from the trash': {
    reason: 'restore',
    names: FILES,
    async play(t, filled) {
      const drive = await single(t)
      await filled(drive)
      await fill(drive, '/taken')
      for (const dir of ['/open/in', '/closed/in', '/taken']) await drive.fs.rm(dir, { recursive: true })
      await drive.fs.mkdir('/taken')
      await drive.fs.writeFile('/taken/doc', 'occupant')
      await drive.sync()
      const ops = opsOf(drive)
      await drive.undelete('/open/in')
      await drive.undelete('/closed/in', { to: '/c' })
      await drive.undelete('/taken')
      return { drive, open: '/open/in', closed: '/c', occupant: '/taken/doc', ops }
    },
  },
  'a review': {
    reason: 'refill',
    names: FILES,
    async play(t, filled) {
      const group = await Group.of(t, ['desk', 'laptop'])
      const [drive] = group.drives
      await filled(drive)
      await fill(drive, '/taken')
      await group.write(
        async (desk) => {
          const { fs } = desk
          // The laptop publishes only the contents that it knows.
          await fs.appendFile('/closed/in/doc', ' and a secret')
          await desk.sync()
          for (const dir of ['/open/in', '/closed/in', '/taken']) await fs.rm(dir, { recursive: true })
        },
        async ({ fs }) => {
          for (const [from, to] of Object.entries({ '/open/in': '/a', '/closed/in': '/c', '/taken': '/d' }))
            await fs.rename(from, to)
          await fs.rm('/d/empty')
          await fs.writeFile('/d/empty', 'occupant')
        },
      )
      await group.restsIn('the folders are refilled', async ({ fs }) => {
        const lists = await Promise.all(['/a', '/c', '/d'].map((dir) => fs.readdir(dir)))
        return lists.every((names) => String(names.toSorted()) === String(FILES.toSorted()))
      })
      t.is(await drive.fs.readFile('/c/doc', 'utf8'), 'text of /closed/in and a secret')
      return { drive, open: '/a', closed: '/c', occupant: '/d/empty' }
    },
  },
  'a resync': {
    reason: 'resync',
    names: NAMES,
    async play(t, filled) {
      const home = new Household(t)
      const [desk, laptop] = [await home.add('desk'), await home.add('laptop')]
      await desk.drive.fs.mkdir('/closed', { mode: 0o700 })
      await home.setAside(desk, await home.leave(laptop))
      await desk.drive.chmod('/closed', 0o755)
      await desk.drive.fs.writeFile('/taken', 'occupant')
      await desk.stop()
      await laptop.start()
      await filled(laptop.drive)
      await laptop.drive.fs.writeFile('/taken', 'other')
      await laptop.stop()
      await desk.start()
      await home.comeBack(laptop, { resyncs: true })
      await settled([desk.drive, laptop.drive])
      return { drive: desk.drive, open: '/open/in', closed: '/closed/in', occupant: '/taken' }
    },
  },
  'a recovery': {
    reason: 'recovery',
    // It leaves out files without content, and its folders are private.
    names: ['doc', 'twin', 'symlink'],
    async play(t, filled) {
      const drive = await single(t)
      const late = opsOf(drive)
      await filled(drive)
      const files = new LateFiles(drive.tree)
      for (const op of late) files.apply(op)
      const ops = opsOf(drive)
      const held = async (): Promise<Set<string>> => new Set()
      const { folder } = await copyLateFiles(drive, files, { deviceName: 'laptop', held })
      return { drive, open: `${folder}/open/in`, closed: `${folder}/closed/in`, ops }
    },
  },
  'the tidying of a git directory': {
    reason: 'git',
    names: ['doc'],
    async play(t, filled) {
      const drive = await single(t)
      await filled(drive)
      for (const dir of ['/objects', '/refs', '/a', '/c']) await drive.fs.mkdir(dir)
      await drive.fs.writeFile('/HEAD', 'occupant')
      await drive.sync()
      const ops = opsOf(drive)
      const files = new GitFiles(drive, drive.tree.get((await drive.stat('/')).ino)!)
      await files.copy(files.at('open/in/doc')!, 'a/doc')
      await files.copy(files.at('closed/in/doc')!, 'c/doc')
      t.is(await errnoOf(files.copy(files.at('open/in/doc')!, 'HEAD')), 'EEXIST')
      return { drive, open: '/a', closed: '/c', occupant: '/HEAD', ops }
    },
  },
}

for (const [title, { reason, names, play }] of Object.entries(CALLERS)) {
  test(`${title} keeps attributes, hard links and privacy, and replaces nothing else`, async (t) => {
    let originals: object[] = []
    const { drive, open, closed, occupant, ops } = await play(t, async (source) => {
      await fillBoth(source)
      originals = await describe(source, '/open/in', names)
    })
    t.alike(await describe(drive, open, names), originals)
    t.absent(await isPublic(drive, `${closed}/doc`), 'the private file has no new reader')
    if (occupant) t.is(await drive.fs.readFile(occupant, 'utf8'), 'occupant')
    if (ops) t.alike([...new Set(ops.filter(isFactual).map(({ facts }) => facts?.reason))], [reason])
  })
}

test('a restore does not replace a file that changes while its replacement is being written', async (t) => {
  const drive = await single(t)
  await drive.fs.writeFile('/doc', 'old')
  await drive.createSnapshot('one')
  await drive.fs.writeFile('/doc', 'newer')
  const perform = drive.posix.perform.bind(drive.posix)
  drive.posix.perform = (op) => drive.fs.writeFile('/doc', 'just saved').then(() => perform(op))
  t.is(await errnoOf(drive.restore('/doc', { snapshot: 'one', to: '/doc', force: true })), 'EBUSY')
  t.alike([await drive.fs.readdir('/'), await drive.fs.readFile('/doc', 'utf8')], [['doc'], 'just saved'])
})

test('a recovered file has no privileges', async (t) => {
  const drive = await single(t)
  const late = opsOf(drive)
  await drive.fs.writeFile('/tool', 'code')
  await drive.chmod('/tool', 0o6755)
  for (const name of ['security.capability', 'trusted.x', 'user.x'])
    await drive.setXattr('/tool', Buffer.from(name), TAG)
  await drive.sync()
  const files = new LateFiles(drive.tree)
  for (const op of late) files.apply(op)
  const { folder } = await copyLateFiles(drive, files, { deviceName: 'thief', held: async () => new Set() })
  t.is((await drive.stat(`${folder}/tool`)).mode & 0o7777, 0o755)
  t.alike((await drive.listXattrs(`${folder}/tool`)).map(String), ['user.x'])
})

test('a file that comes back for a held write keeps its attributes, and is private if its folder is gone', async (t) => {
  const drive = await single(t)
  await fillBoth(drive)
  const [original] = await describe(drive, '/open/in', ['empty'])
  drive.share()
  const files = await Promise.all(['/open/in', '/closed/in'].map((dir) => drive.open(`${dir}/empty`, 'r+')))
  const { localLog } = drive.replica
  // These stand for the removals in the part of the log that the device has lost.
  const paths = ['/open/in/empty', ...FILES.map((name) => `/closed/in/${name}`), '/closed/in']
  const removals: Op[] = []
  for (const path of paths) {
    const [{ ino }, dir] = [await drive.lstat(path), await drive.stat(dirname(path))]
    const [name, time] = [Buffer.from(basename(path)), drive.clock.now()]
    removals.push({ type: 'unlink', parent: dir.ino, name, ino, dir: path === '/closed/in', time })
  }
  await drive.sync()
  localLog.hold()
  const ops = opsOf(drive)
  for (const file of files) await file.write(0, Buffer.from('held'))
  const closed = Promise.all(files.map((file) => file.sync().then(() => file.close())))
  await until('the writes are waiting', () => ops.length >= files.length)
  for (const op of removals) drive.replica.applyLocal(op)
  localLog.resume()
  await closed
  const [back] = await describe(drive, '/open/in', ['empty'])
  t.alike({ ...back, mtimeMs: MTIME_MS }, { ...original, text: 'held' })
  t.absent(await isPublic(drive, '/recovered'))
})
