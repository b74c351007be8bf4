/** A store that was copied while it ran has changes in its intent ring, which the original may have passed on since. */
import test, { type Assert } from 'brittle'
import { cpSync, readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import type { Drive } from '../../lib/drive.js'
import type { Inode } from '../../lib/tree/inode.js'
import { Household } from '../helpers/household.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const inodeOf = (drive: Drive, name: string): Inode => drive.posix.lookup(drive.rootIno, Buffer.from(name)) as Inode
const append = (drive: Drive, name: string, text: string): void =>
  void drive.files.append(inodeOf(drive, name), Buffer.from(text))

async function filesOf(drive: Drive): Promise<Record<string, string>> {
  const names = await drive.fs.readdir('/')
  const texts = await Promise.all(names.map((name) => drive.fs.readFile(`/${name}`, 'utf8')))
  return Object.fromEntries(names.map((name, i) => [name, texts[i]]))
}

/**
 * Copies the laptop's store after `before`, lets the laptop sync after `after`, and restores the copy. Returns the files
 * of both devices once the laptop has resynced.
 */
async function restore(
  t: Assert,
  files: Record<string, string>,
  before: (drive: Drive) => unknown,
  after: (drive: Drive) => unknown,
): Promise<Record<string, string>> {
  const home = new Household(t)
  const [desk, lap] = [await home.add('desk'), await home.add('lap')]
  for (const [name, text] of Object.entries(files)) await lap.drive.fs.writeFile(`/${name}`, text)
  await settled([desk.drive, lap.drive])
  await lap.swarm.close()
  await lap.drive.journal.settle()
  await before(lap.drive)
  t.ok(lap.drive.files.dirtyBytes > 0, 'only the ring has the last changes')
  const copy = scratchDir(t)
  cpSync(lap.dir, copy, { recursive: true, filter: (path) => !path.includes('reserve') })
  await after(lap.drive)
  await lap.stop()
  await home.comeBack(lap)
  await settled([desk.drive, lap.drive])
  await lap.stop()

  for (const name of readdirSync(lap.dir)) rmSync(join(lap.dir, name), { recursive: true })
  cpSync(copy, lap.dir, { recursive: true })
  await home.comeBack(lap, { resyncs: true })
  await until('all lines are checked', () => lap.drive.db.getMeta('doubtful_lines') === undefined)
  await settled([desk.drive, lap.drive])
  t.alike(await filesOf(lap.drive), await filesOf(desk.drive))
  t.alike((await lap.drive.fsck({ data: true })).problems, [])
  return filesOf(desk.drive)
}

test('a restored copy repeats nothing that the original has passed on, and keeps what only it has', async (t) => {
  const large = 'a long line\n'.repeat(30_000)
  const lostLogs = ['none', 'part', 'others']
  const lost = [...lostLogs, 'lost file', 'lost edit']
  const logs = ['same', 'longer', 'moved', 'large', ...lostLogs].map((name): [string, string] => [name, '1\n'])
  const files = await restore(
    t,
    { ...Object.fromEntries(logs), edited: 'old', saved: 'old', 'lost edit': 'old' },
    async (drive) => {
      await drive.fs.writeFile('/temporary', 'saved')
      await drive.rename('/temporary', '/saved')
      for (const name of ['new', 'renamed', 'removed', 'edited']) await drive.fs.writeFile(`/${name}`, name)
      await drive.fs.appendFile('/new log', '1\n')
      await drive.fs.writeFile('/lost file', '')
      // No timer can flush these before the copy.
      for (const name of ['lost file', 'lost edit']) void drive.files.write(inodeOf(drive, name), 0, Buffer.from(name))
      for (const name of ['same', 'longer', 'moved', 'new log']) append(drive, name, '2\n')
      for (const name of lostLogs) append(drive, name, '2\n3\n')
      append(drive, 'large', large)
    },
    async (drive) => {
      // As a power cut would, this takes unflushed changes from the original.
      for (const inode of lost.map((name) => inodeOf(drive, name))) {
        t.ok(inode.pending)
        const { size } = inode.stored
        drive.files.discard(inode.ino)
        inode.size = size
      }
      append(drive, 'part', '2\n4\n')
      append(drive, 'others', '22\n33\n')
      for (const name of ['longer', 'moved', 'large', 'new log']) append(drive, name, '3\n')
      for (const file of [...drive.files.dirtyFiles()]) await drive.files.flushSmall(file, 100)
      await drive.sync()
      await drive.rename('/moved', '/moved.1')
      await drive.rename('/renamed', '/other')
      for (const name of ['removed', 'lost file']) await drive.rm(`/${name}`)
      for (const name of ['edited', 'saved']) await drive.fs.writeFile(`/${name}`, 'later')
    },
  )
  t.ok(files.large === `1\n${large}3\n`)
  const passedOn = { same: '1\n2\n', longer: '1\n2\n3\n', 'moved.1': '1\n2\n3\n', 'new log': '1\n2\n3\n', large: '' }
  const versions = { new: 'new', other: 'renamed', edited: 'later', saved: 'later' }
  const lines = { none: '1\n2\n3\n', part: '1\n2\n4\n3\n', others: '1\n22\n33\n2\n3\n' }
  const kept = { ...lines, 'lost file': 'lost file', 'lost edit': 'lost edit' }
  t.alike({ ...files, large: '' }, { ...passedOn, ...versions, ...kept })
})
