/** Damage in the redo file is corrected, or costs only what depends on it, and is reported. */
import test, { type Assert } from 'brittle'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Drive } from '../../lib/drive.js'
import { append, contentOf, drive, make } from '../helpers/cut-store.js'

const BLOCK = 4096
const ALL = 'log=0123 m1=one m2=two m3=three'

async function filesOf(d: Drive): Promise<string> {
  const names = (await d.fs.readdir('/')).toSorted()
  const files = await Promise.all(names.map(async (name) => `${name}=${String(await contentOf(d, `/${name}`))}`))
  return files.join(' ')
}

async function warningsOf(d: Drive): Promise<string[]> {
  return ((await d.status()).warnings ?? []).filter((text) => text.includes('crash'))
}

/** A drive whose redo file has six records of one block each. They create a file and append to `log` in turn. */
async function crashed(t: Assert) {
  const { open, keep, cut } = await drive(t)
  const d = await open()
  const log = make(d, 'log')
  await append(d, log, Buffer.from('0'))
  await d.files.flushAll()
  await d.journal.settle()
  keep()
  for (const [i, text] of ['one', 'two', 'three'].entries()) {
    await append(d, make(d, `m${i + 1}`), Buffer.from(text))
    await append(d, log, Buffer.from(String(i + 1)))
  }
  let cuts = 0
  const openDamaged = async (damage: (redo: Buffer) => unknown): Promise<Drive> => {
    const store = await cut(`cut${cuts++}`)
    const redo = readFileSync(join(store, 'redo'))
    damage(redo)
    writeFileSync(join(store, 'redo'), redo)
    return open(store)
  }
  return { d, log, keep, open, openDamaged }
}

test('one bad bit in any part of any record is corrected', async (t) => {
  const { openDamaged } = await crashed(t)
  const fields = { magic: 0, version: 4, session: 9, op: 24, length: 36, 'data length': 42, number: 44, body: 100 }
  for (const [i, [field, at]] of Object.entries(fields).entries()) {
    const block = [0, 2, 5][i % 3]
    const d = await openDamaged((redo) => (redo[block * BLOCK + at] ^= 1 << (i % 3)))
    t.alike([await filesOf(d), await warningsOf(d)], [ALL, []], field)
    await d.close()
  }
})

test('behind a lost record, new files are kept, and other files keep an earlier state and are named', async (t) => {
  const { open, openDamaged } = await crashed(t)
  const results = ['log=0 m2=two m3=three', 'log=0 m1=one m2=two m3=three', 'log=01 m1=one m3=three']
  for (const [block, files] of results.entries()) {
    const first = await openDamaged((redo) => redo.fill(0, block * BLOCK, (block + 1) * BLOCK))
    await first.close()
    const d = await open(first.dir)
    t.is(await filesOf(d), files)
    t.is((await d.fs.stat('/m3')).mode & 0o777, 0o600, 'the lost record may have made their folder private')
    const [damage, paths] = await warningsOf(d)
    t.ok(damage.includes('damaged'))
    t.ok(paths.includes('changes to /log after'))
    t.alike((await d.fsck({ data: true })).problems, [])
    await d.close()
  }
})

test('a file is not named if only the flush of its intact writes is behind a lost record', async (t) => {
  const { d, openDamaged } = await crashed(t)
  await d.files.flushAll()
  await d.posix.fsync(make(d, 'last'))
  const again = await openDamaged((redo) => redo.fill(0, 3 * BLOCK, 4 * BLOCK))
  t.is(await filesOf(again), 'last= log=01 m1=one m2=two m3=three')
  t.ok((await warningsOf(again))[1].includes('changes to /log after'))
})

test('a last record with several bad bytes is reported', async (t) => {
  const { openDamaged } = await crashed(t)
  const d = await openDamaged((redo) => redo.fill(0, 5 * BLOCK + 60, 5 * BLOCK + 70))
  t.is(await filesOf(d), 'log=012 m1=one m2=two m3=three')
  t.is((await warningsOf(d)).length, 1)
})

test('a lost write from before the last commit is reported by its path', async (t) => {
  const { d, keep, openDamaged } = await crashed(t)
  d.journal.commit()
  keep()
  const again = await openDamaged((redo) => redo.fill(0, 3 * BLOCK, 4 * BLOCK))
  t.ok((await warningsOf(again))[1].includes('/log'))
})

test('a save behind a lost record does not replace an older file, and stays under its temporary name', async (t) => {
  const { d, openDamaged } = await crashed(t)
  const draft = make(d, 'draft')
  await append(d, draft, Buffer.from('saved'))
  await d.posix.rename(d.rootIno, Buffer.from('draft'), d.rootIno, Buffer.from('m1'), 0)
  await d.posix.fsync(draft)
  const again = await openDamaged((redo) => redo.fill(0, 2 * BLOCK, 3 * BLOCK))
  t.is(await filesOf(again), 'draft=saved log=01 m1=one m3=three')
  t.ok((await warningsOf(again))[1].includes('/m1, /draft'))
})

test('a redo file or WAL that is missing after a crash is reported, but not after a stop', async (t) => {
  const { open, keep, cut, store } = await drive(t)
  await (await open()).close()
  const d = await open()
  for (const name of ['a', 'b', 'c']) await append(d, make(d, name), Buffer.from(name))
  keep()
  for (const name of ['redo', 'index.db-wal']) {
    const copy = await cut(name)
    rmSync(join(copy, name))
    t.is((await warningsOf(await open(copy))).length, 1, name)
  }
  await d.close()
  rmSync(join(store, 'redo'))
  await open()
  keep()
  t.alike(await warningsOf(await open(await cut('later'))), [])
})
