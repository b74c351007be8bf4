/** The reader of dfs's output may stop reading or exit. Daemons keep running, commands end, and both obey signals. */
import test, { type Assert } from 'brittle'
import { spawn, type ChildProcess } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { DFS, makeCli, type Cli } from '../helpers/cli.js'
import { longTest } from '../helpers/long-test.js'
import { need } from '../helpers/programs.js'
import { run, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'

/** How long CPU use is measured. A busy loop would use all of this time. */
const WATCH_MS = 1000

/**
 * Runs a command with its output on a pipe or terminal. After the first line, the reader either closes it (`gone`) or
 * stops reading and fills it (`full`). With `session`, the terminal is the command's controlling terminal, so the
 * command gets SIGHUP on hangup. The script prints the command's process id and exits with its exit code.
 */
const SCRIPT = `
import fcntl, os, pty, subprocess, sys, termios
kind, state, *command = sys.argv[1:]
reader, writer = os.pipe() if kind == 'pipe' else pty.openpty()
def own_terminal():
    os.setsid()
    fcntl.ioctl(writer, termios.TIOCSCTTY, 0)
child = subprocess.Popen(command, stdin=writer if kind == 'session' else subprocess.DEVNULL, stdout=writer, stderr=writer, preexec_fn=own_terminal if kind == 'session' else None)
print(child.pid, flush=True)
while b'\\n' not in os.read(reader, 1): pass
if state == 'full':
    filler = os.open('/proc/self/fd/%d' % writer, os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY)
    for size in (4096, 1):
        try:
            while True: os.write(filler, b'x' * size)
        except BlockingIOError: pass
os.close(writer)
if state == 'gone': os.close(reader)
print('so', flush=True)
code = child.wait()
sys.exit(code if code >= 0 else 128 - code)
`

/** Runs dfs under SCRIPT and returns the process id of dfs. The process is killed when the test ends. */
async function unread(
  t: Assert,
  cli: Cli,
  kind: 'pipe' | 'tty' | 'session',
  state: 'gone' | 'full',
  args: string[],
): Promise<{ pid: number; ended: Promise<number | null> }> {
  need('python3')
  const child: ChildProcess = spawn('python3', ['-c', SCRIPT, kind, state, process.execPath, DFS, ...args], {
    cwd: cli.dir,
    env: { PATH: process.env.PATH, HOME: cli.dir, DFS_STORE: cli.store, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1' },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const ended = new Promise<number | null>((resolve) => child.once('exit', resolve))
  let said = ''
  child.stdout!.on('data', (part: Buffer) => (said += part.toString()))
  t.teardown(
    async () => {
      const pid = Number.parseInt(said, 10)
      if (child.exitCode === null && pid > 0) process.kill(pid, 'SIGKILL')
      await ended
    },
    { force: true, order: 1 },
  )
  await until('the command has started', () => said.includes('so') || child.exitCode !== null)
  return { pid: Number.parseInt(said, 10), ended }
}

function cpuMs(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'latin1').split(') ')[1].split(' ')
  return (Number(fields[11]) + Number(fields[12])) * 10
}

const isMounted = (dir: string) => readFileSync('/proc/self/mountinfo', 'latin1').includes(` ${dir} `)

for (const [declare, kind, state, args] of [
  [test, 'pipe', 'gone', ['serve']],
  [test, 'pipe', 'full', ['serve', '--no-fork']],
  [longTest, 'tty', 'gone', ['serve', '--no-fork']],
  [test, 'tty', 'full', ['serve']],
  [longTest, 'pipe', 'gone', ['mount', '-f']],
  [test, 'tty', 'gone', ['mount', '-f']],
] as const) {
  declare(`dfs ${args.join(' ')} with a ${kind} that is ${state} goes on, and ends on SIGTERM`, async (t) => {
    const cli = makeCli(t)
    const mnt = join(cli.dir, 'mnt'),
      other = join(cli.dir, 'other')
    t.teardown(() => cli.dfs(['stop', '--lazy']), { force: true })
    await cli.ok('create')
    const { pid, ended } = await unread(t, cli, kind, state, args[0] === 'mount' ? [...args, mnt] : [...args])
    // Make the daemon write more output.
    await cli.ok('mount', other)
    await cli.ok('unmount', other)
    const daemon = Number(readFileSync(join(cli.store, 'lock.pid'), 'utf8'))
    const pids = [...new Set([pid, daemon])]
    const used = () => pids.reduce((sum, p) => sum + cpuMs(p), 0)
    // The daemon may still be loading code or collecting garbage. Only a busy loop never comes to rest.
    await until('the processes are idle', async () => {
      const before = used()
      await sleep(WATCH_MS)
      return used() - before < WATCH_MS / 10
    })
    if (args[0] === 'mount') t.ok(isMounted(mnt))
    process.kill(pid, 'SIGTERM')
    t.ok([0, 143].includes((await ended)!))
    t.absent(isMounted(mnt))
    t.absent(existsSync(join(cli.store, 'control.sock')), 'in order')
  })
}

test('the end of its terminal ends a daemon in the foreground, in order', async (t) => {
  const cli = makeCli(t)
  const mnt = join(cli.dir, 'mnt')
  t.teardown(() => cli.dfs(['stop', '--lazy']), { force: true })
  // For a new drive, the first line would be the question about a passphrase.
  await cli.ok('create')
  const { ended } = await unread(t, cli, 'session', 'gone', ['mount', '-f', mnt])
  t.is(await ended, 143)
  // The hangup may have reached the command while the daemon was still starting.
  await until('the daemon has ended', () => !existsSync(join(cli.store, 'control.sock')) && !isMounted(mnt))
})

longTest('a hangup at the question about a passphrase counts as an interruption', async (t) => {
  for (let n = 0; n < 10; n++) {
    const cli = makeCli(t)
    const { ended } = await unread(t, cli, 'session', 'gone', ['mount', '-f', join(cli.dir, 'mnt')])
    t.ok([130, 143].includes((await ended)!))
  }
})

test('a private DHT goes on when its address was read, and ends on SIGTERM', async (t) => {
  const cli = makeCli(t)
  const { pid, ended } = await unread(t, cli, 'pipe', 'gone', ['bootstrap', '--host', '127.0.0.1', '--port', '49837'])
  await sleep(300)
  process.kill(pid, 'SIGTERM')
  t.is(await ended, 0)
})

test('a command ends with its reader, and says what it could not write', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.dfs(['put', '-', '/f'], { input: Buffer.alloc(2_000_000, 'line\n') })
  const sh = async (script: string) =>
    (
      await run('/bin/bash', ['-c', script, process.execPath, DFS], {
        cwd: cli.dir,
        env: { PATH: process.env.PATH, HOME: cli.dir, DFS_STORE: cli.store },
      })
    ).stdout.trim()
  t.is(await sh('"$0" "$1" cat /f | head -n 1; echo ${PIPESTATUS[0]}'), 'line\n141')
  t.is(await sh('"$0" "$1" get /f - | head -n 1; echo ${PIPESTATUS[0]}'), 'line\n141')
  t.is(await sh('"$0" "$1" rm /none 2>&1 >/dev/null | true; echo ${PIPESTATUS[0]}'), '3', 'nobody is told why')
  t.is(
    await sh('"$0" "$1" ls / 2>&1 >/dev/full'),
    'dfs: cannot write to standard output (ENOSPC); free some space',
    'never silently cut short',
  )
  t.is(await sh('"$0" "$1" ls / >/dev/full 2>&1; echo $?'), '1')
  const stuck = await unread(t, cli, 'pipe', 'full', ['cat', '/f'])
  process.kill(stuck.pid, 'SIGTERM')
  t.is(await stuck.ended, 143, 'also while nobody reads')
})
