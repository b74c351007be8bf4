/** A previous version admits nobody who could not read it then, however it comes back. */
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { ACL_ACCESS, EMPTY_ACL } from '../../lib/tree/acl.js'
import { MovableClock } from '../helpers/backups.js'
import { Group } from '../helpers/group.js'
import { scratchDir } from '../helpers/scratch.js'

const DAY_MS = 86_400_000
/** Everybody but user 5 may read. */
const ACL = Buffer.from(Uint16Array.from([2, 0, 1, 6, 0, 0, 2, 0, 5, 0, 4, 4, 0, 0, 16, 4, 0, 0, 32, 4, 0, 0]).buffer)

type Step = (drive: Drive) => Promise<unknown>

/** Each keeps somebody away from `/d/e/f`, and later lets everybody read the file at that path. */
const PROTECTIONS: Record<string, [close: Step, open: Step]> = {
  'a mode': [(drive) => drive.chmod('/d/e/f', 0o600), (drive) => drive.chmod('/d/e/f', 0o644)],
  'an ACL': [
    (drive) => drive.setXattr('/d/e/f', ACL_ACCESS, ACL),
    (drive) => drive.setXattr('/d/e/f', ACL_ACCESS, EMPTY_ACL),
  ],
  'a folder': [(drive) => drive.chmod('/d', 0o700), (drive) => drive.chmod('/d', 0o755)],
  'a folder that its own has left': [
    (drive) => drive.rename('/d/e', '/private/e'),
    (drive) => drive.rename('/private/e', '/d/e'),
  ],
  'a folder that it has left': [
    (drive) => drive.rename('/d/e/f', '/private/f'),
    (drive) => drive.rename('/private/f', '/d/e/f'),
  ],
}

async function openDrive(t: Assert) {
  const [dir, clock] = [scratchDir(t), new MovableClock()]
  await (await Drive.create(dir, { retention: '30d' })).close()
  const drive = await Drive.open(dir, { clock })
  t.teardown(() => drive.close(), { force: true, order: -1 })
  /** Returns a time between the changes so far and the next ones. */
  const later = async (): Promise<number> => {
    await drive.sync()
    clock.advance(120_000)
    return clock.nowMs() - 60_000
  }
  await drive.mkdir('/d/e', { recursive: true })
  await drive.mkdir('/private')
  await drive.chmod('/private', 0o700)
  await drive.fs.writeFile('/d/e/f', 'secret', { mode: 0o644 })
  await later()
  return { drive, clock, later }
}

const modeOf = async (drive: Drive, path: string): Promise<string> =>
  ((await drive.stat(path)).mode & 0o777).toString(8)

for (const [protection, [close, open]] of Object.entries(PROTECTIONS)) {
  test(`a restored version stays private if ${protection} protected it`, async (t) => {
    const { drive, later } = await openDrive(t)
    await close(drive)
    const closedMs = await later()
    await open(drive)
    await drive.fs.writeFile('/d/e/f', 'public')
    const openMs = await later()
    const reader = await drive.open('/d/e/f')
    await drive.restore('/d/e/f', { atMs: closedMs, to: '/copy' })
    await drive.restore('/d/e/f', { atMs: closedMs })
    for (const path of ['/copy', '/d/e/f'])
      t.alike([await drive.fs.readFile(path, 'utf8'), await modeOf(drive, path)], ['secret', '600'], path)
    t.is((await reader.read(0, 10)).toString(), 'public', 'a program that has the file open does not get it')
    await reader.close()
    await drive.restore('/d/e/f', { atMs: openMs, to: '/public' })
    t.is(await modeOf(drive, '/public'), '644', 'a public version stays public')
  })
}

test('a version that was public is restored in place', async (t) => {
  const { drive, later } = await openDrive(t)
  const [atMs, { ino }] = [await later(), await drive.stat('/d/e/f')]
  for (const mode of [0o600, 0o755]) await drive.chmod('/d/e/f', mode).then(later)
  await drive.fs.writeFile('/d/e/f', 'newer')
  await drive.restore('/', { atMs })
  t.alike([(await drive.stat('/d/e/f')).ino, await modeOf(drive, '/d/e/f')], [ino, '755'])
})

