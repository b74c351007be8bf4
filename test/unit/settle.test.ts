import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import type { LocalChunk } from '../../lib/log/ops.js'
import { TestDevice } from '../helpers/device.js'
import { compareAll, exchangeAll } from '../helpers/merging.js'
import { scratchDir } from '../helpers/scratch.js'

test('what has become final at once can be let go of in parts', (t) => {
  const devices = [new TestDevice(1, 1000), new TestDevice(2, 1000)] as const
  t.teardown(() => {
    for (const d of devices) d.close()
  })
  const [a, b] = devices
  for (let entry = 0; entry < 60; entry++) {
    for (let i = 0; i < 10; i++) a.make(`f${entry}-${i}`)
    a.commit()
  }
  for (let round = 0; round < 2; round++) {
    exchangeAll([...devices])
    for (const d of devices) d.commit(true)
  }
  exchangeAll([...devices])
  const members = devices.map((d) => [d.inc])
  const inOne = b.engine.settle(members)
  const parts: number[] = []
  for (let n = a.engine.settle(members, 50); n > 0; n = a.engine.settle(members, 50)) parts.push(n)
  t.ok(inOne >= 60)
  t.is(
    parts.reduce((all, n) => all + n, 0),
    inOne,
  )
  t.ok(Math.max(...parts.slice(0, -1)) <= 5, `entries of 10 ops in each part: ${parts.join(' ')}`)
  t.is(a.engine.timeline.tail.length, b.engine.timeline.tail.length)
  compareAll([...devices])
})

test('a statement that arrives late is stated in turn, because it precedes ops', (t) => {
  const [a, b] = [new TestDevice(1, 1000), new TestDevice(2, 1000)]
  t.teardown(() => [a, b].forEach((d) => d.close()))
  const owes = () => b.engine.owesStatement(1, 0)
  a.commit(true)
  b.clockMs += 1000
  b.make('file')
  b.pull(a)
  t.ok(owes())
  b.commit(true)
  a.pull(b)
  a.commit(true)
  b.pull(a)
  t.absent(owes(), 'but not one that follows all ops')
})

test('ops that may yet change their places are remembered without the content of files', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  drive.share()
  for (let i = 0; i < 20; i++) {
    const file = await drive.open('/new', 'w')
    await file.write(0, randomBytes(100_000))
    await file.close()
    // The rename seals the unflushed bytes immediately.
    await drive.rename('/new', `/${i}`)
  }
  await drive.sync()
  const { engine } = drive.replica
  const chunks: LocalChunk[] = []
  for (let i = 0, entry = engine.unsettled(0); entry; entry = engine.unsettled(++i)) {
    for (const { op } of entry.ops) if (op.type === 'content') chunks.push(...(op.chunks as LocalChunk[]))
  }
  t.ok(chunks.filter(({ num }) => drive.chunks.inlineData(num)).length >= 20, 'kept in the index')
  t.ok(
    chunks.every(({ data }) => data === undefined),
    'and nowhere else',
  )
})

test('concurrent entries become final together, and are let go of in parts, also across a restart', (t) => {
  const devices = [new TestDevice(1, 1000), new TestDevice(2, 5000)]
  t.teardown(() => devices.forEach((d) => d.close()))
  const [a, b] = devices
  for (let entry = 0; entry < 20; entry++) {
    for (const d of devices) {
      for (let i = 0; i < 10; i++) d.make(`f${d.inc}-${entry}-${i}`)
      d.commit()
    }
  }
  exchangeAll(devices)
  for (const d of devices) d.commit(true)
  exchangeAll(devices)
  b.engine.settle([[1], [2]])
  t.is(a.engine.settle([[1], [2]], 50), 5)
  const final = a.engine.final()
  t.ok(final.get(1)! >= 20 && final.get(2)! >= 20, 'no entry is admitted that has not seen them all')
  a.engine.reload()
  t.alike(a.engine.final(), final)
  t.is(a.engine.settle([[1], [2], [3]], 50), 5, 'a new member does not take that back')
  b.make('later')
  a.pull(b)
  t.absent(a.engine.isSettling, 'a merge finishes it first')
  compareAll(devices)
})
