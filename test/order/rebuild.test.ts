/** A drive can recover from any set of voters, and a refusal names its cause. */
import test, { type Assert } from 'brittle'
import { existsSync, writeFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { QuorumStatus } from '../../lib/api.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD } from '../helpers/etcd.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD, timeout: 240_000 }

const makes = (device: TestDevice, name: string) =>
  until(`${device.name} makes ${name}`, () => mkdir(device.path(name), { recursive: true }).then(() => true))
const votersOf = async (device: TestDevice) =>
  (await device.json<QuorumStatus>('quorum')).voters.map(({ name }) => name).sort()

/** Anna votes, and Bert does not. */
async function pair(t: Assert, bertsEnvironment: NodeJS.ProcessEnv = {}): Promise<[TestDevice, TestDevice]> {
  const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert', bertsEnvironment)]
  await a.ok('create', '--order', 'raft')
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  await makes(b, 'before')
  return [a, b]
}

test(
  'a candidate with another etcd, or one that fails, is refused; then one of two voters is lost',
  WITH_ETCD,
  async (t) => {
    const program = join(scratchDir(t), 'etcd')
    const install = (script: string) =>
      writeFileSync(program, `#!/bin/sh\n${script}\nexec etcd "$@"\n`, { mode: 0o755 })
    install('[ "$1" = --version ] && echo "etcd Version: 3.99.0" && exit')
    const [a, b] = await pair(t, { DFS_ETCD: program })
    const newer = await a.dfs(['quorum', 'anna', 'bert'])
    t.is(newer.code, 2)
    t.ok(newer.stderr.includes('3.99.0'), newer.stderr)

    install(
      '[ "$1" = --version ] || { echo \'{"level":"fatal","msg":"discovery failed","error":"no space left"}\'; exit 1; }',
    )
    const failing = await a.dfs(['quorum', 'anna', 'bert'])
    t.is(failing.code, 1)
    t.ok(failing.stderr.includes('no space left'), failing.stderr)
    t.alike(await votersOf(a), ['anna'], 'it is no learner any more')

    install('')
    await a.ok('quorum', 'anna', 'bert')
    t.is((await a.dfs(['quorum', 'rebuild', '--force'])).code, 2, 'not while a majority is connected')
    await b.crash()
    await until('it is noticed', async () => (await a.status()).quorum?.mayLose === null)
    const alone = await a.dfs(['quorum', 'anna'])
    t.ok(/bert.*rebuild --force/.test(alone.stderr), alone.stderr)
    await a.ok('quorum', 'rebuild', '--force')
    t.ok(await makes(a, 'after'))
  },
)

test(
  'the only voter is lost: another device goes on, and the voter follows when it comes back',
  WITH_ETCD,
  async (t) => {
    const [a, b] = await pair(t)
    t.is((await b.dfs(['quorum', 'rebuild', '--force'])).code, 2, 'not while the voter works')
    await a.unmount()
    await until('it is noticed', async () => (await b.status()).quorum?.mayLose === null)
    await b.ok('quorum', 'rebuild', '--force')
    await makes(b, 'after')
    await a.mount('--peer', await b.address())
    await until('it has caught up', () => existsSync(a.path('after')))
    await until('it knows who votes', async () => (await votersOf(a)).join() === 'bert')
    await makes(a, 'back')
    t.ok(await until('the new voter has it', () => existsSync(b.path('back'))))
  },
)
