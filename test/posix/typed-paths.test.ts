import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import * as fs from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { readBackend } from '../../bin/backend-option.js'
import { mounterOf } from '../../bin/mounter.js'
import { Drive } from '../../lib/drive.js'
import { prepareJoin } from '../../lib/join/join.js'
import { MARKER } from '../../lib/store/backends/confined-folder.js'
import { makeCli } from '../helpers/cli.js'
import { scratchDir } from '../helpers/scratch.js'
import { write } from '../helpers/storing.js'

test('--store that names a file is refused with the cause', async (t) => {
  const cli = makeCli(t)
  writeFileSync(cli.store, '')
  for (const [wanted, ...args] of [
    [1, 'create'],
    [1, 'mount', 'drive'],
    [3, 'ls'],
  ] as const) {
    const [code, message] = await cli.fails(...args)
    t.is(code, wanted, args[0])
    t.ok(message.includes('is a file, not a folder'), message)
  }
  t.absent(existsSync(join(cli.dir, 'drive')))
})

test('chain settings are read as Windows saves them, from a path with ~', async (t) => {
  const cli = makeCli(t)
  const text = '\ufeff{ "NumCoinsPerFileCreate": 7 }\r\n'
  for (const encoding of ['utf8', 'utf16le'] as const) {
    writeFileSync(join(cli.dir, 'chain.json'), text, encoding)
    const store = `--store=~/${encoding}`
    await cli.ok(store, 'create', '--order=chain', '--chain=~/chain.json')
    const { settings } = JSON.parse(await cli.ok(store, 'coins', '--json')) as { settings: Record<string, number> }
    t.is(settings.NumCoinsPerFileCreate, 7, encoding)
  }
})

test('--backend expands ~', async (t) => {
  const cli = makeCli(t)
  mkdirSync(join(cli.dir, 'nas'))
  await cli.ok('create', '--backend=~/nas')
  const { address } = JSON.parse(await cli.ok('backend', '--json')) as { address: string }
  t.is(address, `file://${cli.dir}/nas`)
})

test('a back end is neither inside the drive nor hidden by its mount', async (t) => {
  const root = scratchDir(t)
  const [store, dir, nas, link] = ['store', 'dríve', 'nas', 'link'].map((name) => join(root, name))
  const drive = await Drive.create(store)
  t.teardown(() => drive.close())
  const mount = (on: string) => mounterOf(drive).mount({ dir: on, driver: 'kernel', options: [] })
  await drive.setBackend({ address: pathToFileURL(join(nas, 'objects')).href })
  await t.exception(
    mount(nas).then((wrong) => wrong.unmount()),
    /contains the drive's back end/,
  )

  await fs.mkdir(dir)
  await fs.symlink(dir, link)
  const mounted = await mount(dir)
  try {
    const context = { notice: () => t.fail('unexpected notice'), config: { store } }
    const backend = { address: pathToFileURL(join(link, 'not/yet')).href }
    await t.exception(readBackend(context, backend.address), /on a mounted dfs drive/)
    await t.exception(drive.setBackend(backend), /on a mounted dfs drive/)
    await t.exception(prepareJoin(join(root, 'joined'), await drive.key('full'), { backend }), /on a mounted dfs drive/)
    await t.exception(drive.setBackend({ address: pathToFileURL(join(store, 'objects')).href }), /inside the store/)
    t.alike(await fs.readdir(dir), [])

    // The user moves the folder into the drive, and leaves a link.
    await write(drive, `/${MARKER}`, Buffer.from('moved'))
    await fs.rm(join(nas, 'objects'), { recursive: true })
    await fs.symlink(dir, join(nas, 'objects'))
    await write(drive, '/file', randomBytes(100_000))
    await t.exception(drive.moveSegments(), /inside the drive itself/)
    t.is(drive.tiering.status()!.objects, 0)
  } finally {
    await mounted.unmount({ lazy: true })
  }
})

test('umount and stop work from inside the mount', async (t) => {
  const cli = makeCli(t)
  const dir = join(cli.dir, 'drive')
  t.teardown(() => cli.dfs(['stop', '--lazy']).then(() => {}), { force: true, order: -1 })
  for (const args of [['umount', '.'], ['stop']]) {
    await cli.ok('mount', dir)
    const { code, stderr } = await cli.dfs(args, { cwd: dir })
    t.is(code, 0, `${args[0]} ${stderr}`)
  }
})
