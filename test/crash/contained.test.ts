/** A bug in a background task, in a merge or in a request leaves the drive usable, and the status reports it. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, promises as fs, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveStatus, Task } from '../../lib/api.js'
import { FaultLog } from '../../lib/faults/fault-log.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { FaultyDevice, mountedWith, save } from '../helpers/faulty.js'
import { longTest } from '../helpers/long-test.js'
import { DRIVERS, IS_LONG } from '../helpers/long.js'
import { need } from '../helpers/programs.js'
import { errnoOf } from '../helpers/refused.js'
import { must, REPOSITORY, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { askOwn } from '../helpers/http.js'

let files = 0

async function pair(t: Assert, { create = [] as string[], mount = [] as string[], env = {} } = {}) {
  const [a, b] = [new TestDevice(t, 'anna'), new FaultyDevice(t, 'bert', env)]
  if (create.length > 0) await a.ok('create', ...create)
  await a.mount()
  await joinDrive(a, b)
  await b.mount(...mount)
  await until('bert can write', () => save(b.path('kept'), 'kept').then(() => true))
  await sameTree(a, b)
  return { a, b }
}

async function checkUsable(t: Assert, device: TestDevice, { verdict }: DriveStatus): Promise<void> {
  const finding = [verdict!, ...verdict!.others].find(({ code }) => code === 'suspended')
  t.ok(/bug in dfs/.test(finding!.text), finding!.text)
  t.not(verdict!.level, 'safe')
  await until('the drive is writable', () => save(device.path('later'), 'later').then(() => true))
  t.is(await fs.readFile(device.path('kept'), 'utf8'), 'kept')
}

async function checkRecovers(t: Assert, a: TestDevice, b: TestDevice): Promise<void> {
  await b.ok('resume')
  await sameTree(a, b)
  t.alike((await b.status()).faults!.suspended, [])
  t.is((await b.dfs(['fsck'])).code, 0)
}

const writeTo = (device: TestDevice, name = `file-${files++}`) =>
  save(device.path(name), randomBytes(300_000)).then(() => name)

/** How to make each task run, on the second device. */
const PROVOKE: Record<Exclude<Task, 'receiving'>, (a: TestDevice, b: TestDevice) => Promise<unknown>> = {
  history: async () => {},
  'previous-versions': (a) => writeTo(a, 'changing'),
  gc: (_, b) => writeTo(b).then(() => sleep(10_000)),
  scrub: (_, b) => writeTo(b).then(() => b.dfs(['scrub'])),
  backups: (_, b) => b.dfs(['backup', 'run']),
  prefetching: async (a, b) => {
    const name = await writeTo(a)
    await until('the file can be read', async () => (await fs.readFile(b.path(name))).length > 0)
  },
  events: (a) => writeTo(a),
  git: (a) => writeTo(a),
  comparing: (a) => a.dfs(['fsck', '--compare']),
  'merge-bases': (a) => writeTo(a, 'disputed'),
  'superseded-copies': (a) => writeTo(a, 'disputed'),
  'offline-work': (a, b) => Promise.all([writeTo(a), writeTo(b)]),
  'whole-folders': (a) => writeTo(a, 'disputed'),
  mailboxes: (_, b) => b.dfs(['mailbox', 'sync']),
  alerts: (a) => writeTo(a),
  thumbnails: (_, b) => askOwn(b.store, 'GET', '/files/a.png?thumbnail=small'),
}

type Provoked = keyof typeof PROVOKE

async function checkSuspension(t: Assert, task: Provoked, a: TestDevice, b: FaultyDevice): Promise<void> {
  if (task === 'backups') await b.ok('backup', 'add', 'usb', join(b.scratch, 'usb'))
  if (task === 'mailboxes') await b.ok('mailbox', 'add', 'usb', join(b.scratch, 'usb'))
  if (task === 'alerts') await b.ok('alerts', 'command', 'true')
  if (['merge-bases', 'superseded-copies', 'whole-folders'].includes(task)) {
    await b.unmount()
    await b.dfs(['put', '-', '/disputed'], { input: 'by bert' })
    await writeTo(a, 'disputed')
    await b.mount()
    await sameTree(a, b)
  }
  if (task === 'thumbnails') {
    await fs.copyFile(join(REPOSITORY, 'docs/page.png'), b.path('a.png'))
    await b.ok('http', 'on', '127.0.0.1:0')
  }
  const { pid } = await b.status()
  b.inject(task)
  const status = await b.suspended(task, () => PROVOKE[task](a, b))
  await checkUsable(t, b, status)
  t.is(status.pid, pid)
  t.is(
    status.faults!.restarts > 0,
    ['history', 'previous-versions', 'gc', 'git', 'superseded-copies', 'offline-work', 'whole-folders'].includes(task),
    'reopened only if necessary',
  )
  await sameTree(a, b)
  b.cure(task)
  await checkRecovers(t, a, b)
}

/**
 * A task that a command starts, one that a remote change starts, and one that changes the drive. That one comes last,
 * because it makes the daemon reopen the drive.
 */
const USUAL_TASKS: Provoked[] = ['backups', 'events', 'history']

test(`the tasks ${USUAL_TASKS.join(', ')} are suspended if they keep failing`, async (t) => {
  const { a, b } = await pair(t)
  for (const task of USUAL_TASKS) await checkSuspension(t, task, a, b)
})

