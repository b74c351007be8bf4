/** A file that is only named like a database's journal is treated like any other file. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { companionKind, type Suffix } from '../../lib/tree/companions.js'
import { Group } from '../helpers/group.js'
import { filesIn, put } from '../helpers/saving.js'

const SQLITE = 'SQLite format 3\0'
const BINARY = '\x01\0'

async function save(drive: Drive, files: Record<string, string>) {
  for (const [name, text] of Object.entries(files)) await put(drive, `/${name}`, text)
}

test('a journal is recognized by its contents or by the database beside it', (t) => {
  const cases: [Suffix, string | undefined, string | undefined, string][] = [
    ['-wal', '\x37\x7f\x06\x82', undefined, 'companion'],
    ['-journal', '\xd9\xd5\x05\xf9\x20\xa1\x63\xd7', '\xff\xfe\xfd', 'companion'],
    ['-shm', '\x18\xe2\x2d\0', undefined, 'companion'],
    ['-journal', undefined, SQLITE, 'companion'],
    ['.wal', BINARY, '1234\n678DUCK', 'companion'],
    ['-journal', '\0'.repeat(28), '', 'unknown'],
    ['-journal', undefined, undefined, 'unknown'],
    ['.wal', BINARY, BINARY, 'unknown'],
    ['-journal', 'Dear diary', undefined, 'ordinary'],
    ['-journal', BINARY, BINARY, 'ordinary'],
    ['-journal', '', 'to do', 'ordinary'],
    ['.wal', undefined, 'to do', 'ordinary'],
    ['', '\x37\x7f\x06\x82', SQLITE, 'ordinary'],
  ]
  const bytes = (text?: string) => (text === undefined ? undefined : Buffer.from(text, 'latin1'))
  for (const [suffix, own, main, kind] of cases) {
    t.is(
      companionKind(suffix, bytes(own), () => bytes(main)),
      kind,
      JSON.stringify([suffix, own, main]),
    )
  }
})

test('resolving a conflict removes only files that are certainly journals', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna, bert] = group.drives
  const versions = (by: string) => ({ work: by, db: SQLITE + by, other: BINARY + by, 'a.txt': by, 'a.txt-wal': by })
  await save(anna, { ...versions('base'), 'work-journal': 'Dear diary', 'other.wal': BINARY })
  await group.write(
    () => save(anna, versions('anna')),
    () => save(bert, { ...versions('bert'), 'db-wal': 'commits' }),
  )
  await anna.resolveConflict('/', 'mine')
  t.alike(await filesIn(anna, '/'), {
    ...versions('anna'),
    'work-journal': 'Dear diary',
    'other (before resolve).wal': BINARY,
  })
})

test('opposite resolutions and a concurrent removal keep the versions of a diary', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna, bert] = group.drives
  await save(anna, { 'work-journal': 'base', 'travel-journal': 'base' })
  await group.write(
    () => save(anna, { 'work-journal': 'anna' }),
    () => save(bert, { 'work-journal': 'bert' }),
  )
  await group.write(
    async () => {
      await anna.rm('/work-journal')
      await anna.fs.readFile('/travel-journal')
      await save(anna, { 'travel-journal': 'Rome' })
      await group.endEntry(anna)
      await anna.rm('/travel-journal')
    },
    async () => {
      await bert.resolveConflict('/work-journal', 'mine')
      await bert.rename('/travel-journal', '/old-journal')
    },
  )
  t.alike(Object.values(await filesIn(anna, '/')).sort(), ['Rome', 'anna', 'bert'])
})

test('a write brings back an open diary that another device has removed', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna, bert] = group.drives
  await save(anna, { 'work-journal': 'Dear diary' })
  await group.settled()
  const file = await anna.open('/work-journal', 'r+')
  await bert.rm('/work-journal')
  await group.settled()
  await file.write(10, Buffer.from(', today'))
  await file.sync()
  await file.close()
  await group.settled()
  t.alike(await filesIn(bert, '/'), { 'work-journal': 'Dear diary, today' })
})

test('a database belongs to the device that wrote its log, whichever has copied the main file', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  const copy = 'db (conflict, anna, 2026-01-01)'
  await group.settled()
  await save(a, { db: `${SQLITE}1`, 'db-wal': 'rows of anna', [copy]: `${SQLITE}2` })
  await group.settled()
  await save(b, { [`${copy}-wal`]: 'rows of bert' })
  await group.settled()
  await b.resolveConflict('/db-wal', 'mine')
  t.is(await b.fs.readFile('/db', 'utf8'), `${SQLITE}2`, 'choosing the log chooses its database')
  t.is(await b.fs.readFile('/db-wal', 'utf8'), 'rows of bert')
})
