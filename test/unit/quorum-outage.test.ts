/** What a lost majority or a lost holder of locks must not do to a drive with strong order. */
import test from 'brittle'
import { join } from 'node:path'
import type { QuorumEngine } from '../../lib/order/quorum/engine.js'
import { longTest } from '../helpers/long-test.js'
import { driveFiles, localFiles, moveIn, plant } from '../helpers/moving.js'
import { joinFrom, orderedDrives, TestQuorum } from '../helpers/quorum.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

test('a device can join after a session has been ended', async (t) => {
  const [a, b] = await orderedDrives(t, 2)
  await b.mkdir('/folder')
  t.is(await (a.engine as QuorumEngine).endSession((b.engine as QuorumEngine).sessionId), '')
  await t.execution(joinFrom(a, join(scratchDir(t), 'store'), 'new'))
  const { changes } = a.db.sql.prepare('UPDATE seen SET final_op = ? WHERE final_op > 1e15').run(2 ** 52)
  t.is(changes, 1)
  await t.execution(joinFrom(a, join(scratchDir(t), 'store'), 'newer'), 'with the marker of release 1.0')
})

test('without a majority, a move keeps its sources, and no file is truncated', async (t) => {
  const quorum = new TestQuorum()
  const [drive] = await orderedDrives(t, 1, quorum)
  const [sequencer] = quorum.members
  const [dir, files] = [scratchDir(t), { file: 'text' }]
  await moveIn(drive, [plant(dir, files)])
  sequencer.isCut = true
  await until('changes are refused', () => drive.engine.isRefusing)
  const source = plant(dir, files)
  t.is(await codeOf(() => moveIn(drive, [source])), 'EIO')
  t.alike(localFiles(source), files)
  t.is(await codeOf(() => drive.open('/file', 'w')), 'EROFS')
  sequencer.isCut = false
  t.alike(await moveIn(drive, [source]), [])
  t.alike([localFiles(source), await driveFiles(drive)], [{}, files])
})

longTest('without a majority, commands do not wait forever for a write that is under way', async (t) => {
  const quorum = new TestQuorum()
  const [drive] = await orderedDrives(t, 1, quorum)
  await drive.mkdir('/folder')
  const file = await drive.open('/file', 'w')
  quorum.mood = { ...quorum.mood, lost: 1 }
  await file.write(0, Buffer.from('unsent'))
  const codes = [codeOf(() => drive.makeLocal('/folder')), codeOf(() => drive.soleFiles())]
  t.alike(await Promise.all(codes), ['EIO', 'EIO'])
  quorum.mood = { ...quorum.mood, lost: 0 }
  await file.close()
  t.is(await drive.fs.readFile('/file', 'utf8'), 'unsent')
})
