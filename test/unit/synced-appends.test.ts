/** Appends that a program syncs one by one, on a drive with other devices. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import type { Drive } from '../../lib/drive.js'
import { turnKnobs } from '../../lib/knobs.js'
import type { Inode } from '../../lib/tree/inode.js'
import { contentOf, drive, make } from '../helpers/cut-store.js'
import { until } from '../helpers/until.js'
import { seeded } from '../sim/network.js'

async function sharedLog(t: Assert) {
  t.teardown(turnKnobs(({ name, real }) => (name === 'synced-appends.STREAK_SYNCS' ? 1 : real)))
  const store = await drive(t)
  const d = await store.open()
  d.replica.share()
  const log = make(d, 'log')
  await d.sync()
  await d.journal.settle()
  store.keep()
  d.journal.synced.on(() => store.keep())
  return { ...store, d, log }
}

async function append(d: Drive, log: Inode, data: string | Buffer) {
  await d.files.append(log, Buffer.from(data))
  await d.posix.fsync(log)
}

/** Appends until only the redo file has the last two appends, and returns all that was appended. */
async function leavePending(d: Drive, log: Inode, data: string) {
  let all = ''
  await until('the appends are combined', async () => {
    await append(d, log, data)
    all += data
    return d.files.dirtyBytes >= 2 * data.length
  })
  return all
}

function lastOps({ replica: { log }, journal }: Drive) {
  return log.ops(journal.incarnation, log.head(journal.incarnation).seq)
}

test('many synced lines become few extents', async (t) => {
  const { d, log } = await sharedLog(t)
  const lines = Array.from({ length: 300 }, (_, n) => `line ${n}\n`)
  for (const line of lines) await append(d, log, line)
  await d.sync()
  t.is(String(await contentOf(d, '/log')), lines.join(''))
  t.ok(d.tree.rows.allExtents(log.ino).length < 150)
})

test('no entry has a later change without the synced appends', async (t) => {
  const { d, log } = await sharedLog(t)
  await leavePending(d, log, 'line\n')
  make(d, 'done')
  d.journal.commit()
  t.is(d.files.dirtyBytes, 0)
  t.ok(lastOps(d).some((op) => op.type === 'content' && op.appends))
  await leavePending(d, log, 'line\n')
  void d.posix.unlink(d.rootIno, Buffer.from('log'), false)
  d.journal.commit()
  t.is(lastOps(d).at(-1)!.type, 'unlink', 'the removal follows them')
})

test('half a line does not keep the synced lines before it from merging', async (t) => {
  const { d, log } = await sharedLog(t)
  await leavePending(d, log, 'line\n')
  void d.files.append(log, Buffer.from('li'))
  d.journal.commit()
  t.ok(lastOps(d).every((op) => op.type === 'content' && op.appends))
  t.is(d.files.dirtyBytes, 2)
})

for (const [data, isLines] of [
  ['line\n', true],
  ['\0record', false],
] as const) {
  test(`after a power cut, ${isLines ? 'lines' : 'other appends'} return once, as the op that a flush makes`, async (t) => {
    const { d, log, open, cut, keep } = await sharedLog(t)
    const all = await leavePending(d, log, data)
    const path = await cut('first')
    const recovered = await open(path)
    t.is(String(await contentOf(recovered, '/log')), all)
    const op = lastOps(recovered).findLast((one) => one.type === 'content')!
    t.alike([Boolean(op.appends), Boolean(op.basis!.isRaw)], [isLines, !isLines])
    keep(path)
    t.is(String(await contentOf(await open(await cut('second', path)), '/log')), all, 'after a second one')
  })
}

test('after a power cut at any moment, a log has all synced appends, and nothing twice', async (t) => {
  const { d, log, open, cut } = await sharedLog(t)
  const random = seeded(1)
  const below = (n: number) => Math.floor(random() * n)
  const written: Buffer[] = []
  let syncedBytes = 0
  for (let step = 1; step <= 600; step++) {
    const dice = below(100)
    if (dice < 88) {
      written.push(dice < 70 ? Buffer.from(`line ${step}\n`) : randomBytes(1 + below(dice < 86 ? 8000 : 300_000)))
      await d.files.append(log, written.at(-1)!)
      if (below(8) > 0) syncedBytes = await d.posix.fsync(log).then(() => log.size)
    } else if (dice < 92) void d.files.flushAll()
    else if (dice < 95) d.journal.commit()
    else await append(d, make(d, `other-${step}`), 'other\n')
    if (step % 75 > 0) continue
    const recovered = await open(await cut(`cut-${step}`))
    const content = await contentOf(recovered, '/log')
    t.ok(content.length >= syncedBytes && content.equals(Buffer.concat(written).subarray(0, content.length)), `${step}`)
    await recovered.close()
  }
})
