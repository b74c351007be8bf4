/** The fact that a file was closed. */
import test, { type Assert } from 'brittle'
import type { Op } from '../../lib/log/ops.js'
import { drive } from '../helpers/cut-store.js'

/** A drive that behaves as if other devices were connected. `logged` returns its ops since the last call. */
async function liveDrive(t: Assert) {
  const d = await (await drive(t)).open()
  d.replica.share()
  d.files.isLive = d.journal.isLive = true
  const { log } = d.replica
  let seq = log.head(d.journal.incarnation).seq
  const logged = async (): Promise<string[]> => {
    await d.sync()
    d.journal.end()
    const ops: Op[] = []
    while (seq < log.head(d.journal.incarnation).seq) ops.push(...log.ops(d.journal.incarnation, ++seq))
    return ops.flatMap((op) => {
      if (op.type === 'content') return `${op.facts?.isClosed ? 'closed' : 'unfinished'} ${op.size}`
      return op.type === 'create' || op.type === 'close' ? op.type : []
    })
  }
  return { d, logged }
}

test('creating, writing and closing a file takes no extra op', async (t) => {
  const { d, logged } = await liveDrive(t)
  await d.fs.writeFile('/a', 'text')
  t.alike(await logged(), ['create', 'closed 4'])
  await (await d.fs.open('/a', 'r+')).close()
  t.alike(await logged(), [], 'nor does opening it without a change')
})

test('a file that is flushed before its last writer closes it gets a close op', async (t) => {
  const { d, logged } = await liveDrive(t)
  const [first, second] = [await d.fs.open('/a', 'w'), await d.fs.open('/a', 'r+')]
  await first.write('text')
  await first.close()
  t.alike(await logged(), ['create', 'unfinished 4'])
  await second.close()
  t.alike(await logged(), ['close'])
})

test('a closed version is logged before the next rewrite empties the file', async (t) => {
  const { d, logged } = await liveDrive(t)
  await d.fs.writeFile('/status', 'one')
  const next = await d.fs.open('/status', 'w')
  t.alike(await logged(), ['create', 'closed 3', 'unfinished 0'])
  await next.close()
})
