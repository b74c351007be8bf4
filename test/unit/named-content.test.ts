/**
 * A small file's content may be flushed after the file gets a new name, but no commit or redo record has the name
 * without the content.
 */
import test, { type Assert } from 'brittle'
import { randomBytes, randomInt } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Drive } from '../../lib/drive.js'
import type { Inode } from '../../lib/tree/inode.js'
import { append, contentOf, drive, make, OWNER } from '../helpers/cut-store.js'
import { IS_LONG } from '../helpers/long.js'
import { seeded } from '../sim/network.js'

let made = 0

/** Saves as a program on a mount does: writes a temporary file, then gives it its final name. */
function save(d: Drive, name: string, data: Buffer, how: 'rename' | 'link' = 'rename'): Inode {
  const aside = Buffer.from(`aside-${made++}`)
  const inode = make(d, aside.toString())
  void d.files.write(inode, 0, data)
  const outcome =
    how === 'link'
      ? d.posix.link(inode.ino, d.rootIno, Buffer.from(name), { mayLag: true })
      : d.posix.rename(d.rootIno, aside, d.rootIno, Buffer.from(name), 0, OWNER, { mayLag: true })
  if (outcome !== '' && outcome !== inode) throw new Error(`${how} does not succeed at once`)
  return inode
}

/**
 * Opens a drive with a redo file, and keeps a copy of its index at each sync. `after` opens the drive as it would be
 * after a power cut.
 */
async function begin(t: Assert): Promise<{ d: Drive; keep(): void; after(): Promise<Drive> }> {
  const { open, keep, cut } = await drive(t)
  const d = await open()
  await d.setConfig('retention', '0')
  await append(d, make(d, 'other'), Buffer.from('begun'))
  await d.sync()
  await d.journal.settle()
  keep()
  d.journal.synced.on(() => keep())
  let cuts = 0
  return { d, keep, after: async () => open(await cut(`cut${cuts++}`)) }
}

/** Runs `flushAll` with commits disabled, so that no timer commits meanwhile, however slow the machine is. */
async function flushFirst(d: Drive): Promise<void> {
  const commit = d.journal.commit.bind(d.journal)
  d.journal.commit = () => {}
  try {
    await d.files.flushAll()
  } finally {
    d.journal.commit = commit
  }
}

test('link and rename leave a small file to the workers', async (t) => {
  const { d } = await begin(t)
  const inodes = [save(d, 'a', randomBytes(3000)), save(d, 'b', randomBytes(3000), 'link')]
  t.alike(
    inodes.map((i) => i.bytes),
    [0, 0],
    'the tree has nothing of them yet',
  )
  await flushFirst(d)
  t.ok(
    inodes.every((i) => d.tree.rows.extents(i.ino, 0, 3000)[0].seg > 0),
    'they lie in a segment',
  )
  t.absent(d.journal.pending.to.isOwed)
})

for (const isUnderWay of [false, true]) {
  const state = isUnderWay ? 'is being flushed' : 'is not flushed'
  const ways: Record<string, (d: Drive, keep: () => void) => unknown> = {
    'a commit': (d, keep) => {
      d.journal.commit()
      keep()
    },
    'an fsync of the folder': (d) => d.posix.syncNames(),
    'an fsync of another file': (d) =>
      append(d, d.posix.lookup(d.rootIno, Buffer.from('other')) as Inode, Buffer.from('more')),
  }
  for (const [way, write] of Object.entries(ways)) {
    test(`${way} has the content of a renamed file that ${state}`, async (t) => {
      const { d, keep, after } = await begin(t)
      const data = randomBytes(5000)
      save(d, 'doc', data)
      const flushed = isUnderWay ? d.files.flushAll() : undefined
      await write(d, keep)
      t.alike(await contentOf(await after(), '/doc'), data)
      await flushed
      t.alike(await contentOf(d, '/doc'), data)
      t.alike((await d.fsck({ data: true })).problems, [])
    })
  }

  test(`a renamed file that ${state} comes into the tree before it changes`, async (t) => {
    const { d, keep, after } = await begin(t)
    const data = randomBytes(5000)
    const inode = save(d, 'doc', data)
    const flushed = isUnderWay ? d.files.flushAll() : undefined
    void d.files.truncate(inode, 0)
    d.journal.commit()
    keep()
    t.alike(await contentOf(await after(), '/doc'), data)
    await flushed
    await d.sync()
    t.is((await contentOf(d, '/doc')).length, 0)
  })
}

