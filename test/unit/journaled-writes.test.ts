/**
 * Small writes that an fsync puts into the redo file. After a power cut at any moment, a file has its fsynced content
 * or a later one.
 */
import test from 'brittle'
import { randomBytes, randomInt } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { REDO_HALF_BYTES } from '../../lib/limits.js'
import type { Inode } from '../../lib/tree/inode.js'
import { append, contentOf, drive, make } from '../helpers/cut-store.js'
import { IS_LONG } from '../helpers/long.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { seeded } from '../sim/network.js'

const FILE_BYTES = 200_000

for (const seed of IS_LONG ? Array.from({ length: 40 }, () => randomInt(1e9)) : [1]) {
  test(`after a power cut, files hold a state no older than their last fsync (seed ${seed})`, async (t) => {
    const random = seeded(seed)
    const below = (n: number) => Math.floor(random() * n)
    const { open, keep, cut, store } = await drive(t)
    let path = store
    let d = await open()
    let names = ['a', 'b', 'c']
    /** For each file, the contents that it has had since its last fsync, oldest first. */
    const states = new Map<string, Buffer[]>(names.map((name) => [name, [Buffer.alloc(0)]]))
    for (const name of names) make(d, name)
    await d.sync()
    await d.journal.settle()
    keep()
    let stopKeeping = d.journal.synced.on(() => keep(path))
    for (let round = 0; round < 3; round++) {
      for (let step = 0; step < 100; step++) {
        const name = names[below(names.length)]
        const inode = d.posix.lookup(d.rootIno, Buffer.from(name))
        if (typeof inode === 'string') throw new Error(inode)
        const known = states.get(name)!
        const now = known[known.length - 1]
        const dice = below(100)
        if (dice < 60) {
          const off = below(3) === 0 ? now.length : below(Math.min(now.length, FILE_BYTES) + 1)
          const data = randomBytes(1 + below(below(10) === 0 ? 30_000 : 5000))
          const next: Buffer = Buffer.alloc(Math.max(now.length, off + data.length))
          now.copy(next)
          data.copy(next, off)
          await d.files.write(inode, off, data)
          known.push(next)
          if (below(4) > 0) {
            await d.posix.fsync(inode)
            known.splice(0, known.length - 1)
          }
        } else if (dice < 70) {
          const size = below(now.length + 1000)
          const next = Buffer.alloc(size)
          now.copy(next)
          void d.files.truncate(inode, size)
          known.push(next)
        } else if (dice < 80) {
          void d.files.flushAll()
          if (below(2) === 0) await new Promise((resolve) => setTimeout(resolve, below(20)))
        } else if (dice < 90) await d.journal.settle()
        else if (dice < 95) {
          const to = `${name}${below(1000)}`
          if (names.includes(to)) continue
          const outcome = await d.posix.rename(d.rootIno, Buffer.from(name), d.rootIno, Buffer.from(to), 0)
          if (outcome !== '') throw new Error(outcome)
          await d.posix.fsync(inode)
          known.splice(0, known.length - 1)
          names = names.map((n) => (n === name ? to : n))
          states.delete(name)
          states.set(to, known)
        } else {
          await d.posix.setattr(inode.ino, { mtime: { sec: 1000 + step, nsec: 0 } })
          await d.posix.fsync(inode)
          known.splice(0, known.length - 1)
        }
      }
      const next = await cut(`cut${round}`, path)
      stopKeeping()
      const mtimes = new Map(names.map((name) => [name, d.posix.lookup(d.rootIno, Buffer.from(name))]))
      path = next
      d = await open(path)
      stopKeeping = d.journal.synced.on(() => keep(path))
      for (const name of names) {
        const found = await contentOf(d, `/${name}`)
        const known = states.get(name)!
        if (!known.some((state) => state.equals(found)))
          t.fail(`round ${round}: ${name} holds ${found.length} bytes that it never held since its last fsync`)
        states.set(name, [found])
        const [before, after] = [mtimes.get(name)!, d.posix.lookup(d.rootIno, Buffer.from(name))]
        if (
          known.length === 1 &&
          typeof before !== 'string' &&
          typeof after !== 'string' &&
          before.mtime !== after.mtime
        )
          t.fail(`${name} has another mtime`)
      }
      const { problems } = await d.fsck({ data: true })
      t.alike(problems, [])
      await d.journal.settle()
      keep(path)
    }
  })
}

/** Creates a file whose first word is already committed to the index. */
async function begun(d: Drive, name: string): Promise<Inode> {
  const inode = make(d, name)
  await append(d, inode, Buffer.from('begun'))
  await d.files.flushAll()
  await d.journal.settle()
  return inode
}

