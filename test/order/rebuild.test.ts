/** A drive can recover from any set of voters, and a refusal names its cause. */
import test, { type Assert } from 'brittle'
import { existsSync, writeFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { QuorumStatus } from '../../lib/api.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD } from '../helpers/etcd.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD }
/** Longer than the interval at which a device updates its offer of space. */
const UPKEEP_MS = 3000

const makes = (device: TestDevice, name: string) =>
  until(`${device.name} makes ${name}`, () => mkdir(device.path(name), { recursive: true }).then(() => true))
const votersOf = async (device: TestDevice) =>
  (await device.json<QuorumStatus>('quorum')).voters.map(({ name }) => name).sort()
const annasOffer = async (device: TestDevice) =>
  (await device.devices()).find(({ name }) => name === 'anna')!.placement!.capacityBytes

/** Whether all devices have offered space. That is the last change that they make by themselves. */
async function hasRecords(device: TestDevice): Promise<boolean> {
  const devices = await device.devices()
  return devices.every(({ placement }) => placement?.capacityBytes)
}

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
    await a.ok('config', 'set', 'replication', '2')
    await until('both have made their records', async () => (await hasRecords(a)) && hasRecords(b))
    await a.unmount()
    await until('it is noticed', async () => (await b.status()).quorum?.mayLose === null)
    await b.ok('quorum', 'rebuild', '--force')
    await makes(b, 'after')
    await b.unmount()
    // A device with a cache withdraws its offer of space. In her old cluster, that would split the history.
    await a.mount('--cache', '100M')
    await until('her old cluster works', async () => (await a.status()).verdict?.code !== 'no-quorum')
    await sleep(UPKEEP_MS)
    t.ok(await annasOffer(a), 'she changes nothing while she is alone')
    await b.mount('--peer', await a.address())
    await until('it has caught up', () => existsSync(a.path('after')))
    await until('it knows who votes', async () => (await votersOf(a)).join() === 'bert')
    await until('she withdraws the offer now', async () => (await annasOffer(b)) === null)
    await makes(a, 'back')
    t.ok(await until('the new voter has it', () => existsSync(b.path('back'))))
  },
)

test('the only voter resumes its upkeep when it meets a device, or when a user writes', WITH_ETCD, async (t) => {
  const [a, b] = await pair(t)
  await a.ok('config', 'set', 'replication', '2')
  await until('both have made their records', async () => (await hasRecords(a)) && hasRecords(b))
  await a.unmount()
  await a.mount('--cache', '100M', '--peer', await b.address())
  t.ok(await until('she withdraws her offer', async () => (await annasOffer(b)) === null))
  await b.unmount()
  await a.unmount()
  await a.mount('--cache', 'all')
  await makes(a, 'alone')
  t.ok(await until('she offers space again', () => annasOffer(a)))
})

test('two devices that have both rebuilt the quorum get a warning, and can unite', WITH_ETCD, async (t) => {
  const [a, b] = await pair(t)
  await a.ok('quorum', 'anna', 'bert')
  await makes(b, 'with two voters')
  // After a kill, etcd may lack the last change. Bert's rebuild then makes one of its own, which Anna does not have.
  await b.unmount()
  await until('it is noticed', async () => (await a.status()).quorum?.mayLose === null)
  await a.ok('quorum', 'rebuild', '--force')
  await a.unmount()
  await b.mount()
  await b.ok('quorum', 'rebuild', '--force')
  await a.mount('--peer', await b.address())
  const warns = async () => (await a.ok('status')).includes('separate quorums')
  await until('anna warns', warns)
  await a.ok('quorum', 'anna', 'bert')
  await makes(b, 'after')
  t.ok(await until('they are one again', async () => existsSync(a.path('after')) && !(await warns())))
})
