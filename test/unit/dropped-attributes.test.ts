/** The record of the attributes that dropped log entries have changed. sim/dropped-entries tests its use in a resync. */
import test, { type Assert } from 'brittle'
import { once } from 'node:events'
import { Drive } from '../../lib/drive.js'
import { treeSealer } from '../../lib/tree/sealer.js'
import { DroppedAttributes } from '../../lib/replica/dropped-attributes.js'
import { scratchDir } from '../helpers/scratch.js'

/** A drive whose last two log entries change the modes of `/a` and `/b`. */
async function setUp(t: Assert) {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  const { log, journal } = drive.replica
  const paths = ['/a', '/b']
  for (const path of paths) await drive.mkdir(path)
  journal.commit()
  for (const path of paths) {
    await drive.chmod(path, 0o700)
    journal.commit()
  }
  const inc = journal.incarnation
  return {
    drive,
    inc,
    last: log.head(inc).seq,
    b: (await drive.stat('/b')).ino,
    open: () => new DroppedAttributes({ db: drive.db, log, tree: drive.tree, sealer: treeSealer(drive.keys) }),
  }
}

test('the rows of deleted inodes are pruned, and the others stay', async (t) => {
  const { drive, inc, last, b, open } = await setUp(t)
  const inos = () => drive.db.sql.prepare('SELECT ino FROM dropped_attribute').pluck().all()
  open().keep(inc, last - 1, last + 1)
  t.is(inos().length, 2)
  await drive.rm('/a', { recursive: true })
  await drive.gc(undefined, { keepHistory: false })
  open().keep(inc, last, last)
  t.alike(inos(), [b])
})

test('a damaged entry is skipped with a warning, and the next one is recorded', async (t) => {
  const { drive, inc, last, b, open } = await setUp(t)
  drive.db.sql.prepare('UPDATE log SET ops = zeroblob(length(ops)) WHERE inc = ? AND seq = ?').run(inc, last - 1)
  const warned = once(process, 'warning')
  const record = open()
  record.keep(inc, last - 1, last + 1)
  t.alike(
    record.all().map(({ ino, attribute }) => [ino, attribute]),
    [[b, 'mode']],
  )
  t.ok(String(await warned).includes(`cannot read log entry ${last - 1}`))
})
