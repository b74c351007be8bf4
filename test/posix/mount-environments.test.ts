/** Mounting, and coming back after a crash, in containers, as an ordinary user and on automount points. */
import test from 'brittle'
import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Client } from '../../lib/client/client.js'
import { TestDevice } from '../helpers/devices.js'
import { restarted, save } from '../helpers/faulty.js'
import { DFS, isMounted } from '../helpers/mount.js'
import { Machine, USER, whyNoMachine } from '../helpers/systemd.js'
import { until } from '../helpers/until.js'
import { open } from 'node:fs/promises'

const missing = await whyNoMachine()
if (missing !== undefined) console.log(`# skipped: no systemd of its own can be booted here: ${missing}`)
const OPTIONS = { skip: missing !== undefined }

async function boot(t: Parameters<typeof Machine.boot>[0], as: number) {
  const machine = await Machine.boot(t)
  chmodSync(machine.dir, 0o755)
  chownSync(machine.home, as, as)
  const [store, mnt] = [join(machine.home, 'store'), join(machine.home, 'mnt')]
  const env = { DFS_STORE: store, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', NODE: process.execPath, DFS, MNT: mnt }
  const sh = (script: string) => machine.must(['sh', '-ec', `dfs() { "$NODE" "$DFS" "$@"; }; ${script}`], { as, env })
  return { machine, sh }
}

test('root can mount where no temporary folder is writable', OPTIONS, async (t) => {
  const { sh } = await boot(t, 0)
  const said = await sh(`
    mkdir -p /var/read-only /dev/shm
    for dir in /var/read-only /dev/shm /run /sys/fs/fuse/connections; do mount -n -t tmpfs -o ro none $dir; done
    TMPDIR=/var/read-only dfs --quiet mount "$MNT"
    echo text >"$MNT/file"; dfs cat /file; umount -n /run`)
  t.is(said, 'text\n')
})

test("an ordinary user's drive comes back after kill -9", OPTIONS, async (t) => {
  const { sh } = await boot(t, USER.id)
  const pid = await sh(
    'dfs --quiet mount -o noexec "$MNT"; echo text >"$MNT/file"; dfs --quiet sync; cat "$DFS_STORE/lock.pid"',
  )
  await sh(`kill -9 ${pid}`)
  await until('another daemon runs', async () => (await sh('cat "$DFS_STORE/lock.pid"')) !== pid)
  t.is(await until('the drive is back', () => sh('cat "$MNT/file"')), 'text\n')
  t.is(await sh('grep -c " $MNT .*noexec" /proc/self/mountinfo'), '1\n')
})

test('a refusal by AppArmor is explained', OPTIONS, async (t) => {
  const { machine, sh } = await boot(t, USER.id)
  // A test cannot load a profile into the kernel, so this prints what fusermount3 does under Ubuntu's.
  const helper = '#!/bin/sh\necho "fusermount3: mount failed: Permission denied" >&2; exit 1\n'
  writeFileSync(join(machine.home, 'fusermount3'), helper, { mode: 0o755 })
  const mount = () => sh('PATH=${MNT%/*}:$PATH; dfs mount "$MNT" 2>&1 || true')
  t.ok(/Permission denied; choose a folder/.test(await mount()))
  mkdirSync(join(machine.dir, 'etc/apparmor.d'), { mode: 0o755 })
  writeFileSync(join(machine.dir, 'etc/apparmor.d/fusermount3'), '')
  t.ok(/AppArmor/.test(await mount()))
})

test('a daemon mounts on the descriptor of a mount helper, and comes back without it', OPTIONS, async (t) => {
  const a = new TestDevice(t, 'anna')
  const first = join(a.scratch, 'first')
  await a.ok('mount', first)
  const [client, folder] = [(await Client.connect(a.store))!, await open(a.dir)]
  await client.mount({ dir: a.dir, driver: 'kernel', options: [], via: `/proc/${process.pid}/fd/${folder.fd}` })
  await Promise.all([client.close(), folder.close(), a.ok('unmount', first)])
  t.ok(isMounted(a.dir))
  process.kill(client.pid, 'SIGKILL')
  await restarted(a, client.pid)
  await save(a.path('file'), 'text')
  t.is(await a.ok('cat', '/file'), 'text')
})
