/** The kernel's mount table decides what is mounted. Also tests which folders can be mount points. */
import test, { type Assert } from 'brittle'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { opendir } from 'node:fs/promises'
import { join } from 'node:path'
import { DaemonLog } from '../../lib/service/log.js'
import { Mounts, type Mounted, type Mounter, type Place } from '../../lib/service/mounts.js'
import { filesIn, refuseStore } from '../../mount/hidden.js'
import { lackingOptions } from '../../mount/options.js'
import { parseMountinfo } from '../../mount/table.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { aliasesOf, mountOf, parseMountTable } from '../../lib/util/mount-table.js'

/** Fake mounts that the test can remove or cover, as other programs do. */
class Table implements Mounter {
  readonly made: { place: Place; end: () => void; busy: boolean }[] = []

  async mount(): Promise<Mounted> {
    let end!: () => void
    const closed = new Promise<void>((resolve) => (end = resolve))
    const one = { place: { state: 'here', isReadOnly: false } as Place, end, busy: false }
    this.made.push(one)
    return {
      closed,
      hidden: { names: [], count: 0 },
      abandon() {},
      abort: end,
      place: async () => one.place,
      unmount: async () => {
        if (one.place.state === 'covered') throw Object.assign(new Error('covered'), { code: 'EBUSY' })
        one.place = { state: 'gone' }
        if (!one.busy) end()
      },
    }
  }

  async holders() {
    return []
  }
  lacking = (had: { options: string[] }, wanted: { options: string[] }, isReadOnly?: boolean) =>
    lackingOptions(had.options, wanted.options, isReadOnly)
}

function start(t: Assert) {
  const table = new Table()
  const log = new DaemonLog(join(scratchDir(t), 'log'))
  t.teardown(() => log.close(), { force: true })
  const mounts = new Mounts({ mounter: table, log, onChange() {} })
  const mount = async (...options: string[]) => (await mounts.mount({ dir: '/d', driver: 'kernel', options })).already
  return { table, mounts, mount }
}

test('where nothing is mounted any more it mounts again, whoever took it away', async (t) => {
  const { table, mounts, mount } = start(t)
  t.is(await mount(), false)
  t.is(await mount(), true)
  table.made[0].place = { state: 'gone' } // umount -l, and a program still has a file open
  await mounts.look()
  t.alike(mounts.places, [])
  t.is(await mount(), false)
  t.alike(mounts.places, [{ dir: '/d', driver: 'kernel' }])
  table.made[0].end()
  await mounts.all().at(-1)!.over
  t.alike(mounts.places, [{ dir: '/d', driver: 'kernel' }], 'the end of the first is not that of the second')
  t.is(await mount(), true)
})

test('what hides the drive is told, and mounting puts it on top', async (t) => {
  const { table, mounts, mount } = start(t)
  await mount()
  table.made[0].place = { state: 'covered', by: 'tmpfs on /d' }
  await mounts.look()
  t.alike(mounts.places, [])
  t.ok(/tmpfs on \/d/.test(mounts.warnings.all.join()), mounts.warnings.all.join())
  t.is(await mount(), false)
  await mounts.look()
  t.alike(mounts.warnings.all, [])
  await mounts.unmount('/d', { lazy: false })
  t.is(
    await codeOf(() => mounts.unmount('/d', { lazy: false })),
    'MOUNTPOINT_BUSY',
    'the other mount is not ours to take away',
  )
})

test('a mount that is taken away lazily is waited for by nobody', async (t) => {
  const { table, mounts, mount } = start(t)
  await mount()
  table.made[0].busy = true
  const over = mounts.unmounted('/d')
  await mounts.unmount('/d', { lazy: true })
  await over
  t.is(mounts.size, 1, 'its session goes on')
  t.is(await codeOf(() => mounts.unmount('/d', { lazy: false })), 'NOT_MOUNTED')
})

