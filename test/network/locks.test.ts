/** With the setting `locks connected`, locks are exclusive across reachable devices. Uses real mounts and programs. */
import test from 'brittle'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { LockMessage } from '../../lib/vfs/locks/delegations.js'
import { MountedDevices, type MountedDevice } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'
import { compile, must, REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

/** Records the lock messages that a device receives, and holds them back while `isDeaf`. */
function listen({ drive }: MountedDevice) {
  const delegations = drive.order.delegations!
  const deliver = delegations.message.bind(delegations)
  const ear = {
    heard: 0,
    isDeaf: false,
    /** Blocks this process, and so all devices, when the next message arrives. */
    stallMs: 0,
    held: [] as [string, LockMessage][],
    open() {
      ear.isDeaf = false
      for (const m of ear.held.splice(0)) deliver(...m)
    },
  }
  delegations.message = (device, m) => {
    ear.heard++
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ear.stallMs)
    ear.stallMs = 0
    if (ear.isDeaf) ear.held.push([device, m])
    else deliver(device, m)
  }
  return ear
}

test('locks exclude each other among connected devices', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b', 'c'], { locks: 'connected' })
  const [a, b, c] = devices.all
  const [onA, onB] = await Promise.all([a.shell(), b.shell()])
  const free = async (device: MountedDevice, how = '-x') => (await device.attempt(`flock -n ${how} f true`)).code === 0
  await a.sh('echo 0 >f; echo 0 >counter')
  await devices.settle()

  await onA.ask('exec 5<f; flock -s 5')
  t.alike([await free(b, '-s'), await free(b)], [true, false], 'read locks are shared')
  await onA.ask('flock -x 5')
  t.alike([await free(b, '-s'), await free(c)], [false, false], 'a write lock is not')
  t.is(await b.sh(`${compile('test/order/locks.c')} f g,0,1 w,0,1`), 'write 0 0 elsewhere\nEAGAIN')
  t.is((await b.attempt('flock -w 0.2 f true')).code, 1, 'a signal ends the wait')
  await b.sh(': >f')
  await devices.settle()
  t.absent(await free(c), 'a lock file that another device has truncated is still locked')
  const waiting = b.sh('flock f cat guarded')
  await onA.ask('echo written >guarded; exec 5<&-')
  t.is(await waiting, 'written', 'the next holder sees what the last one wrote, in any file')

  const ears = devices.all.map(listen)
  await b.sh('for i in 1 2 3 4 5; do flock f true; flock -s f true; done')
  t.alike(
    ears.map((ear) => ear.heard),
    [0, 0, 0],
    'later locks need no message',
  )

  const count = "for i in 1 2 3 4 5 6 7 8; do flock made-at-once sh -c 'echo $(($(cat counter) + 1)) >counter'; done"
  await Promise.all(devices.all.map((device) => device.sh(count)))
  await devices.settle()
  t.is(await c.sh('cat counter'), '24', 'a lock file that all create at once guards a counter')

  await a.sql(
    'bank.db',
    'CREATE TABLE item (writer, number, data); CREATE TABLE account (id, balance); INSERT INTO account VALUES (1, 0), (2, 0)',
  )
  await devices.settle()
  const child = fileURLToPath(new URL('../posix/sqlite-child.js', import.meta.url))
  await Promise.all(
    devices.all.map((device, i) => must(process.execPath, [child, device.path('bank.db'), 'delete', `w${i}`, '15'])),
  )
  t.is(
    await b.sql('bank.db', 'PRAGMA integrity_check; SELECT count(*) FROM item'),
    'ok\n45',
    'SQLite on three devices at once',
  )

  await a.sql('wal.db', 'PRAGMA journal_mode = wal; CREATE TABLE t(n)')
  await devices.settle()
  const program = a.database('wal.db')
  await program.ask('INSERT INTO t VALUES (1);')
  t.ok(
    /database is locked/.test(await b.sql('wal.db', 'SELECT * FROM t')),
    'a database in WAL mode is open on one device at a time',
  )
  t.is(
    await a.sql('wal.db', 'INSERT INTO t VALUES (2); SELECT count(*) FROM t'),
    '2',
    'and by any number of programs there',
  )
  await program.kill()
  t.is(
    await b.sql('wal.db', 'SELECT count(*) FROM t'),
    '2',
    'the next device takes over the log of a program that was killed',
  )
  await devices.settle()
  t.alike(await a.drive.conflicts(), [])

  await onA.ask('exec 5<f; flock 5')
  ears[0].stallMs = 2100
  t.absent(await free(b), 'a stall of the asking process does not count against the holder')
  ears[0].isDeaf = true
  t.is(await onB.ask('exec 5<f; flock -n 5; echo $?; exec 5<&-'), '0', 'a device that does not answer is passed over')
  const heard = ears[1].heard
  ears[0].open()
  await until('its answer arrives', () => ears[1].heard > heard)
  t.absent(await free(b), 'until it answers again')

  await c.drive.setConfig('locks', 'local')
  await devices.settle()
  t.ok(await free(b), 'with locks local, nobody is asked')
  await c.drive.setConfig('locks', 'connected')
  await devices.part()
  t.ok(await free(b), 'a device that is alone locks by itself')
  await devices.meet()
  t.absent(await free(b), 'and asks again when it is connected')
})

test('common patterns of locking work as on a local file system', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'], { locks: 'connected' })
  const script = join(REPOSITORY, 'test/posix/lock-patterns.py')
  const expected = await must('python3', [script, scratchDir(t)])
  t.ok(expected.startsWith('flock [0, 0, 0, 0] 20\n'))
  t.is(await must('python3', [script, ...devices.all.map(({ dir }) => dir)], { timeoutMs: 200_000 }), expected)
})

test('the locks of a mount end with it, and the setting takes only its two values', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a] = devices.all
  const request = { ino: (await a.drive.stat('/')).ino, owner: '1', isFlock: true, start: 0, end: Infinity, pid: 1 }
  const [one, other] = [a.drive.order.locksForMount()!, a.drive.order.locksForMount()!]
  t.alike(
    [await one.lock(request, 'write', false, () => {}), await other.lock(request, 'write', false, () => {})],
    ['', 'EAGAIN'],
  )
  const waiting = other.lock(request, 'write', true, () => {})
  one.end!()
  t.is(await waiting, '')

  await t.exception(a.drive.setConfig('locks', 'everywhere'), /"connected" or "local"/)
})
