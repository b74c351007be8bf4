/**
 * The kernel's mount table decides where the drive is mounted, and other programs can change it: umount -l, bind
 * mounts, containers.
 */
import test, { type Assert } from 'brittle'
import { spawn, type ChildProcess } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Client } from '../../lib/client/client.js'
import { DFS, makeCli, type Cli } from '../helpers/cli.js'
import { isAlive, isMounted, keepingOnly } from '../helpers/mount.js'
import { must, run, sleep } from '../helpers/run.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

async function start(
  t: Assert,
): Promise<Cli & { mnt: string; client: Client; mount: (dir: string, ...options: string[]) => Promise<boolean> }> {
  const cli = makeCli(t)
  const mnt = join(cli.dir, 'mnt')
  t.teardown(
    async () => {
      await cli.dfs(['stop', '--lazy', '--no-wait'])
      while (isMounted(mnt)) if ((await run('umount', ['-l', mnt])).code !== 0) break
    },
    { force: true, order: 1 },
  )
  await cli.ok('mount', mnt)
  const client = (await Client.connect(cli.store))!
  t.teardown(() => client.close(), { force: true })
  return {
    ...cli,
    mnt,
    client,
    mount: async (dir, ...options) => (await client.mount({ dir, driver: 'kernel', options })).already,
  }
}

/** Starts a program that runs until the test ends, and waits for its first output. */
async function holder(t: Assert, command: string, ...args: string[]): Promise<ChildProcess> {
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  t.teardown(() => child.kill('SIGKILL'), { force: true })
  await new Promise((resolve) => child.stdout.once('data', resolve))
  return child
}

const places = async (client: Client) => (await client.status()).mountpoints.map(({ dir }) => dir)

test('a mount that others took away or hid is made again; files land in the drive', async (t) => {
  const { dir, mnt, client, mount, dfs } = await start(t)
  const file = join(mnt, 'f')
  writeFileSync(file, 'x')
  // These are the arguments that mount(8) passes through mount.fuse3.
  const remount = async (how: string) =>
    (await dfs(['dfs', mnt, '-o', `rw,nosuid,nodev,relatime,user_id=0,default_permissions,remount,${how}`])).code
  t.is(await remount('ro'), 0)
  await t.exception(() => writeFileSync(file, 'y'), /EROFS/)
  t.is(await codeOf(() => mount(mnt, 'rw')), 'MOUNTPOINT_BUSY', 'the daemon knows it')
  t.is(await remount('rw'), 0)
  writeFileSync(file, 'x')
  t.is(await remount('ro,unheard'), 0, 'options of /etc/fstab stay as they are')
  t.is((await dfs(['mount', '-o', 'remount,acks=1', mnt])).code, 2, 'who asks dfs is told that it cannot be')
  t.is((await dfs(['dfs', dir, '-o', 'remount,rw'])).code, 32, 'not mounted, as mount(8) says it')
  t.is(await remount('rw'), 0)
  const user = await holder(t, 'sh', '-c', 'cd "$1" && echo in && exec sleep 100', 'sh', mnt)
  await must('umount', ['-l', mnt])
  t.alike(await places(client), [], 'dfs status tells the truth')
  t.is(await mount(mnt), false)
  t.ok(existsSync(file))
  user.kill()
  await sleep(200)
  t.alike(await places(client), [mnt], 'the end of the first session is not that of the mount')

  await must('mount', ['-t', 'tmpfs', '-o', 'size=64k', 'none', mnt])
  const status = await client.status()
  t.alike([status.mountpoints, status.warnings?.length], [[], 1], status.warnings?.join('; '))
  t.is(await codeOf(() => client.unmount(mnt)), 'MOUNTPOINT_BUSY', 'it does not take away the mount of another program')
  t.ok(isMounted(mnt))
  t.is(await mount(mnt), false)
  t.ok(existsSync(file))
  await client.unmount(mnt)
  await must('umount', [mnt])
  t.ok(existsSync(file), 'the first one is to be seen again')

  const inside = join(mnt, 'sub'),
    bound = join(dir, 'bound')
  mkdirSync(inside)
  mkdirSync(bound)
  t.is(await codeOf(() => mount(inside)), 'USAGE', 'the drive within itself')
  await must('mount', ['--bind', dir, bound])
  t.teardown(() => run('umount', ['-l', bound]), { force: true, order: 0 })
  t.is(await codeOf(() => mount(join(bound, 'store/segments'))), 'USAGE', 'its store by another name')
  await must('umount', [bound])
})

test('unmount says who has the drive mounted elsewhere, and does not wait for ever', async (t) => {
  const { dir, mnt, client, dfs } = await start(t)
  const pid = client.pid
  const container = await holder(t, 'unshare', ...keepingOnly(mnt, 'sh', '-c', 'echo in; exec sleep 100'))
  const { code, stdout, stderr } = await dfs(['unmount', '--wait', '1', mnt])
  t.is(code, 0)
  t.ok(stderr.includes(`${mnt} in the mount namespace of sleep (process ${container.pid})`), stderr)
  t.ok(stdout.includes('The daemon keeps running'), stdout)
  t.absent(isMounted(mnt))
  t.ok(isAlive(pid))
  t.is(await codeOf(() => client.stop()), 'MOUNTPOINT_BUSY')

  const bound = join(dir, 'bound')
  mkdirSync(bound)
  await client.mount({ dir: mnt, driver: 'kernel', options: [] })
  await must('mount', ['--bind', mnt, bound])
  const notices: string[] = []
  const answer = await client.unmount(mnt, { waitMs: 0, onNotice: (text) => notices.push(text) })
  // Another test that creates a mount namespace at this moment gets a copy of the bind mount, and is reported too.
  const ours = [undefined, pid, process.pid, container.pid]
  const heldBy = answer.heldBy?.filter((copy) => ours.includes(copy.pid))
  t.alike({ ...answer, heldBy }, { ended: false, heldBy: [{ path: bound }] })
  t.is(notices.length, 1)
  await must('umount', [bound])
  container.kill()
  await until('the daemon has ended with the last of them', () => !isAlive(pid))
})

test('a command in other mounts than the daemon does not say that all is well', async (t) => {
  const { dir, mnt, store, client } = await start(t)
  const other = join(dir, 'other')
  const said = await run('unshare', keepingOnly(mnt, process.execPath, DFS, 'mount', other), {
    env: { PATH: process.env.PATH, HOME: dir, DFS_STORE: store, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1' },
  })
  t.is(said.code, 1)
  t.ok(/namespace/.test(said.stderr), said.stderr)
  t.alike(await places(client), [mnt])
})
