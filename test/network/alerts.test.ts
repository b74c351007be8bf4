import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { promises as fs } from 'node:fs'
import { join } from 'node:path'
import type { Alert } from '../../lib/alerts/alert.js'
import { readNote } from '../../lib/util/note-file.js'
import { joinDrive, sameTree, TestDevice, twoDevices } from '../helpers/devices.js'
import { longTest } from '../helpers/long-test.js'
import { DFS } from '../helpers/mount.js'
import { need } from '../helpers/programs.js'
import { shell, sleep } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

/** Starts a display, a session bus and a notification daemon. `shown` returns what that daemon has displayed. */
async function desktop(t: Assert) {
  need('Xvfb', 'dbus-daemon', 'dunst', 'notify-send')
  const dir = scratchDir(t)
  const env: NodeJS.ProcessEnv = {}
  const start = (program: string, ...args: string[]) => {
    const child = spawn(program, args, {
      env: { PATH: process.env.PATH, HOME: dir, ...env },
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    t.teardown(() => child.kill(), { force: true })
    let output = ''
    child.stdout.on('data', (part: Buffer) => (output += part.toString()))
    return () => output.trim()
  }
  env.DISPLAY = `:${await until('the display runs', start('Xvfb', '-displayfd', '1', '-nolisten', 'tcp'))}`
  const bus = start('dbus-daemon', '--session', '--print-address', `--address=unix:path=${dir}/bus`)
  env.DBUS_SESSION_BUS_ADDRESS = await until('the bus runs', bus)
  const shown = start('stdbuf', '-oL', 'dunst', '-print')
  const names = 'dbus-send --print-reply --dest=org.freedesktop.DBus / org.freedesktop.DBus.ListNames'
  await until('dunst runs', async () =>
    (await shell(names, { env: { ...process.env, ...env } })).includes('Notifications'),
  )
  return { env, shown }
}

async function recorded(device: TestDevice): Promise<() => Alert[]> {
  const file = join(device.scratch, 'alerts')
  await device.ok('alerts', 'command', '--', 'tee', '-a', file)
  return () =>
    readNote(file)
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line) as Alert)
}

test('a mass deletion is shown on the desktop once, and its command undoes it', async (t) => {
  const { env, shown } = await desktop(t)
  const [a, b] = [new TestDevice(t, 'anna', env), new TestDevice(t, 'bert', { NODE_ID: '<b>bert' })]
  t.ok((await a.ok('mount', a.dir)).includes(' alerts off'))
  const alerts = await recorded(a)
  await shell(
    `mkdir -p "my 'photos" && cd my* && mkdir a b && for i in $(seq 600); do echo $i | tee a/$i > b/$i; done`,
    { cwd: a.dir },
  )
  await joinDrive(a, b)
  await b.mount()
  await sameTree(a, b)
  await shell('rm -r my*', { cwd: b.dir })
  const { advice } = await until('the command gets it', () => alerts()[0])
  await until('the desktop shows it', () => shown().includes('&lt;b&gt;bert has deleted or overwritten'))
  await shell(`dfs() { '${process.execPath}' '${DFS}' "$@"; }; ${/`(.*)`/.exec(advice!)![1]}`)
  t.is(await shell('cat my*/*/* | wc -l', { cwd: a.dir }), '1200\n')
  t.alike(
    alerts().map(({ code }) => code),
    ['mass-change'],
  )
})

// The alert is delayed on purpose. unit/alert-schedule tests that delay without waiting.
longTest('many conflicts give one alert, which a restart does not repeat', async (t) => {
  const [a, b] = await twoDevices(t)
  const alerts = await recorded(a)
  await b.unmount()
  for (const cwd of [a.dir, b.scratch]) await shell('mkdir d && for i in $(seq 100); do pwd > d/$i; done', { cwd })
  await b.ok('put', '-r', 'd', '/')
  await b.mount()
  await until('it is sent', () => alerts()[0], { limitMs: 150_000 })
  await a.unmount()
  await a.mount()
  await sleep(7000)
  t.alike(
    alerts().map(({ code, state }) => [code, state]),
    [['conflicts', 'begun']],
  )
})

test('a failing command is reported, and one in the drive is refused', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  await fs.writeFile(a.path('alert'), '#!/bin/sh\n', { mode: 0o755 })
  await fs.symlink('/bin/true', a.path('link'))
  for (const words of [[a.path('alert')], [a.path('link')], ['sh', a.path('alert')]])
    t.is((await a.dfs(['alerts', 'command', ...words])).code, 2)
  await a.ok('alerts', 'command', 'false')
  t.ok(/exit code 1/.test((await a.dfs(['alerts', 'test'])).stderr))
  await a.ok('alerts', 'command', '--', 'sh', '-c', `cat > ${a.path('received')}`)
  await a.ok('alerts', 'test')
  t.ok((await fs.readFile(a.path('received'), 'utf8')).includes('"test"'), 'a command can use the mount')

  const alerts = await recorded(a)
  for (const SERVICE_RESULT of ['success', 'signal', 'signal'])
    await a.dfs(['alerts', 'service-ended'], { env: { SERVICE_RESULT } })
  t.alike(
    alerts().map(({ code }) => code),
    ['failed'],
  )
})
