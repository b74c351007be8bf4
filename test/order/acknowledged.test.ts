/** With strong order, a closed file survives a kill, and a clean stop keeps the writes that no majority has accepted. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { Drive } from '../../lib/drive.js'
import { mountKernel } from '../../mount/kernel/mount.js'
import { operationsOf } from '../../mount/router.js'
import { contentOf } from '../helpers/cut-store.js'
import { mountpoint } from '../helpers/memmount.js'
import { orderedDrives, resyncFrom, TestQuorum, TestSequencer } from '../helpers/quorum.js'
import { must } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const textOf = async (d: Drive, path: string): Promise<string> => (await contentOf(d, path)).toString()

async function reopened(t: Assert, { dir }: Drive, quorum: TestQuorum): Promise<Drive> {
  const drive = await Drive.open(dir, { sequencer: quorum.sequencer })
  t.teardown(() => drive.close(), { order: -1, force: true })
  await until('it has caught up', () => drive.engine.answersSoon)
  return drive
}

test('a file that was closed through the library survives a kill, with its attributes', async (t) => {
  const quorum = new TestQuorum({ delayMs: 5 })
  const [a] = await orderedDrives(t, 1, quorum)
  const large = randomBytes(300_000)
  await a.fs.writeFile('/large', large)
  const file = await a.open('/small', 'w')
  await file.write(0, Buffer.from('text'))
  await a.utimes('/small', 0, 5000)
  await file.close()
  a.journal.stop(new Error('killed'))
  await a.close()
  const again = await reopened(t, a, quorum)
  t.alike([await textOf(again, '/small'), (await again.stat('/small')).mtimeMs], ['text', 5000])
  t.ok((await contentOf(again, '/large')).equals(large))
})

test('close(2) on a mount returns once the quorum has the file', async (t) => {
  const [a] = await orderedDrives(t, 1, new TestQuorum({ delayMs: 20 }))
  const dir = await mountpoint(t)
  const mount = await mountKernel({ dir, operations: operationsOf(a), options: { spin: 0 } })
  t.teardown(() => mount.unmount({ lazy: true }).then(() => mount.closed), { order: -1, force: true })
  await must('sh', ['-c', 'echo text >"$0/file"', dir])
  t.alike([a.files.dirtyBytes, a.tree.get((await a.stat('/file')).ino)!.stored.size], [0, 5])
})

async function stopWithoutMajority(t: Assert, meanwhile?: (dir: string, other: Drive) => Promise<void>): Promise<void> {
  const quorum = new TestQuorum()
  const [a, b] = await orderedDrives(t, 2, quorum)
  const names = ['kept', 'large', 'changed', 'removed']
  for (const name of names) await a.fs.writeFile(`/${name}`, 'old ')
  await until('the other device has the files', async () => (await textOf(b, '/removed')) === 'old ')
  const files = await Promise.all(names.map((name) => a.open(`/${name}`, name === 'kept' ? 'a' : 'r+')))
  const [ofA] = quorum.members
  ofA.isCut = true
  const large = randomBytes(300_000)
  for (const [i, file] of files.entries()) await file.write(4, names[i] === 'large' ? large : Buffer.from('unsent'))
  await a.close()
  await b.fs.writeFile('/changed', 'theirs')
  await b.rm('/removed')
  await meanwhile?.(a.dir, b)

  const again = await reopened(t, a, quorum)
  const copies = await until('the copies are there', async () => {
    const found = (await again.fs.readdir('/')).filter((name) => !names.includes(name)).sort()
    return found.length === 2 && again.warnings.all.length === 2 && found
  })
  t.is(await textOf(again, '/kept'), 'old unsent')
  t.ok((await contentOf(again, '/large')).equals(Buffer.concat([Buffer.from('old '), large])))
  for (const copy of copies) t.is(await textOf(again, `/${copy}`), 'old unsent', copy)
  await until('the other device has the writes', async () => (await b.stat('/kept')).size === 10)
  t.is(await textOf(b, '/changed'), 'theirs')
  // These devices have no links, so only the contents that travel in calls reach each other.
  if (!meanwhile) t.is(await textOf(b, '/kept'), 'old unsent')
  t.alike((await again.fsck({ data: !meanwhile })).problems, [])
}

test('a stop without a majority keeps the writes, and gives them back as copies if their files have changed', (t) =>
  stopWithoutMajority(t))

test('such writes also survive two resyncs', (t) =>
  stopWithoutMajority(t, async (dir, other) => {
    await resyncFrom(other, dir)
    const unreachable = new TestQuorum()
    const sequencer = (): TestSequencer => Object.assign(new TestSequencer(unreachable), { isCut: true })
    const between = await Drive.open(dir, { sequencer })
    await between.gc(undefined, { keepHistory: false }).finally(() => between.close())
    await resyncFrom(other, dir)
  }))
