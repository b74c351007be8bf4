/**
 * In every command, a path on a mount refers to the file at that path. A path that would select a different file is
 * refused.
 */
import test, { type Assert } from 'brittle'
import { mkdirSync, readFileSync, readdirSync, readlinkSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { makeCli, type Cli } from '../helpers/cli.js'
import { run, sleep } from '../helpers/run.js'
import { kill } from '../helpers/mount.js'

interface Setup extends Cli {
  mnt: string
  /** Runs `dfs ARGS` in the folder `cwd` and returns its output. Throws unless the exit code is 0. */
  at(cwd: string, ...args: string[]): Promise<string>
  /** Returns the exit code and message of a command that is refused. */
  refused(cwd: string, ...args: string[]): Promise<string>
}

async function setUp(t: Assert): Promise<Setup> {
  const cli = makeCli(t)
  const mnt = join(cli.dir, 'my drive')
  t.teardown(
    async () => {
      for (const line of readFileSync('/proc/self/mountinfo', 'latin1').split('\n').reverse()) {
        const path = line.split(' ')[4]?.replace('\\040', ' ')
        if (path?.startsWith(`${cli.dir}/`)) await run('umount', ['-l', path])
      }
      await cli.dfs(['stop', '--lazy'], { cwd: '/' })
    },
    { force: true, order: 1 },
  )
  await cli.dfs(['mount', '--cache', '1G', mnt], { env: { DFS_EVICT_AFTER_MS: '1' } })
  mkdirSync(join(mnt, 'photos/deep'), { recursive: true })
  for (const [name, text] of [
    ['a', 'root'],
    ['photos/a', 'photo'],
    ['photos/deep/a', 'deep'],
  ] as const)
    writeFileSync(join(mnt, name), text)
  return {
    ...cli,
    mnt,
    async at(cwd, ...args) {
      const { code, stdout, stderr } = await cli.dfs(args, { cwd })
      if (code !== 0) throw new Error(`dfs ${args.join(' ')}: exit code ${code}\n${stderr}`)
      return stdout
    },
    async refused(cwd, ...args) {
      const { code, stdout, stderr } = await cli.dfs(args, { cwd })
      if (code === 0 || stdout !== '') throw new Error(`dfs ${args.join(' ')} was not refused: ${stdout}${stderr}`)
      return `${code} ${stderr}`
    },
  }
}

test('in a folder of the mount, names are those of that folder: every command', async (t) => {
  const { at, mnt, dir, dfs } = await setUp(t)
  const photos = join(mnt, 'photos')
  t.is(await at(photos, 'cat', 'a', './a', '../a', 'deep/../deep//a', join(mnt, 'a')), 'photophotorootdeeproot')
  t.is(await at(photos, 'ls'), 'a\ndeep\n')
  t.is(await at(photos, 'ls', 'a', 'deep'), 'a\ndeep:\na\n', 'as it was typed')
  t.is(
    (JSON.parse(await at(photos, 'ls', '--json', 'a')) as { path: string }).path,
    '/photos/a',
    'for programs: from the root',
  )
  t.ok((await at(photos, 'ls', '-l', 'a')).endsWith(' a\n'))
  await at(photos, 'config', 'set', 'retention', '30d')
  await at(photos, 'mkdir', 'new')
  await at(photos, 'mkdir', '-p', join(photos, 'x/y'))
  t.is((await dfs(['put', '-', 'piped'], { cwd: photos, input: 'in' })).code, 0)
  writeFileSync(join(dir, 'host'), 'host')
  await at(photos, 'put', join(dir, 'host'), '.')
  await at(photos, 'put', '../../host', 'renamed')
  await at(photos, 'mv', 'piped', 'renamed', 'new')
  await at(photos, 'mv', 'host', '../moved')
  t.alike(
    [readdirSync(photos).sort(), readdirSync(join(photos, 'new')).sort(), readFileSync(join(mnt, 'moved'), 'utf8')],
    [['a', 'deep', 'new', 'x'], ['piped', 'renamed'], 'host'],
  )
  await at(photos, 'get', 'a', dir)
  await at(photos, 'get', '-r', 'deep', join(dir, 'out'))
  t.is(
    readFileSync(join(dir, 'a'), 'utf8') +
      readFileSync(join(dir, 'out/a'), 'utf8') +
      (await at(photos, 'get', 'a', '-')),
    'photodeepphoto',
  )
  t.is((JSON.parse(await at(photos, 'pin', '--json', 'deep')) as { path: string }[])[0].path, '/photos/deep')
  await at(photos, 'unpin', 'deep')
  t.ok((await dfs(['evict', 'deep'], { cwd: photos })).stderr.startsWith('dfs: /photos/deep: '), 'nobody else has it')
  await at(photos, 'config', 'set', 'replication', '2', '--dir', 'deep')
  t.ok((await at(photos, 'config', '--dir', 'deep')).includes('/photos/deep'))
  await at(photos, 'sync')
  const beforeRemoval = new Date().toISOString()
  await at(photos, 'rm', 'a')
  await at(photos, 'rm', '-r', 'x', 'new')
  t.alike([readdirSync(photos), readFileSync(join(mnt, 'a'), 'utf8')], [['deep'], 'root'])
  t.ok((await at(photos, 'log', 'a')).includes('/photos/a'), 'also of what is deleted')
  await at(photos, 'restore', 'a', '--at', beforeRemoval, '--to', 'back')
  t.is(readFileSync(join(photos, 'back'), 'utf8'), 'photo')
  t.alike(readdirSync(mnt).sort(), ['a', 'moved', 'photos'], 'nothing named after the mount was made')
})

test('through symlinks, bind mounts and odd names', async (t) => {
  const { at, refused, mnt, dir, dfs } = await setUp(t)
  symlinkSync(join(mnt, 'photos'), join(dir, 'machine'))
  symlinkSync(join(mnt, 'photos/a'), join(mnt, 'absolute'))
  symlinkSync('photos', join(mnt, 'relative'))
  symlinkSync('/etc', join(mnt, 'outside'))
  t.is(
    await at(dir, 'cat', 'machine/a', 'my drive/absolute', 'my drive/relative/deep/a', 'machine/../a'),
    'photophotodeeproot',
  )
  t.is(await at(join(dir, 'machine'), 'cat', 'a'), 'photo')
  t.is(await at(mnt, 'ls', 'relative'), 'a\ndeep\n')
  for (const path of ['outside/passwd', '../host', '../../../../../etc/passwd'])
    t.ok(/^2 .*not in the drive/.test(await refused(mnt, 'cat', path)), path)
  await at(mnt, 'get', 'absolute', dir)
  t.is(readFileSync(join(dir, 'absolute'), 'utf8'), 'photo', 'under the name that was asked for')
  await at(mnt, 'mv', 'relative', 'photos')
  t.is(readlinkSync(join(mnt, 'photos/relative')), 'photos', 'the symlink itself was moved')
  await at(mnt, 'rm', 'absolute', 'photos/relative')
  t.alike(readdirSync(mnt).sort(), ['a', 'outside', 'photos'])
  const odd = 'odd\n\\ #name'
  mkdirSync(join(mnt, odd))
  writeFileSync(join(mnt, odd, '-f'), 'odd')
  t.is(await at(join(mnt, odd), 'cat', '--', '-f'), 'odd')
  if (process.geteuid!() !== 0) return
  const bound = join(dir, 'bound')
  for (const from of [join(mnt, 'photos'), join(mnt, odd)]) {
    mkdirSync(bound, { recursive: true })
    t.is((await run('mount', ['--bind', from, bound])).code, 0)
    t.is(await at(bound, 'cat', from.endsWith('photos') ? 'a' : './-f'), from.endsWith('photos') ? 'photo' : 'odd')
    if (from.endsWith('photos')) {
      await at(dir, 'mv', '/photos', '/moved')
      await at(dir, 'mkdir', '/photos')
      writeFileSync(join(mnt, 'photos/a'), 'another')
      // The bind mount follows the folder once the move has been replayed as an event.
      const { stdout, stderr } = await dfs(['cat', 'a'], { cwd: bound })
      t.ok(
        stdout === 'photo' || (stdout === '' && stderr.includes('no longer exists')),
        'never what has the former name',
      )
      t.is(await at(bound, 'cat', '/photos/a'), 'another', 'all else works there')
      await at(dir, 'rm', '-r', '/photos')
      await at(dir, 'mv', '/moved', '/photos')
      readdirSync(join(mnt, 'photos'))
      t.is(await at(bound, 'cat', 'deep/a', join(bound, 'a')), 'deepphoto')
      t.ok((await refused(bound, 'cat', '../a')).includes('not in the drive'))
    }
    await run('umount', [bound])
  }
  mkdirSync(join(mnt, 'tmp'))
  t.is((await run('mount', ['-t', 'tmpfs', 'tmpfs', join(mnt, 'tmp')])).code, 0)
  t.ok(
    (await refused(join(mnt, 'tmp'), 'rm', '-f', 'a')).includes('not in the drive'),
    'what is mounted in the drive is not the drive',
  )
})

test('what would be another file is refused', async (t) => {
  const { at, ok, refused, mnt, dir, store, dfs } = await setUp(t)
  const photos = join(mnt, 'photos')
  const other = ['--store', join(dir, 'other')]
  await ok(...other, 'create')
  t.is((await dfs([...other, 'put', '-', '/a'], { input: 'other' })).code, 0)
  t.is(await at(photos, ...other, 'cat', '/a'), 'other', 'from the root of the store that is named')
  t.is(await at(photos, ...other, 'ls'), 'a\n')
  for (const [cwd, path] of [
    [photos, 'a'],
    [dir, join(mnt, 'a')],
    [dir, 'my drive/a'],
  ] as const) {
    const said = await refused(cwd, ...other, 'rm', '-f', path)
    t.ok(said.startsWith('2 ') && said.includes(mnt) && said.includes('--store'), said)
  }
  t.is(await ok(...other, 'cat', '/a'), 'other')

  // After the rename, the folder's old name refers to a different folder.
  renameSync(photos, join(mnt, 'pics'))
  mkdirSync(photos)
  t.is(await at(join(mnt, 'pics'), 'cat', 'a'), 'photo')
  for (const path of ['.', '..', 'deep/..'])
    t.ok((await refused(join(mnt, 'pics'), 'rm', '-r', path)).includes('use the name of the folder'), path)
  t.is((await refused(join(mnt, 'pics'), 'rm', '-r', mnt)).slice(0, 2), '4 ')

  // The drive contains a folder with the same path as the mount point.
  await at(dir, 'mkdir', '-p', join(mnt, mnt))
  writeFileSync(join(mnt, mnt, 'a'), 'twin')
  const { stdout, stderr } = await dfs(['cat', join(mnt, 'a')])
  t.alike(
    [stdout, stderr.includes(join(mnt, mnt, 'a'))],
    ['root', true],
    'says which is meant, and how to name the other',
  )
  t.is(await at(dir, 'cat', join(mnt, mnt, 'a')), 'twin')

  const pid = Number(readFileSync(join(store, 'lock.pid'), 'utf8'))
  await ok('sync')
  kill(pid)
  await sleep(300)
  for (const path of [join(mnt, 'a'), 'my drive/a'])
    t.ok((await refused(dir, 'rm', '-f', path)).includes('mount it again'), 'a dead mount')
  t.is(await ok('cat', '/a'), 'root', 'from the root all goes on')
})

test('without a mount paths are from the root, with or without a slash', async (t) => {
  const { at, dir, ok } = await setUp(t)
  await ok('stop')
  const folder = join(dir, 'photos')
  mkdirSync(folder)
  t.is(await at(folder, 'cat', 'a', '/a', 'photos/a', './a', '../a'), 'rootrootphotorootroot')
  t.is(await at(folder, 'ls'), 'a\nphotos\n')
})
