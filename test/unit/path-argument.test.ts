import test from 'brittle'
import { escaped, pathOf } from '../../bin/arguments.js'
import { mountOf, parseMountTable } from '../../lib/util/mount-table.js'
import { makeCli } from '../helpers/cli.js'
import { run } from '../helpers/run.js'

const TABLE = parseMountTable(`\
28 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
46 28 0:41 / /mnt/my\\040drive rw,nosuid - fuse.dfs dfs rw
47 46 0:50 / /mnt/my\\040drive/photos/tmp rw - tmpfs tmpfs rw
48 28 0:41 /photos/a /srv/a rw shared:3 master:2 - fuse.dfs dfs rw
50 28 0:61 / /data/x rw - tmpfs tmpfs rw
51 28 0:300 / /data rw - fuse.dfs dfs rw
`)

test('a path lies on the mount that the kernel reaches', (t) => {
  const at = (path: string) => mountOf(TABLE, path)?.id
  t.alike(
    ['/', '/mnt', '/mnt/my drive', '/mnt/my drive/x', '/mnt/my drives', '/mnt/my drive/photos/tmp/y', '/srv/a'].map(at),
    [28, 28, 46, 46, 28, 47, 48],
  )
  t.is(at('/data/x'), 51, 'what was mounted below a later mount is hidden')
  t.alike(TABLE.map((m) => m.device).slice(0, 2), [0x801, 41])
  t.is(TABLE.at(-1)!.device, 0x10002c, 'as makedev(3): 300 does not fit a byte')
  t.alike([TABLE[3].root, TABLE[3].type], ['/photos/a', 'fuse.dfs'])
  // In a chroot the table has no '/'.
  t.is(mountOf(TABLE.slice(1), '/elsewhere'), undefined)
  t.is(mountOf(TABLE.slice(1), '/srv/a/b')?.id, 48)
})

test('arguments keep bytes that are not UTF-8', async (t) => {
  const names = ['plain', 'für 😀', '\ufffd', ''].map((name) => Buffer.from(name))
  for (const bytes of [
    ...names,
    Buffer.from([0xff]),
    Buffer.from([0x61, 0xc3, 0x28, 0xe2, 0x82, 0x62, 0xf0, 0x9f, 0x98]),
    Buffer.from([0xed, 0xa0, 0x80, 0xc0, 0xaf]),
  ]) {
    t.alike(Buffer.from(pathOf(escaped(bytes))), bytes, bytes.toString('hex'))
  }
  for (const name of names) t.is(typeof pathOf(escaped(name)), 'string')
  const cli = makeCli(t)
  await cli.ok('create')
  const script = `printf one | "$0" "$1" put - "$(printf '/\\377')" && printf two | "$0" "$1" put - "$(printf '/\\376')" &&
    "$0" "$1" mv "$(printf '/\\377')" "$(printf '/\\375')" && "$0" "$1" cat "$(printf '/\\375')" "$(printf '/\\376')" && "$0" "$1" ls | od -An -tx1`
  const { stdout, stderr } = await run(
    '/bin/sh',
    ['-c', script, process.execPath, new URL('../../bin/dfs.js', import.meta.url).pathname],
    { cwd: cli.dir, env: { PATH: process.env.PATH, HOME: cli.dir, DFS_STORE: cli.store } },
  )
  t.is(stdout.trim(), 'onetwo fd 0a fe 0a', stderr)
})
