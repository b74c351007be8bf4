import test from 'brittle'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { makeCli } from '../helpers/cli.js'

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
