/** A restored store has an old counter of inodes, and its lost entries have used the numbers that follow. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, rmSync } from 'node:fs'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

test(
  'what a restored store makes before its lost entries are back gets other numbers',
  { timeout: 120_000 },
  async (t) => {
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
  },
)
