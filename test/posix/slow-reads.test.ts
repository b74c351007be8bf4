/** Programs on a mount that read chunks which take their time: signals, the deadline, and changes that come meanwhile. */
import test from 'brittle'
import type { Assert } from 'brittle'
import { spawn, type ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { stat } from 'node:fs/promises'
import { createServer, type Socket } from 'node:net'
import { dirname, join } from 'node:path'
import type { Drive } from '../../lib/drive.js'
import { parseMountOptions } from '../../mount/options.js'
import { operationsOf } from '../../mount/router.js'
import { mountKernel } from '../../mount/kernel/mount.js'
import { sleepWatch } from '../../mount/kernel/sleep.js'
import { need } from '../helpers/programs.js'
import { until } from '../helpers/until.js'
import { Watching } from '../helpers/watching.js'
import { driveElsewhere, type Elsewhere } from '../helpers/elsewhere.js'
import { ended, mountpoint } from '../helpers/memmount.js'
import { sleep } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const MIB = 1 << 20
/** Header of the signal PrepareForSleep, as dbus-daemon passed it on. */
const SIGNAL = Buffer.from([
  '6c04010104000000020000007500000001016f00170000002f6f72672f667265656465736b746f702f6c6f67696e3100020173001e00',
  '00006f72672e667265656465736b746f702e6c6f67696e312e4d616e6167657200000801670001620000030173000f00000050726570',
  '617265466f72536c6565700007017300040000003a312e3200000000',
].join(''), 'hex')

async function setUp(t: Assert, content: Buffer, options = ''): Promise<{ drive: Drive; source: Elsewhere; path: string }> {
  const { drive, source } = await driveElsewhere(scratchDir(t), { '/f': content })
  t.teardown(() => drive.close(), { force: true, order: 3 })
  const dir = await mountpoint(t)
  const mount = await mountKernel({ dir, operations: operationsOf(drive, parseMountOptions(options)) })
  t.teardown(() => mount.unmount().catch(() => mount.unmount({ lazy: true })), { force: true, order: 2 })
  source.isSlow = true
  return { drive, source, path: join(dir, 'f') }
}

/** A program of its own: this process answers what it asks. */
function program(t: Assert, name: string, ...args: string[]): { child: ChildProcess; done: Promise<{ code: number | null; signal: string | null; out: Buffer; err: string }> } {
  const child = spawn(name, args, { stdio: ['ignore', 'pipe', 'pipe'], env: { ...process.env, LC_ALL: 'C' } })
  t.teardown(() => ended(child, 'SIGKILL'), { force: true, order: 1 })
  const out: Buffer[] = []
  const err: Buffer[] = []
  child.stdout.on('data', (b: Buffer) => out.push(b))
  child.stderr.on('data', (b: Buffer) => err.push(b))
  const done = once(child, 'close').then(([code, signal]) => ({ code: code as number | null, signal: signal as string | null, out: Buffer.concat(out), err: Buffer.concat(err).toString() }))
  return { child, done }
}

/** Whoever asks is answered, now and later. */
function hurry(source: Elsewhere): void {
  source.isSlow = false
  for (const w of source.wanted) w.answer()
}

for (const signal of ['SIGINT', 'SIGKILL'] as const) {
  test(`a program that waits for a chunk ends on ${signal}, and the mount goes on`, async (t) => {
    const content = randomBytes(100_000)
    const { source, path } = await setUp(t, content)
    const { child, done } = program(t, 'cat', path)
    await source.asked(1)
    child.kill(signal)
    t.is((await done).signal, signal)
    hurry(source)
    t.alike((await program(t, 'cat', path).done).out, content)
  })
}

test('a program whose chunk does not come gets EIO after the deadline, and what is there when it comes', async (t) => {
  const content = randomBytes(100_000)
  const { source, path } = await setUp(t, content, 'timeout=1')
  const { code, err } = await program(t, 'cat', path).done
  t.is(code, 1)
  t.ok(/Input\/output error/.test(err), err)
  hurry(source)
  t.alike((await program(t, 'cat', path).done).out, content)
})

test('before the machine sleeps, what waits for other devices ends: nobody in such a read can be frozen', async (t) => {
  const content = randomBytes(100_000)
  // Longer than the test may take, so that no read ends by it.
  const { source, path } = await setUp(t, content, 'timeout=3600')
  const bus = await fakeBus(t)
  const first = program(t, 'cat', path)
  await bus.matched
  t.ok(bus.heard().includes("member='PrepareForSleep'"))
  bus.say(true)
  t.ok(/Input\/output error/.test((await first.done).err))
  t.is((await program(t, 'cat', path).done).code, 1, 'also what begins now')
  bus.say(false)
  const after = program(t, 'cat', path)
  t.is(await Promise.race([after.done, sleep(1500)]), undefined, 'awake: it waits again')
  hurry(source)
  t.alike((await after.done).out, content)
})

test('no change is replayed while the machine goes to sleep', async (t) => {
  need('inotifywait')
  const { drive, path } = await setUp(t, Buffer.from('1'))
  const bus = await fakeBus(t)
  const watching = await Watching.inotify(t, [dirname(path)])
  await drive.mkdir('/before')
  await Promise.all([watching.before('/before'), bus.matched])
  bus.say(true)
  await until('the suspend is announced', () => sleepWatch.whenAwake() !== undefined)
  await drive.mkdir('/asleep')
  await sleep(200)
  t.absent(watching.has('/asleep'))
  bus.say(false)
  t.alike(await watching.before('/asleep'), [], 'its event comes afterwards')
})

/** The system's message bus, as far as it is asked, with a systemd-logind that says when the machine goes to sleep. */
async function fakeBus(t: Assert): Promise<{ matched: Promise<void>; heard: () => string; say: (isComing: boolean) => void }> {
  const path = join(scratchDir(t), 'bus')
  let text = ''
  let client!: Socket
  let match!: () => void
  const matched = new Promise<void>((resolve) => (match = resolve))
  const clients = new Set<Socket>()
  const server = createServer((socket) => {
    clients.add(socket)
    socket.on('error', () => {}).on('data', (bytes) => {
      const said = bytes.toString('latin1')
      text += said
      if (said.includes('AUTH')) socket.write('OK 1234\r\n')
      // systemd-inhibit comes here, too.
      if (!said.includes('PrepareForSleep')) return
      client = socket
      match()
    })
  })
  await new Promise<void>((resolve) => server.listen(path, resolve))
  process.env['DBUS_SYSTEM_BUS_ADDRESS'] = `unix:path=${path}`
  // After a long wait in an earlier test, it is still watching another bus.
  sleepWatch.close()
  t.teardown(() => {
    delete process.env['DBUS_SYSTEM_BUS_ADDRESS']
    sleepWatch.close()
    server.close()
    // systemd-inhibit would wait for an answer for a minute, and this process with it.
    for (const one of clients) one.destroy()
  }, { force: true })
  return {
    matched, heard: () => text,
    say: (isComing) => client.write(Buffer.concat([SIGNAL, Buffer.from([isComing ? 1 : 0, 0, 0, 0])])),
  }
}

test('a program that waits for what is replaced meanwhile reads what replaced it', async (t) => {
  const { drive, source, path } = await setUp(t, randomBytes(MIB))
  const { done } = program(t, 'cat', path)
  await source.asked(1)
  const fresh = randomBytes(MIB)
  const f = await drive.open('/f', 'r+')
  await f.write(0, fresh)
  await f.close()
  t.alike((await done).out, fresh, 'without an answer for the old')
})

test('what the kernel reads ahead is not from before a change that came first', async (t) => {
  const old = randomBytes(2 * MIB)
  const { drive, source, path } = await setUp(t, old)
  const first = program(t, 'head', '-c', '4096', path)
  await source.asked(1)
  const fresh = randomBytes(MIB)
  const f = await drive.open('/f', 'r+')
  await f.write(64 << 10, fresh)
  await f.close()
  hurry(source)
  t.alike((await first.done).out, old.subarray(0, 4096))
  const now = Buffer.concat([old.subarray(0, 64 << 10), fresh, old.subarray((64 << 10) + MIB)])
  t.ok((await program(t, 'cat', path).done).out.equals(now))
})

test('put over a file that is being read: the reader keeps its file, the next gets the new one', async (t) => {
  const old = randomBytes(MIB)
  const { drive, source, path } = await setUp(t, old)
  const first = program(t, 'cat', path)
  await source.asked(1)
  const { ino } = await stat(path)
  const fresh = randomBytes(MIB)
  const f = await drive.open('/temporary', 'w')
  await f.write(0, fresh)
  await f.close()
  await drive.rename('/temporary', '/f')
  // Unlike a call through the daemon, this one returns before the kernel has dropped the old name.
  await until('the mount shows the new file', async () => (await stat(path)).ino !== ino)
  t.ok((await program(t, 'cat', path).done).out.equals(fresh))
  hurry(source)
  t.ok((await first.done).out.equals(old))
})
