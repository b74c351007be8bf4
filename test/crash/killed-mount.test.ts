/**
 * When a daemon is killed while one of its threads is blocked in the kernel, the daemon, its mount and the programs
 * that use it must not hang.
 */
import test, { type Assert } from 'brittle'
import { spawn, type ChildProcess } from 'node:child_process'
import { chmodSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { abortDead, connectionOf } from '../../mount/kernel/connection.js'
import { mounts } from '../../mount/table.js'
import { ended, inUserland, mountInChild, mountpoint } from '../helpers/memmount.js'
import { isAlive, kill } from '../helpers/mount.js'
import { must, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { mountOf } from '../../lib/util/mount-table.js'

const NOBODY = 65534

/** Creates a mount whose daemon has a thread blocked on a page, and starts the program that holds that page. */
async function stuck(
  t: Assert,
  prefix: string[] = [],
): Promise<{ dir: string; daemon: number; guard: number; connection: number; reader: ChildProcess }> {
  const dir = await mountpoint(t)
  chmodSync(dir, 0o777)
  const [command, ...args] = [
    ...prefix,
    process.execPath,
    fileURLToPath(new URL('../helpers/stuck-child.js', import.meta.url)),
    dir,
  ]
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'inherit'], cwd: '/' })
  let said = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => (said += text))
  await until('it is mounted', () => said.includes('mounted'))
  const connection = connectionOf(mountOf(await mounts(child.pid), dir)!.device)
  // Leave no hung process behind, even if the test fails.
  t.teardown(
    async () => {
      child.kill('SIGKILL')
      while (isAlive(child.pid!)) await abortDead(connection)
    },
    { force: true, order: 1 },
  )
  const [reads, ...never] = [...prefix, 'cat', join(dir, 'never')]
  const reader = spawn(reads, never, { stdio: 'ignore', cwd: '/' })
  await until('it is stuck', () => said.includes('stuck'))
  const [guard] = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').trim().split(' ').map(Number)
  return { dir, daemon: child.pid!, guard: guard, connection, reader }
}

function otherThreads(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`).filter((id) => id !== String(pid))
  } catch {
    return []
  }
}

for (const who of ['root', 'an ordinary user']) {
  test(`the mount of ${who} ends with its daemon, and so do the programs that wait there`, async (t) => {
    const userland = who === 'root' ? undefined : await inUserland(t)
    // Mount fusectl, as systemd does.
    if (userland)
      await must(userland.root[0], [
        ...userland.root.slice(1),
        'mount',
        '-t',
        'fusectl',
        'none',
        '/sys/fs/fuse/connections',
      ])
    const { daemon, reader } = await stuck(t, userland?.as(NOBODY))
    kill(daemon)
    while (isAlive(daemon)) await sleep(10)
    await ended(reader, 'SIGTERM')
    t.pass()
  })
}

test('a daemon that aborts its session can mount again, and the programs that waited there end', async (t) => {
  const { dir, daemon, reader } = await stuck(t)
  kill(daemon, 'SIGUSR2')
  t.is((await mountInChild(t, dir)).said, 'mounted')
  t.ok(isAlive(daemon))
  await ended(reader, 'SIGTERM')
})

test('where nobody saw to that, it holds nothing but its mount, which the next one on the folder ends', async (t) => {
  const { dir, daemon, guard, connection, reader } = await stuck(t)
  t.is(await abortDead(connection), false, 'who lives is left alone')
  kill(guard)
  while (isAlive(guard)) await sleep(10)
  kill(daemon)
  while (otherThreads(daemon).length > 1) await sleep(10)
  await sleep(300)
  // Linux 7.3 ends the blocked thread too. Older kernels leave it behind.
  const [left] = otherThreads(daemon)
  if (left) t.is(readdirSync(`/proc/${daemon}/task/${left}/fd`).length, 1, 'it holds /dev/fuse alone')
  else t.comment('this kernel has ended the blocked thread')
  t.is((await mountInChild(t, dir)).said, 'mounted')
  t.absent(isAlive(daemon))
  await ended(reader, 'SIGTERM')
})