test('content that equals that of a refused op survives a power cut', async (t) => {
  const { open, keep, cut } = await drive(t)
  const d = await open()
  await begun(d, 'first')
  keep()
  d.journal.synced.on(() => keep())
  const contents = Array.from({ length: 32 }, () => randomBytes(100))
  const inodes = contents.map((data, i) => {
    const inode = make(d, `f${i}`)
    void d.files.write(inode, 0, data)
    return inode
  })
  const content = d.posix.content.bind(d.posix)
  d.posix.content = (op) => (op.ino === inodes[0].ino ? 'ENOENT' : content(op))
  await d.files.flushAll()
  const copy = make(d, 'copy')
  await d.files.write(copy, 0, contents[0])
  await d.sync()
  t.alike(await contentOf(await open(await cut('cut')), '/copy'), contents[0])
})

test('an fsync of a small write adds no op; one more than the file holds brings the bytes into the tree', async (t) => {
  const { open } = await drive(t)
  const d = await open()
  const inode = await begun(d, 'f')
  const before = d.journal.nextOpCounter
  const block = randomBytes(4096)
  for (let i = 0; i < 10; i++) await append(d, inode, block)
  t.is(d.journal.nextOpCounter, before)
  for (let i = 0; i < (REDO_HALF_BYTES / 8192) * 2; i++) await append(d, inode, block)
  t.ok(d.journal.nextOpCounter > before)
  t.ok(d.journal.nextOpCounter < before + REDO_HALF_BYTES / 8192, 'many of them in one')
  await d.files.flushAll()
  t.absent(d.journal.writes.has(inode.ino))
})

test('where the log is taken back, and goes on as another, small writes are in the tree before the redo file is given up', async (t) => {
  const { open, keep, cut, store } = await drive(t)
  const d = await open()
  const old = await begun(d, 'old')
  await append(d, old, Buffer.from(' and synced'))
  const fresh = make(d, 'new')
  await append(d, fresh, Buffer.from('synced'))
  d.replica.localLog.hold()
  d.replica.localLog.renew()
  await d.journal.settle()
  keep()
  const after = await open(await cut('after', store))
  t.is((await contentOf(after, '/old')).toString(), 'begun and synced')
  t.is((await contentOf(after, '/new')).toString(), 'synced')
})

test('a power cut while the log is taken back leaves small writes that were promised', async (t) => {
  const { open, keep, cut } = await drive(t)
  const d = await open()
  const old = await begun(d, 'old')
  await append(d, old, Buffer.from(' and synced'))
  d.share()
  const fresh = make(d, 'new')
  await append(d, fresh, Buffer.from('synced'))
  d.replica.localLog.hold()
  await d.journal.settle()
  keep()
  const path = await cut('after')
  d.replica.localLog.resume()
  const after = await open(path)
  t.is((await contentOf(after, '/old')).toString(), 'begun and synced')
  t.is((await contentOf(after, '/new')).toString(), 'synced')
})

/** The store was killed after an fsync of `begun`, a commit, and 20 appended lines with an fsync each. */
test('a store that was killed with a redo file of version 2 opens whole; one of a later version is refused', async (t) => {
  const dir = scratchDir(t)
  await must('tar', ['-xJf', join(REPOSITORY, 'test/fixtures/redo-2/store.tar.xz'), '-C', dir])
  const later = join(dir, 'later')
  await must('cp', ['-a', join(dir, 'store'), later])
  const redo = readFileSync(join(later, 'redo'))
  for (let at = redo.indexOf('DFSR'); at >= 0; at = redo.indexOf('DFSR', at + 4096)) redo.writeUInt32LE(3, at + 4)
  writeFileSync(join(later, 'redo'), redo)
  await t.exception(async () => {
    await Drive.open(later)
  }, /upgrade dfs/)

  const d = await Drive.open(join(dir, 'store'))
  t.teardown(() => d.close(), { force: true, order: -1 })
  t.is(
    (await contentOf(d, '/log')).toString(),
    `begun\n${Array.from({ length: 20 }, (_, i) => `line ${i}\n`).join('')}`,
  )
})

test('a store that was killed with an intent ring of version 1 opens whole', async (t) => {
  const dir = scratchDir(t)
  await must('tar', ['-xJf', join(REPOSITORY, 'test/fixtures/intents-1/store.tar.xz'), '-C', dir])
  const d = await Drive.open(join(dir, 'store'))
  t.teardown(() => d.close(), { force: true, order: -1 })
  const contents = await Promise.all(['dirty', 'inline', 'segment', 'last'].map((name) => contentOf(d, `/dir/${name}`)))
  t.alike(contents.map(String), ['committed before the commit, and after it', 'inline', 's'.repeat(50_000), 'last'])
  t.is((await d.stat('/dir/dirty')).mtimeMs, 5000)
})
