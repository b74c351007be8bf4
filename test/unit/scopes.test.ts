/** Every part of the index has a scope, and a resync rebuilds the parts that start empty. */
import test from 'brittle'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { adopt, mayBeginResync } from '../../lib/join/resync.js'
import { TABLES } from '../../lib/replica/snapshot/tables.js'
import { Database } from '../../lib/store/index/database.js'
import { META_SCOPE, TABLE_SCOPE } from '../../lib/store/index/scopes.js'
import { REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const having = (scopes: Record<string, string>, scope: string) =>
  Object.keys(scopes)
    .filter((name) => scopes[name] === scope)
    .sort()

test('every table that the source creates has a scope', (t) => {
  const lib = join(REPOSITORY, 'lib')
  const sources = readdirSync(lib, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith('.ts'))
  const created = sources
    .flatMap((name) => [...readFileSync(join(lib, name), 'utf8').matchAll(/CREATE TABLE (?:IF NOT EXISTS )?(\w+)\(/g)])
    .map(([, table]) => table)
  // `hash` is in a database of its own, in memory.
  t.alike([...new Set(created)].sort(), [...Object.keys(TABLE_SCOPE), 'hash'].sort())
})

test('a snapshot has the tables of the drive, and the keys that the releases accept', (t) => {
  t.alike(TABLES.map(({ name }) => name).sort(), having(TABLE_SCOPE, 'drive'))
  t.is(
    having(META_SCOPE, 'drive').join(' '),
    'base_key creator_gid creator_uid history_first history_from history_on locks name order shared',
  )
})

test('a resync carries the keys of the device, and no others', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  const [old, taken] = ['old', 'taken'].map((name) => Database.create(join(scratchDir(t), name)))
  t.teardown(() => Promise.all([drive, old, taken].map(async (one) => one.close())), { force: true, order: -1 })
  const keys = ['lacking_plan', 'factor_dirs', 'building:name', 'base_key', 'peers', 'own_zone'] as const
  for (const key of keys) old.setMeta(key, 'old')
  await adopt(old, taken, drive.keys, drive.device, 0)
  t.alike(
    keys.filter((key) => taken.getMeta(key) === 'old'),
    ['peers', 'own_zone'],
  )
})

test('the wait between resyncs is carried over, except to a copy that becomes a separate device', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  const [old, same, copy] = ['old', 'same', 'copy'].map((name) => Database.create(join(scratchDir(t), name)))
  t.teardown(() => Promise.all([drive, old, same, copy].map(async (one) => one.close())), { force: true, order: -1 })
  old.setMeta('anew_at', 0)
  old.setMeta('anew_times', 2)
  await adopt(old, same, drive.keys, drive.device, 0)
  t.absent(mayBeginResync(same, 200_000))
  old.setMeta('formerly', Buffer.alloc(32, 1))
  await adopt(old, copy, drive.keys, drive.device, 0)
  t.ok(mayBeginResync(copy, 0))
})

test('a store that an older version has resynced gets its folder factors back', async (t) => {
  const dir = scratchDir(t)
  const before = await Drive.create(dir)
  await before.mkdir('/precious')
  await before.setConfig('replication', '2', '/precious')
  before.db.sql.prepare('DELETE FROM factor_dir').run()
  before.db.setMeta('anew_at', 1)
  before.db.setMeta('index_version', 5)
  await before.close()
  const drive = await Drive.open(dir)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  t.alike(drive.placement.dirs.factors, [2])
})