test('a public file comes back from a snapshot as it was', async (t) => {
  const { drive } = await openDrive(t)
  await drive.createSnapshot('s')
  await drive.rm('/d', { recursive: true })
  await drive.restore('/d', { snapshot: 's' })
  t.alike([await modeOf(drive, '/d'), await modeOf(drive, '/d/e/f')], ['755', '644'])
})

test('a repeated restore does not open the folder that the first one has closed', async (t) => {
  const { drive, later } = await openDrive(t)
  await drive.chmod('/d', 0o700)
  const atMs = await later()
  await drive.rm('/d/e', { recursive: true })
  await drive.chmod('/d', 0o755)
  for (const time of ['first', 'second']) {
    await drive.restore('/', { atMs })
    t.alike([await modeOf(drive, '/d'), await modeOf(drive, '/d/e')], ['755', '700'], time)
  }
})

test('a private version does not pass to a later owner', async (t) => {
  const { drive, later } = await openDrive(t)
  await drive.chown('/d/e/f', 5, 5)
  await drive.chmod('/d/e/f', 0o600)
  const atMs = await later()
  await drive.fs.writeFile('/d/e/f', 'for user 6')
  await drive.chown('/d/e/f', 6, 5)
  await drive.restore('/d', { atMs })
  t.is((await drive.stat('/d/e/f')).uid, 5)
})

test('the trash and an undo keep a file as private as it was', async (t) => {
  const { drive, later } = await openDrive(t)
  const lastChange = async (): Promise<string> => (await drive.recentChanges('/')).changes[0].id!
  await drive.fs.writeFile('/d/deleted', 'secret', { mode: 0o644 })
  await drive.chmod('/d', 0o700).then(later)
  await drive.rm('/d/deleted').then(later)
  await drive.fs.writeFile('/d/e/f', 'public').then(later)
  const overwrite = await lastChange()
  await drive.chmod('/d', 0o755).then(later)
  await drive.undelete('/d/deleted')
  await drive.undoChange(overwrite)
  for (const path of ['/d/deleted', '/d/e/f'])
    t.alike([await drive.fs.readFile(path, 'utf8'), await modeOf(drive, path)], ['secret', '600'], path)
})

test('past files and listings show the former mode', async (t) => {
  const { drive, later } = await openDrive(t)
  await drive.chmod('/d/e/f', 0o600)
  const atMs = await later()
  await drive.chmod('/d/e/f', 0o644)
  t.is((await (await drive.openThen('/d/e/f', atMs)).stat()).mode & 0o777, 0o600)
  const modes: number[] = []
  for await (const { stats } of drive.opendirThen('/d/e', atMs)) modes.push(stats.mode & 0o777)
  t.alike(modes, [0o600])
})

test('former permissions expire with the history, which then starts after them', async (t) => {
  const { drive, clock, later } = await openDrive(t)
  const count = (): unknown => drive.db.sql.prepare('SELECT count(*) FROM history_permission').pluck().get()
  const atMs = await later()
  await drive.chmod('/d/e/f', 0o600)
  t.not(count(), 0)
  for (let day = 0; day < 40; day++) {
    clock.advance(DAY_MS)
    while (drive.replica.history.sweep(() => false));
  }
  t.is(count(), 0)
  t.ok(drive.replica.history.fromMs > atMs)
})

test('a change of mode counts before it is final', async (t) => {
  const group = await Group.of(t, ['desk', 'laptop'])
  const [drive] = group.drives
  await drive.setConfig('retention', '30d')
  await group.apart()
  await drive.fs.writeFile('/f', 'secret', { mode: 0o600 })
  await group.endEntry(drive)
  const atMs = Date.now() - 1
  await drive.fs.writeFile('/f', 'public')
  await drive.chmod('/f', 0o644)
  await drive.restore('/f', { atMs })
  t.alike([await drive.fs.readFile('/f', 'utf8'), await modeOf(drive, '/f')], ['secret', '600'])
})
