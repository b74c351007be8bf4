import test from 'brittle'
import { readFileSync, unlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { DriveKeys } from '../../lib/keys/derive.js'
import { SealPool } from '../../lib/seal/pool.js'
import { endThread, keepThreads, startThread } from '../../lib/util/threads.js'
import { scratchDir } from '../helpers/scratch.js'

const thread = new URL('../../lib/util/thread.js', import.meta.url).href

test('a process that keeps its threads needs their program once', async (t) => {
  keepThreads()
  // Kept threads do not keep the process alive.
  const alive = setInterval(() => {}, 1000)
  t.teardown(() => clearInterval(alive), { force: true })
  const dir = scratchDir(t)
  const [script, log] = [join(dir, 'worker.mjs'), join(dir, 'log')]
  writeFileSync(
    script,
    `
    import { appendFileSync } from 'node:fs'
    import { serveThread } from ${JSON.stringify(thread)}
    const say = (text) => appendFileSync(${JSON.stringify(log)}, text)
    say('loaded ')
    serveThread(async (setup, post) => {
      await new Promise((resolve) => setTimeout(resolve, 20))
      return { take: (message) => post(setup + message), end: () => say('ended ' + setup + ' ') }
    })
  `,
  )
  const url = pathToFileURL(script)
  for (const user of ['a', 'b']) {
    const worker = startThread(url, 'test', user)
    const said: unknown[] = []
    const all = new Promise<void>((resolve) =>
      worker.on('message', (m) => {
        if (said.push(m) === 3) resolve()
      }),
    )
    for (const n of [1, 2, 3]) worker.postMessage(n)
    await all
    t.alike(said, [`${user}1`, `${user}2`, `${user}3`], 'in order, though it takes a while to begin')
    // This message is still in flight when its user ends. The next user must not receive the reply.
    worker.postMessage(4)
    await endThread(url, worker)
    if (user === 'a') unlinkSync(script)
  }
  t.is(readFileSync(log, 'utf8'), 'loaded ended a ended b ')
})

test('a drive that is opened again seals with the threads of the one before', async (t) => {
  keepThreads()
  const script = join(scratchDir(t), 'worker.mjs')
  writeFileSync(script, `await import(${JSON.stringify(new URL('../../lib/seal/worker.js', import.meta.url).href)})`)
  const arena = new SharedArrayBuffer(1000)
  const warnings: Error[] = []
  process.on('warning', (w) => warnings.push(w))
  const hashes = new Set<string>()
  for (let n = 0; n < 3; n++) {
    const pool = new SealPool(DriveKeys.create().forWorkers(), { workers: 1, script: pathToFileURL(script) })
    const [chunk] = await pool.cut({ arena, runs: [{ start: 0, length: 1000 }], average: 0 })
    hashes.add(chunk.h.toString('hex'))
    await pool.close()
    if (n === 0) unlinkSync(script)
  }
  t.is(hashes.size, 3, 'each under its own keys')
  t.alike(warnings, [])
})
