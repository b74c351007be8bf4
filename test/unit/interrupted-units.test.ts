/** An update or a restore that fails halfway does not mix two versions of a database or a repository. */
import test from 'brittle'
import { fail } from '../../lib/errors.js'
import { driveFiles, localFiles, moveIn, plant, updateCopy } from '../helpers/moving.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { newDrive } from '../helpers/snapshots.js'

const database = (text: string) => `SQLite format 3\0${text}`
/** Small files are read in batches, without `open`. */
const LARGE = 'new'.repeat(1 << 19)
const OLD = { 'app/db': database('old'), 'app/db-wal': 'old rows' }
const REPOSITORY = { 'git/HEAD': 'ref', 'git/refs/heads/main': '1', 'git/objects/1': '1' }
const UPDATES: [old: Record<string, string>, current: Record<string, string>, failing: string][] = [
  [OLD, { 'app/db': database(LARGE), 'app/db-wal': 'new rows' }, 'app/db'],
  [OLD, { 'app/db': database('new'), 'app/db-wal': LARGE }, 'app/db-wal'],
  [OLD, { 'app/db': database(LARGE) }, 'app/db'],
  [REPOSITORY, { ...REPOSITORY, 'git/refs/heads/main': '2', 'git/objects/2': LARGE }, 'git/objects/2'],
]

test('an update keeps the old version if a part of the new one fails', async (t) => {
  for (const [old, current, failing] of UPDATES) {
    const [drive, copy] = [await newDrive(t), plant(scratchDir(t), old)]
    await moveIn(drive, [plant(scratchDir(t), current, 2000)])
    for (const code of ['EIO', 'ENOSPC'] as const) {
      let reads = 0
      const before = (call: string, path: string) => {
        if (call !== 'open' || path !== `/${failing}`) return
        reads++
        throw fail(code, 'injected')
      }
      await codeOf(() => updateCopy(drive, copy, before))
      t.alike([reads > 0, localFiles(copy)], [true, old], `${code} on ${failing}`)
    }
    t.alike(await updateCopy(drive, copy), [])
    const files = Object.entries(localFiles(copy)).filter(([name]) => !name.endsWith('.stale'))
    t.alike(Object.fromEntries(files), current)
  }
})

test('a restore that fails after any file leaves no database beside a journal of another version', async (t) => {
  const drive = await newDrive(t)
  const write = async (version: string) => {
    await drive.fs.writeFile('/db', database(version))
    await drive.fs.writeFile('/db-wal', Buffer.concat([Buffer.from('377f0682002de218', 'hex'), Buffer.from(version)]))
    await drive.sync()
  }
  await write('old')
  await drive.createSnapshot('first')
  const perform = drive.posix.perform.bind(drive.posix)
  const states = []
  for (let room = 0; room < 3; room++) {
    await write('new')
    let left = room
    drive.posix.perform = (op) => (op.type !== 'create' || left-- > 0 ? perform(op) : 'ENOSPC')
    await codeOf(() => drive.restore('/', { snapshot: 'first' }))
    const files = await driveFiles(drive)
    states.push(`${files.db.slice(-3)} ${files['db-wal'].slice(-3)}`)
  }
  t.alike(states, ['new new', 'old ', 'old old'])
})
