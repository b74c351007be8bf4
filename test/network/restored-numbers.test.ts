/** A restored store has an outdated inode counter: its lost entries have already used the next numbers. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

test('what a restored store makes before its lost entries are back gets other numbers', async (t) => {
  const desk = await LinkedDrive.create(t)
  const laptop = await desk.join(t)
  await laptop.write('/notes', randomBytes(1000))
  await desk.hears(laptop)
  const backup = scratchDir(t)
  await laptop.restart(() =>
    cpSync(laptop.dir, backup, { recursive: true, filter: (path) => !path.includes('reserve') }),
  )
  await laptop.connect(desk)
  const lost = ['/a', '/b', '/c', '/d']
  for (const path of lost) await laptop.drive.mkdir(path)
  await desk.hears(laptop)
  await laptop.restart(() => {
    rmSync(laptop.dir, { recursive: true })
    cpSync(backup, laptop.dir, { recursive: true })
  })

  const { drive } = laptop
  t.ok(drive.journal.isHeld)
  const unnamed = await drive.createUnnamed('/draft')
  const waiting = drive.mkdir('/new')
  const inos = [(await unnamed.stat()).ino, drive.journal.spareIno()]
  await laptop.connect(desk)
  await waiting
  await until('the lost entries are back', () => !drive.journal.isHeld)
  await unnamed.write(0, Buffer.from('draft'))
  await unnamed.close()
  for (const path of lost) t.absent(inos.includes((await drive.stat(path)).ino), path)
  await desk.hears(laptop)
  t.alike((await desk.drive.fs.readdir('/')).sort(), ['a', 'b', 'c', 'd', 'new', 'notes'])
  t.alike((await drive.fsck()).problems, [])
})

test('a file made just before an unnoticed rollback is found stays apart from the lost files', async (t) => {
  const desk = await LinkedDrive.create(t)
  const laptop = await desk.join(t)
  await laptop.write('/notes', randomBytes(1000))
  await desk.hears(laptop)
  const index = join(laptop.dir, 'index.db')
  let image = Buffer.alloc(0)
  await laptop.restart(() => void (image = readFileSync(index)))
  await laptop.connect(desk)
  await laptop.write('/first', Buffer.from('first\n'))
  await desk.hears(laptop)
  await laptop.write('/second', Buffer.from('second\n'))
  await desk.hears(laptop)
  for (const path of ['/first', '/second']) await desk.drive.fs.readFile(path)
  // The index keeps its inode, as it does when a whole machine is rolled back.
  await laptop.restart(() => {
    writeFileSync(index, image)
    for (const name of ['index.db-wal', 'index.db-shm', 'redo']) rmSync(join(laptop.dir, name), { force: true })
  })

  const { drive } = laptop
  t.absent(drive.journal.isHeld)
  const files = [await drive.open('/a', 'a'), await drive.open('/b', 'a')]
  for (const file of files) await file.write(0, Buffer.from('new\n'))
  // As a peer's first message would, before the next commit.
  const { localLog } = drive.replica
  localLog.hold()
  // The hold lasts until a program has written to a file that came back.
  const renew = localLog.renew.bind(localLog)
  localLog.renew = () => undefined as never
  await laptop.connect(desk)
  await until('the lost entries are back', () => drive.stat('/second'))
  files.push(await drive.open('/first', 'a'))
  await files[2].write(0, Buffer.from('more\n'))
  const flushed = drive.files.flushAll()
  await until('the flushes wait', () => drive.engine.waiting > 0)
  renew()
  await flushed
  for (const file of files) await file.close()
  const texts = await Promise.all(['/first', '/second', '/a', '/b'].map((path) => drive.fs.readFile(path, 'utf8')))
  t.alike(texts, ['first\nmore\n', 'second\n', 'new\n', 'new\n'])
})