test('options of a second mount hold already, or are refused', async (t) => {
  const { table, mount } = start(t)
  await mount('acks=1', 'noexec')
  for (const same of [[], ['acks=1'], ['noexec', 'rw'], ['ro,rw']]) t.is(await mount(...same), true, same.join())
  for (const other of ['ro', 'acks=2', 'exec', 'timeout=5', 'allow_other,ro', 'idmap=off'])
    t.is(await codeOf(() => mount(other)), 'MOUNTPOINT_BUSY', other)
  t.is(await codeOf(() => mount('nonsense')), 'USAGE')
  table.made[0].place = { state: 'here', isReadOnly: true } // mount -o remount,ro
  t.is(await mount('ro'), true)
  t.is(await codeOf(() => mount('rw')), 'MOUNTPOINT_BUSY')
})

test('the table is read as the kernel walks it', (t) => {
  const line = (id: number, parent: number, device: string, path: string, type = 'tmpfs', optional = '') =>
    `${id} ${parent} ${device} / ${path} rw,relatime ${optional}- ${type} none rw`
  const at = (path: string, ...lines: string[]) =>
    mountOf(parseMountinfo([line(1, 0, '8:1', '/', 'ext4'), ...lines].join('\n')), path)?.device
  const drive = line(5, 1, '0:41', '/mnt/my\\040drive', 'fuse.dfs', 'shared:7 master:2 ')
  t.is(at('/mnt/my drive/x', drive), '0:41')
  t.is(at('/mnt/my drives', drive), '8:1')
  t.is(at('/mnt/my drive', drive, line(6, 5, '0:42', '/mnt/my\\040drive')), '0:42', 'another on it')
  t.is(at('/mnt/my drive', line(6, 5, '0:42', '/mnt/my\\040drive'), drive), '0:42', 'in whatever order')
  t.is(at('/mnt/my drive', drive, line(6, 1, '0:43', '/mnt')), '0:43', 'another on the folder above')
})

test('what a mount hides: files of the folder, not those of desktops', async (t) => {
  const dir = scratchDir(t)
  for (const name of ['.DS_Store', '.directory', 'Thumbs.db', '.Trash-1000']) writeFileSync(join(dir, name), '')
  t.alike(await filesIn(await opendir(dir)), { names: [], count: 0 })
  for (let i = 9; i > 0; i--) writeFileSync(join(dir, `f${i}`), '')
  t.alike(await filesIn(await opendir(dir)), { names: ['f1', 'f2', 'f3', 'f4', 'f5'], count: 9 })
  t.alike(await filesIn(undefined), { names: [], count: 0 })
})

test('a mount neither holds nor lies in its own store, by whatever name', async (t) => {
  const dir = scratchDir(t)
  const store = join(dir, 'home/data/store')
  mkdirSync(join(store, 'segments'), { recursive: true })
  mkdirSync(join(dir, 'home/drive'))
  symlinkSync(join(dir, 'home'), join(dir, 'link'))
  for (const kept of [store, join(dir, 'link/data/store')]) {
    for (const bad of ['home', 'home/data', 'home/data/store', 'home/data/store/segments', 'home/data/store/new'])
      t.is(await codeOf(() => refuseStore(join(dir, bad), kept)), 'USAGE', bad)
    for (const good of ['home/drive', 'home/data/store2', 'home/new'])
      t.is(await codeOf(() => refuseStore(join(dir, good), kept)), 'none', good)
  }
  t.is(await codeOf(() => refuseStore(join(dir, 'home'), join(dir, 'home/no/store/yet'))), 'USAGE')
})

test('a bind mount gives a file a second path', (t) => {
  const table = parseMountTable(`1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 8:1 /home/sync/in /mnt/bound rw - ext4 /dev/sda1 rw
3 1 8:2 / /mnt/other rw - ext4 /dev/sda2 rw
4 1 8:1 /mnt/other/hidden /srv rw - ext4 /dev/sda1 rw`)
  t.alike(aliasesOf(table, '/mnt/bound/a'), ['/mnt/bound/a', '/home/sync/in/a'])
  t.alike(aliasesOf(table, '/home/sync/in'), ['/home/sync/in', '/mnt/bound'])
  t.alike(aliasesOf(table, '/mnt/other/a'), ['/mnt/other/a'])
  t.alike(aliasesOf(table, '/srv/a'), ['/srv/a'], 'another mount covers its second path')
})
