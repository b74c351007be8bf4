/** The calls that raise inotify events stay on the mount, and do not keep it from ending. */
import test, { type Assert } from 'brittle'
import { chmodSync, chownSync, existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Client } from '../../lib/client/client.js'
import { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { CALL_KINDS, type ReplayCall, type Route } from '../../mount/events/replay.js'
import { operationsOf } from '../../mount/router.js'
import { mountKernel, type KernelMount } from '../../mount/kernel/mount.js'
import { parseMountOptions } from '../../mount/options.js'
import { DFS } from '../helpers/cli.js'
import { asNobody, mountpoint } from '../helpers/memmount.js'
import { need } from '../helpers/programs.js'
import { must, run, shell } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { Skipped } from '../helpers/skipped.js'
import { until } from '../helpers/until.js'
import { Watching } from '../helpers/watching.js'
import { kill } from '../helpers/mount.js'

const NOBODY = 65534

async function opened(t: Assert): Promise<Drive> {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { force: true, order: -1 })
  return drive
}

async function mounted(t: Assert, drive: Drive, text = ''): Promise<KernelMount> {
  const options = parseMountOptions(text)
  const mount = await mountKernel({ dir: await mountpoint(t), operations: operationsOf(drive, options), options })
  t.teardown(() => mount.unmount({ lazy: true }).then(() => mount.closed), { force: true, order: -2 })
  return mount
}

const stateOf = (dir: string): Promise<string> => shell(`cd ${dir}; find . -printf '%p %y %s %T@ %C@\\n' | sort`)

function eventThreads(pid: number): number {
  const names = readdirSync(`/proc/${pid}/task`).map((id) => readFileSync(`/proc/${pid}/task/${id}/comm`, 'utf8'))
  return names.filter((name) => name === 'dfs-events\n').length
}

test('no replayed call changes the drive, or anything outside the mount', async (t) => {
  const drive = await opened(t)
  const outside = scratchDir(t)
  const fill = (dir: string): Promise<string> => shell(`cd ${dir}; mkdir dir; echo 1 > file`)
  await fill(outside)
  const { dir, notifier } = await mounted(t, drive)
  await fill(dir)
  await shell(`cd ${dir}; ln -s ${outside} link; ln -s ${outside}/file to-file; mkdir inner; touch bound`)
  await shell(`cd ${dir}; mount --bind ${outside} inner; mount --bind ${outside}/file bound`)
  await drive.sync()

  /** Makes every kind of call on the real names in a folder. */
  const replayAll = async (folder: string[], names = ['file', 'dir', 'free']): Promise<void> => {
    const to = (name: string): Route => [...folder, name].map((part) => ({ dir: ROOT_INO, name: Buffer.from(part) }))
    for (const kind of CALL_KINDS) {
      for (const name of names) {
        const call: ReplayCall = { kind, route: to(name), target: to('other') }
        await notifier.replayer!.replay(call, () => {})
      }
    }
  }
  const before = await stateOf(outside)
  const inDrive = await stateOf(dir)
  for (const folder of [['link'], ['inner'], ['..', '..', ...outside.split('/')]]) await replayAll(folder)
  await replayAll([], ['file', 'dir', 'free', 'to-file', 'bound', 'link/file', join(outside, 'file')])
  t.is(await stateOf(outside), before, 'symlinks and inner mounts are not followed')
  t.is(await stateOf(dir), inDrive, 'the drive is unchanged')

  await shell(`umount ${dir}/inner ${dir}/bound; mount --bind ${outside} ${dir}`)
  await replayAll([])
  await shell(`umount ${dir}`)
  t.is(await stateOf(outside), before, 'a mount that covers the drive is left alone')
})

test('no replayed call opens a program for writing, which would keep it from starting', async (t) => {
  const { dir, notifier } = await mounted(t, await opened(t))
  await shell(`cd ${dir}; echo 1 >text; cp /bin/true program`)
  const replay = (kind: ReplayCall['kind'], name: string) =>
    notifier.replayer!.replay({ kind, route: [{ dir: ROOT_INO, name: Buffer.from(name) }] }, () => {})
  for (const kind of ['write', 'close'] as const)
    t.alike([await replay(kind, 'text'), await replay(kind, 'program')], [{ state: 'done' }, { state: 'failed' }])
})

test('a second mount is told of changes, unless it has the option noevents', async (t) => {
  need('inotifywait')
  const drive = await opened(t)
  const [first, second, silent] = [
    await mounted(t, drive),
    await mounted(t, drive),
    await mounted(t, drive, 'noevents'),
  ]
  const watching = await Watching.inotify(t, [second.dir, silent.dir])
  await shell(`cd ${first.dir}; echo 1 > f; mv f g; rm g; mkdir end`)
  const events = await watching.before(`${second.dir}/end`)
  const names = events.filter((line) => /CREATE|MOVED|DELETE/.test(line)).map((line) => line.replace(second.dir, ''))
  t.alike(names, ['CREATE /f', 'MOVED_FROM /f', 'MOVED_TO /g', 'DELETE /g'])
  await shell(`mkdir ${silent.dir}/own`)
  t.absent((await watching.before(`${silent.dir}/own`)).some((line) => line.includes(silent.dir)))
})

