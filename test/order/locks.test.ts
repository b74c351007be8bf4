/** flock and fcntl locks of programs on the mounts of different devices, over a real etcd member. */
import test from 'brittle'
import { spawn } from 'node:child_process'
import { appendFileSync, readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD, orderedPair } from '../helpers/etcd.js'
import { IS_LONG } from '../helpers/long.js'
import { need } from '../helpers/programs.js'
import { compile, must, shell, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'

/** Runs test/order/locks.c on the file `f` of a device. `ended` resolves to the output of each step. */
function locks(device: TestDevice, ...steps: string[]) {
  const child = spawn(compile('test/order/locks.c'), ['f', ...steps], {
    cwd: device.dir,
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  let text = ''
  child.stdout.on('data', (part: Buffer) => {
    text += part.toString()
  })
  const said = () => text.trim().split('\n')
  const ended = new Promise<string[]>((resolve) => child.on('close', () => resolve(said())))
  // Resumes the program. Call it once for each `p` step.
  const goOn = () => child.stdin.write('\n')
  return { child, ended, goOn, did: (count: number) => until(`${count} steps`, () => text.split('\n').length > count) }
}

/** Programs on all devices write to one SQLite database, coordinated only by its file locks. */
async function useDatabase(devices: TestDevice[], rows: number): Promise<string> {
  need('sqlite3')
  const [first] = devices
  const sql = (device: TestDevice, text: string) => must('sqlite3', [device.path('bank.db'), text])
  await sql(
    first,
    `CREATE TABLE item (writer, number, data); CREATE TABLE account (id, balance);
    INSERT INTO account VALUES (1, 0), (2, 0)`,
  )
  await Promise.all(devices.map((d) => until('the database is there', () => readdirSync(d.dir).includes('bank.db'))))
  const child = fileURLToPath(new URL('../posix/sqlite-child.js', import.meta.url))
  await Promise.all(
    devices.map((d) => must(process.execPath, [child, d.path('bank.db'), 'delete', d.name, String(rows)])),
  )
  const question = `PRAGMA integrity_check; SELECT count(*), count(DISTINCT writer || number) FROM item;
    SELECT CAST(balance AS INTEGER) FROM account ORDER BY id`
  const answers = new Set(await Promise.all(devices.map((d) => sql(d, question))))
  return [...answers].join('; ').trim().replaceAll('\n', ' ')
}

test('locks hold on two mounts, and SQLite works on both at once', { skip: !HAS_ETCD }, async (t) => {
  const { a, b } = await orderedPair(t)
  writeFileSync(a.path('f'), '0\n')
  await until('both have it', () => readdirSync(b.dir).includes('f'))

  const holder = locks(a, 'w,0,10', 'r,20,5', 'p', 'c', 'p')
  await holder.did(2)
  t.alike(await locks(b, 'g,0,100', 'g,10,5', 'w,5,1', 'r,20,5', 'w,10,5').ended, [
    'write 0 10 elsewhere',
    'free',
    'EAGAIN',
    'ok',
    'ok',
  ])
  t.alike(await locks(a, 'g,0,0').ended, ['write 0 10 here'])
  const next = locks(b, 'W,5,1', 'g,0,0')
  holder.goOn()
  t.alike(await next.ended, ['ok', 'free'], 'until the holder closes the file, if only once')
  holder.goOn()
  await holder.ended

  // Use a blocking lock: the release by the last program on the other device may still be in flight.
  const reader = locks(a, 'o', 'R,0,0', 'p')
  await reader.did(2)
  t.alike(await locks(b, 'w,0,0').ended, ['EAGAIN'])
  const writer = locks(b, 'W,0,0')
  reader.goOn()
  t.alike(await writer.ended, ['ok'], 'what was locked through a file that is only read, ends with it')

  const other = locks(a, 'W,0,0', 'p')
  await other.did(1)
  const waiting = locks(b, 'W,0,0', 'g,0,0')
  await sleep(200)
  waiting.child.kill('SIGALRM')
  t.alike(await waiting.ended, ['EINTR', 'write 0 0 elsewhere'])
  const killed = locks(b, 'W,0,0')
  await sleep(200)
  killed.child.kill('SIGKILL')
  await killed.ended
  other.goOn()
  await other.ended
  t.alike(await locks(a, 'w,0,0').ended, ['ok'], 'who was killed waits no more')

  // Each program must read what the previous one wrote, on any device.
  const count = IS_LONG ? 50 : 10
  const add = `i=0; while [ $i -lt ${count} ]; do flock f sh -c 'n=$(cat f); echo $((n + 1)) > f'; i=$((i + 1)); done`
  await Promise.all([a, b, a, b].map((device) => shell(add, { cwd: device.dir })))
  t.is(await shell('flock f cat f', { cwd: b.dir }), `${4 * count}\n`)
  t.is(await useDatabase([a, b], 5), 'ok 10|10 -10 10')
})

test(
  'a device that froze writes nothing once another has its lock, and a dead one keeps none',
  { skip: !HAS_ETCD || !IS_LONG },
  async (t) => {
    const { a, b } = await orderedPair(t)
    writeFileSync(a.path('f'), '0 ')
    await until('both have it', () => readdirSync(b.dir).includes('f'))
    const holder = locks(a, 'w,0,0', 'a,first ', 'f', 'p', 'a,late ', 'f', 'u,0,0')
    await holder.did(3)
    // Freeze the daemon while its program keeps running.
    const { pid } = await a.status()
    process.kill(pid, 'SIGSTOP')
    let startMs = performance.now()
    try {
      t.alike(await locks(b, 'W,0,0', 'a,second ', 'f').ended, ['ok', 'ok', 'ok'])
      t.comment(`free after ${Math.round(performance.now() - startMs)} ms`)
    } finally {
      process.kill(pid, 'SIGCONT')
    }
    await sleep(1000)
    holder.goOn()
    t.alike((await holder.ended).slice(4), ['EIO', 'EIO', 'EIO'])
    t.is(readFileSync(a.path('f'), 'utf8'), '0 first second ')
    t.alike(
      await locks(a, 'W,0,0', 'a,third ', 'f', 'u,0,0').ended,
      ['ok', 'ok', 'ok', 'ok'],
      'opened again it goes on',
    )
    t.is(await shell('flock f cat f', { cwd: b.dir }), '0 first second third ')

    const last = locks(a, 'W,0,0', 'p')
    await last.did(1)
    await a.crash()
    startMs = performance.now()
    t.alike(await locks(b, 'W,0,0').ended, ['ok'])
    t.comment(`free after ${Math.round(performance.now() - startMs)} ms`)
    last.child.kill()
  },
)

test('SQLite and git on three mounts at once', { skip: !HAS_ETCD || !IS_LONG }, async (t) => {
  need('git')
  const { a, b } = await orderedPair(t)
  const c = new TestDevice(t, 'carl')
  await joinDrive(a, c)
  await c.mount()
  const devices = [a, b, c]
  t.is(await useDatabase(devices, 15), 'ok 45|45 -45 45')

  const git = (device: TestDevice, text: string) =>
    shell(text, {
      cwd: device.path('work'),
      env: {
        PATH: process.env.PATH,
        HOME: device.scratch,
        GIT_CONFIG_COUNT: '2',
        GIT_CONFIG_KEY_0: 'user.name',
        GIT_CONFIG_VALUE_0: device.name,
        GIT_CONFIG_KEY_1: 'user.email',
        GIT_CONFIG_VALUE_1: 'somebody@example.org',
      },
    })
  await shell('mkdir work && git init -q work', { cwd: a.dir })
  appendFileSync(a.path('lock'), '')
  await Promise.all(devices.map((d) => until('all have it', () => readdirSync(d.dir).includes('lock'))))
  const commits = 8
  await Promise.all(
    devices.map((device) =>
      git(
        device,
        `
    for i in $(seq ${commits}); do
      seq $i 4000 > ${device.name}-$i
      flock ../lock sh -c "git add ${device.name}-$i && git commit -qm ${device.name}-$i"
    done`,
      ),
    ),
  )
  for (const device of devices) {
    t.is(await git(device, 'git fsck --full --strict 2>&1'), '')
    t.is(await git(device, 'git log --oneline | wc -l; git status --porcelain'), `${3 * commits}\n`)
  }
  for (const device of devices) t.ok((await device.ok('fsck')).includes('no problems found'))
})
