/** Whatever a mount has acknowledged survives kill -9 of its daemon. `npm run soak -- kills` does this with real programs. */
import test from 'brittle'
import { promises as fs } from 'node:fs'
import { join } from 'node:path'
import { TestDevice } from '../helpers/devices.js'
import { restarted } from '../helpers/faulty.js'
import { IS_LONG } from '../helpers/long.js'
import { MirroredCalls } from '../helpers/mirrored-calls.js'
import { run } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { seeded } from '../sim/network.js'

const SECRET = 'a sentence that no disk may see'

test('after a kill, the drive and a local folder equal a plain folder that got the same calls', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  await a.ok('local', 'add', 'cache')
  const programs = ['shared', 'cache'].map(
    (dir, seed) => new MirroredCalls(a.path(dir), join(a.scratch, dir), seeded(seed + 1)),
  )
  for (const program of programs) await program.prepare()
  t.is((await a.status()).local?.folders, 1)
  for (let round = 1; round <= (IS_LONG ? 10 : 1); round++) {
    const { pid } = await a.status()
    const goals = programs.map(({ acknowledged }) => acknowledged + 60)
    let isKilled = false
    const running = Promise.all(programs.map((program) => program.run(() => isKilled)))
    await until('the programs have worked', () => programs.every(({ acknowledged }, i) => acknowledged > goals[i]))
    await fs.writeFile(a.path(SECRET), `${SECRET} ${round}`)
    isKilled = true
    process.kill(pid, 'SIGKILL')
    await running
    await restarted(a, pid)
    for (const program of programs) t.alike(await program.differences(), [])
    t.is(await fs.readFile(a.path(SECRET), 'utf8'), `${SECRET} ${round}`)
  }
  t.is((await run('grep', ['-rlF', '--exclude=reserve*', SECRET, a.store])).stdout, '')
})
