/** A scrub verifies the metadata too, and the status shows damage until it is repaired. */
import test from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveApi, FsckProblem } from '../../lib/api.js'
import { Database } from '../../lib/store/index/database.js'
import { DAY_MS, MovableClock } from '../helpers/backups.js'
import { makeCli } from '../helpers/cli.js'
import { first, joined, keepsAll, read, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const kindsOf = (problems: FsckProblem[] = []): [string, boolean][] =>
  problems.map(({ kind, mended }) => [kind, mended])

async function isWarning(drive: DriveApi): Promise<boolean> {
  const { verdict } = await drive.status()
  return [verdict!, ...verdict!.others].some(({ title }) => title === 'Damaged metadata')
}

/** Changes the index of a closed store. */
function edit(dir: string, change: (db: Database) => unknown): void {
  const db = Database.open(join(dir, 'index.db'))
  try {
    change(db)
  } finally {
    db.close()
  }
}

test('a storage device keeps a damaged snapshot and warns, until another device has replaced it', async (t) => {
  const desk = await first(t)
  const key = await desk.drive.key('full')
  const box = await storing(t, await desk.drive.key('storage'), [desk.address])
  await write(desk.drive, '/file', Buffer.from('text'))
  await keepsAll(box, desk)
  t.absent((await box.drive.scrub()).problems)
  const spoil = 'UPDATE snapshot_piece SET bytes = zeroblob(length(bytes)) WHERE n = 0'
  box.drive.journal.check()
  box.drive.db.sql.exec(spoil)
  t.alike(kindsOf((await box.drive.scrub()).problems), [['snapshot-damaged', true]])

  await box.stop()
  edit(box.dir, (db) => db.sql.exec(spoil))
  const { code, stdout } = await makeCli(t).dfs(['--store', box.dir, 'scrub'])
  t.alike([code, /^metadata: .*snapshot/m.test(stdout)], [5, true])
  await desk.stop()
  box.peers = []
  await box.start()
  t.ok(box.drive.kept.head && (await isWarning(box.drive)), 'also after a restart')
  desk.peers = [box.address]
  await desk.start()
  await until('the snapshot is replaced', async () => !(await isWarning(box.drive)))
  await keepsAll(box, desk)
  await desk.stop()
  t.is(String(await read((await joined(t, box, key)).drive, '/file')), 'text')
})

test('a storage device reports a damaged log entry and a damaged page of its index', async (t) => {
  const desk = await first(t)
  const box = await storing(t, await desk.drive.key('storage'), [desk.address])
  await until('it has a snapshot', () => box.drive.kept.head)
  await write(desk.drive, '/file', Buffer.from('text'))
  await keepsAll(box, desk)
  await box.stop()
  let page = 0
  edit(box.dir, (db) => {
    db.sql.exec('UPDATE log SET ops = zeroblob(length(ops))')
    page = db.sql.prepare("SELECT rootpage FROM sqlite_schema WHERE name = 'symlink'").pluck().get() as number
  })
  const path = join(box.dir, 'index.db')
  Database.settle(path)
  writeFileSync(path, readFileSync(path).fill(0xff, (page - 1) * 4096, page * 4096))
  box.peers = []
  await box.start()
  t.alike(new Set((await box.drive.scrub()).problems?.map(({ kind }) => kind)), new Set(['index', 'log-chain']))
  t.ok(await isWarning(box.drive))
  t.ok((await box.drive.fsck()).problems.some(({ kind }) => kind === 'index'))
})

test('a full device reports rows that contradict each other, until fsck has repaired them', async (t) => {
  const desk = await first(t)
  await write(desk.drive, '/file', Buffer.from('text'))
  await desk.stop()
  edit(desk.dir, (db) => db.sql.exec('UPDATE inode SET nlink = 3 WHERE size = 4'))
  await desk.start()
  t.absent(await isWarning(desk.drive))
  t.alike(kindsOf((await desk.drive.scrub()).problems), [['nlink', false]])
  await desk.stop()
  await desk.start()
  t.ok(await isWarning(desk.drive))
  await desk.drive.fsck({ repair: true })
  t.absent(await isWarning(desk.drive))
})

test('the scrub in the background checks the metadata too', async (t) => {
  const desk = await first(t)
  await write(desk.drive, '/file', Buffer.from('text'))
  await desk.drive.scrub()
  await desk.stop()
  edit(desk.dir, (db) => db.sql.exec('UPDATE inode SET nlink = 3 WHERE size = 4'))
  const clock = new MovableClock()
  clock.advance(31 * DAY_MS)
  desk.options.clock = clock
  await desk.start()
  t.ok(await until('the status warns', () => isWarning(desk.drive)))
})