for (const before of ['renamed', 'appended to']) {
  test(`a closed file that was just ${before} is cut, and grows by a hole`, async (t) => {
    const { d } = await begin(t)
    if (before !== 'renamed') d.share()
    const inode = before === 'renamed' ? save(d, 'doc', randomBytes(50)) : make(d, 'doc')
    if (before !== 'renamed') await d.files.append(inode, randomBytes(50))
    void d.files.truncate(inode, 0)
    void d.files.truncate(inode, 100)
    t.alike(await contentOf(d, '/doc'), Buffer.alloc(100))
    await d.sync()
    t.alike(await contentOf(d, '/doc'), Buffer.alloc(100))
  })
}

test('a flush that fails leaves the content owed; once it is overtaken, nobody is told of its failure', async (t) => {
  const { d, keep, after } = await begin(t)
  const [first, second] = [randomBytes(5000), randomBytes(5000)]
  d.store.append = () => Promise.reject(new Error('the disk refuses'))
  save(d, 'first', first)
  await t.exception(flushFirst(d), /refuses/)
  d.journal.commit()
  save(d, 'second', second)
  const flushed = d.files.flushAll()
  d.journal.commit()
  keep()
  await flushed
  const found = await after()
  t.alike([await contentOf(found, '/first'), await contentOf(found, '/second')], [first, second])
})

test('content comes first where others or a history could see the order, and for the API', async (t) => {
  const { d } = await begin(t)
  const inode = make(d, 'aside')
  await d.files.write(inode, 0, randomBytes(100))
  await d.posix.rename(d.rootIno, Buffer.from('aside'), d.rootIno, Buffer.from('api'), 0)
  t.is(inode.bytes, 100)
  d.settings.set('retention', '1d')
  t.is(save(d, 'kept', randomBytes(100)).bytes, 100)
  const { d: other } = await begin(t)
  const before = save(other, 'before', randomBytes(100))
  other.share()
  t.is(before.bytes, 100, 'what was owed is in the base of the order')
  t.is(save(other, 'shared', randomBytes(100)).bytes, 100)
})

test('no more is owed than a commit can seal in a moment', async (t) => {
  const { d } = await begin(t)
  const inodes = Array.from({ length: 1000 }, (_, i) => save(d, `f${i}`, randomBytes(10)))
  t.is(inodes.filter((i) => i.bytes === 0).length, 512)
})

for (const seed of IS_LONG ? Array.from({ length: 40 }, () => randomInt(1e9)) : [1]) {
  test(`whichever op ends a batch, each name has a whole document (seed ${seed})`, async (t) => {
    const random = seeded(seed)
    const below = (n: number) => Math.floor(random() * n)
    const { d, keep, after } = await begin(t)
    const saved = new Map<string, Buffer[]>(['a', 'b', 'c', 'd', 'e'].map((name) => [name, []]))
    for (const [name, documents] of saved) {
      documents.push(randomBytes(10))
      save(d, name, documents[0])
    }
    await d.journal.settle()
    keep()
    for (let round = 0; round < 8; round++) {
      d.journal.maxOps = 3 + below(20)
      for (let step = 0; step < 40; step++) {
        const dice = below(10)
        if (dice < 7) {
          const [name, documents] = [...saved][below(saved.size)]
          documents.push(randomBytes(1 + below(20_000)))
          save(d, name, documents.at(-1)!)
        } else if (dice < 9) void d.files.flushAll()
        else await sleep(below(10))
      }
      keep()
      const found = await after()
      for (const [name, documents] of saved) {
        const content = await contentOf(found, `/${name}`)
        if (!documents.some((document) => document.equals(content)))
          t.fail(`round ${round}: ${name} has ${content.length} bytes of no document`)
      }
      t.alike((await found.fsck({ data: true })).problems, [])
    }
  })
}