for (const task of (Object.keys(PROVOKE) as Provoked[]).filter((one) => !USUAL_TASKS.includes(one))) {
  longTest(`the task ${task} is suspended if it keeps failing`, async (t) => {
    const { a, b } = await pair(t, { mount: task === 'prefetching' ? ['--cache', '64M'] : [] })
    await checkSuspension(t, task, a, b)
  })
}

for (const how of IS_LONG ? ['throw', 'loop', 'crash'] : ['throw', 'crash']) {
  test(`an entry that makes the merge ${how} stops receiving, and is not skipped`, async (t) => {
    const { a, b } = await pair(t, { env: { DFS_FREEZE_SECONDS: '3' } })
    b.inject('op', how)
    await save(a.path('poison'), 'poison')
    await save(a.path('after'), 'after')
    await checkUsable(t, b, await b.suspended('receiving'))
    t.absent(existsSync(b.path('poison')) || existsSync(b.path('after')), 'the half-applied entry is gone')
    await must('flock', ['--nonblock', b.path('kept'), 'true'])
    await until('its own changes still reach the others', () => existsSync(a.path('later')))
    b.cure('op')
    await checkRecovers(t, a, b)
    t.is(await fs.readFile(b.path('poison'), 'utf8'), 'poison')
  })
}

test('an upgrade retries suspended work, and the report has nothing private', async (t) => {
  const { a, b } = await pair(t)
  b.inject('op')
  await save(a.path('poison'), 'poison')
  const { device, drive } = await b.suspended('receiving')
  const { report } = JSON.parse((await b.dfs(['doctor', '--json', '--report'])).stdout) as { report: string }
  const text = readFileSync(report, 'utf8')
  for (const wanted of ['RangeError', 'lib/order/causal/entry-applier.js', '"retention"', process.versions.node])
    t.ok(text.includes(wanted), wanted)
  const secrets = [
    'secret-name',
    'poison',
    '127.0.0.1',
    'anna',
    b.scratch,
    REPOSITORY,
    device,
    drive,
    (await b.ok('key')).trim(),
  ]
  t.alike(
    secrets.filter((secret) => text.includes(secret)),
    [],
  )
  t.absent(readFileSync(join(b.store, 'daemon.log'), 'utf8').includes('secret-name'))

  await b.unmount()
  b.cure('op')
  const log = new FaultLog(b.store)
  log.adopt('an earlier version')
  log.add({ cause: 'freeze', detail: '', tasks: ['receiving'], isFatal: true, stack: [] })
  await b.mount()
  t.alike((await b.status()).faults!.suspended, [])
  await sameTree(a, b)
})

test('with strong order, a device that cannot apply a change stays readable', async (t) => {
  need('etcd')
  const { a, b } = await pair(t, { create: ['--order', 'raft'] })
  b.inject('op')
  await save(a.path('poison'), 'poison')
  await b.suspended('receiving')
  t.is(await until('it can be read', () => fs.readFile(b.path('kept'), 'utf8')), 'kept')
  b.cure('op')
  await checkRecovers(t, a, b)
})

test('a storage device that cannot keep an entry stops receiving, and keeps running', async (t) => {
  const [a, box] = [new TestDevice(t, 'anna'), new FaultyDevice(t, 'box')]
  await a.mount()
  await joinDrive(a, box, 'storage')
  const { child, said } = box.start('serve')
  await until('it has a snapshot', async () => /is running/.test(said()) && (await box.status()).snapshot)
  box.inject('stored-entry')
  await writeTo(a)
  await until('it stops receiving', async () => (await box.status()).faults!.suspended.length > 0)
  box.cure('stored-entry')
  await until('it is resumed', () => box.ok('resume'))
  await until('it has the file', async () => (await box.status()).chunks.hereBytes >= 300_000)
  t.is(child.exitCode, null)
})

for (const driver of DRIVERS) {
  test(`a failed request of the driver ${driver} reopens the drive only if it was a change`, async (t) => {
    const a = new FaultyDevice(t)
    await a.mount('--driver', driver)
    await save(a.path('kept'), 'kept')
    a.inject('lookup')
    t.is(await errnoOf(fs.stat(a.path('poison'))), 'EIO')
    const { faults, warnings } = await a.status()
    t.is(faults!.restarts, 0)
    t.ok(/a request or a connection failed with an internal error/.test(warnings!.join()))
    a.cure('lookup')
    a.inject('mkdir')
    // The second failure ends the daemon.
    for (const restarts of [1, 2]) {
      t.ok(['EIO', 'ECONNABORTED', 'ENOTCONN'].includes(await errnoOf(fs.mkdir(a.path('poison')))))
      await mountedWith(a, 'the drive is back', (status) => status.faults!.restarts === restarts)
      t.alike(await fs.readdir(a.dir), ['kept'])
    }
    await a.unmount()
  })
}

test('half of a change that a command makes is never committed', async (t) => {
  const a = new FaultyDevice(t)
  await a.mount()
  a.inject('op')
  t.not((await a.dfs(['mkdir', '/poison'])).code, 0)
  await mountedWith(a, 'the drive is back', ({ faults }) => faults!.restarts === 1)
  t.alike(await fs.readdir(a.dir), [])
  t.is((await a.dfs(['fsck'])).code, 0)
})