test('a program that polls a name does not keep its events from others', async (t) => {
  need('inotifywait')
  const drive = await opened(t)
  const { dir } = await mounted(t, drive)
  const watching = await Watching.inotify(t, [dir])
  await new Watching(t, ['sh', '-c', `echo polling; while :; do [ -e ${dir}/name ]; done`]).before('polling')
  for (let i = 0; i < 10; i++) {
    await drive.mkdir('/name')
    await drive.rename('/name', '/other')
    await drive.rename('/other', '/name')
    await drive.rm('/name', { recursive: true })
  }
  await drive.mkdir('/end')
  const round = ['CREATE', 'MOVED_FROM', 'MOVED_TO', 'MOVED_FROM', 'MOVED_TO', 'DELETE']
  const events = (await watching.before('/end')).map((line) => line.split(',')[0])
  t.alike(events, Array.from({ length: 10 }, () => round).flat())
})

test('in a flood, a watched folder gets all its events, and the others are skipped', async (t) => {
  need('inotifywait')
  const drive = await opened(t)
  const { dir, notifier } = await mounted(t, drive)
  await shell(`cd ${dir}; mkdir watched listed`)
  const watching = await Watching.inotify(t, [join(dir, 'watched')])
  const replayer = notifier.replayer!
  const { nodes, calls: cost } = await replayer.scanWatches()
  if (!nodes) throw new Skipped('other processes cannot be inspected here')
  const replay = replayer.replay.bind(replayer)
  let calls = 0
  replayer.replay = (...args) => (calls++, replay(...args))
  const count = Math.max(1000, Math.ceil(cost))
  for (let i = 0; i < count; i++) await drive.symlink('target', `/${i % 10 === 0 ? 'watched' : 'listed'}/${i}`)
  await drive.mkdir('/watched/end')
  t.is((await watching.before('/end')).length, Math.ceil(count / 10))
  t.ok(calls < count / 2, `${calls} calls for ${count} changes`)
})

test('an ordinary user gets events, and can unmount or kill the daemon in the middle of them', async (t) => {
  need('inotifywait', 'fusermount3', 'unshare')
  const prefix = await asNobody(t)
  const scratch = scratchDir(t)
  const home = join(scratch, 'home')
  const [dir, store] = [join(home, 'mnt'), join(home, 'store')]
  chmodSync(scratch, 0o755)
  mkdirSync(home)
  chownSync(home, NOBODY, NOBODY)
  const options = {
    cwd: '/',
    env: { PATH: process.env.PATH, DFS_STORE: store, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', HOME: home },
  }
  const asUser = (...command: string[]): Promise<string> => must(prefix[0], [...prefix.slice(1), ...command], options)
  t.teardown(() => run(prefix[0], [...prefix.slice(1), process.execPath, DFS, 'stop', '--lazy'], options), {
    force: true,
  })

  /** Mounts the drive, and returns once the events for many new files have begun. */
  async function flood(round: string): Promise<Client> {
    await asUser(process.execPath, DFS, 'mount', dir)
    const client = (await Client.connect(store))!
    t.teardown(() => client.close(), { force: true })
    t.is(eventThreads(client.pid), 0, 'the thread starts with the first event')
    const watching = await Watching.inotify(t, [dir], prefix)
    for (const [name, mode, uid] of [
      [`${round}-read-only`, 0o444, NOBODY],
      [`${round}-foreign`, 0o644, 1234],
    ] as const) {
      await client.fs.writeFile(`/${name}`, '1', { mode })
      await client.chown(`/${name}`, uid, uid)
      await watching.before(`ATTRIB ${dir}/${name}`)
      await asUser('cat', join(dir, name))
      await client.fs.appendFile(`/${name}`, '2')
      await watching.before(`CLOSE_WRITE,CLOSE ${dir}/${name}`)
      t.is(await asUser('cat', join(dir, name)), '12', 'the user need not be allowed to write a file')
    }
    const file = { mode: 0o644, atimeMs: 1, mtimeMs: 1, data: Buffer.from('1') }
    for (let batch = 0; batch < 10; batch++) {
      const names = Array.from({ length: 100 }, (_, i) => Buffer.from(`${round}-${batch}-${i}`))
      await client.makeFiles(
        '/',
        names.map((name) => ({ ...file, name })),
      )
    }
    await watching.before(`CLOSE_WRITE,CLOSE ${dir}/`)
    return client
  }

  const killed = await flood('killed')
  kill(killed.pid)
  const threads = (): number => (existsSync(`/proc/${killed.pid}`) ? readdirSync(`/proc/${killed.pid}/task`).length : 0)
  await until('no thread of the killed daemon is left', () => threads() <= 1)

  const client = await flood('unmounted')
  await client.unmount(dir)
  await client.closed
  t.is(await asUser('ls', '-A', dir), '', 'nothing was created below the mount')
})
