/** The rules of `--update` and `--move`. crash/moving tests them with kills, a small disk and a second device. */
import test, { type Assert } from 'brittle'
import { closeSync, mkdirSync, openSync, readdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { connect } from '../../lib/client/index.js'
import { syncToolOf } from '../../lib/transfer/local-checks.js'
import { makeCli } from '../helpers/cli.js'
import { need } from '../helpers/programs.js'
import { shell } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { createAndServeHere } from '../helpers/serve-here.js'

async function withSource(t: Assert) {
  const cli = makeCli(t)
  const sh = (script: string) => shell(script, { cwd: cli.dir })
  await createAndServeHere(t, cli.store)
  await sh('mkdir -p src/d && for f in a b d/c; do echo $f > src/$f; touch -d 2020-01-01 src/$f; done')
  const report = async (...args: string[]) => {
    const { code, stdout } = await cli.dfs([...args, '-r', '--json'])
    const { files, skips } = JSON.parse(stdout) as { files: number; skips: { path: string; reason: string }[] }
    return [code, files, ...skips.map(({ path, reason }) => `${path} ${reason}`).sort()]
  }
  return { cli, sh, report }
}

test('--update copies what has changed, skips newer files and deletes nothing', async (t) => {
  const { sh, report } = await withSource(t)
  t.alike(await report('put', '-u', '--dry-run', 'src/', '/'), [0, 3])
  t.alike(await report('put', '-u', 'src/', '/'), [0, 3])
  t.alike(await report('get', '-u', '/', 'out'), [0, 3])
  await sh('echo changed > src/a; echo mine | tee out/extra > out/b; chmod 600 src/d/c; rm src/b')
  t.alike(await report('put', '-u', 'src/', '/'), [0, 1])
  t.alike(await report('get', '-u', '/', 'out'), [0, 1, '/b newer'])
  t.is(await sh('cd out; cat a b extra; stat -c %a d/c'), 'changed\nmine\nmine\n600\n')
})

test('get --update does not write through a symlink in the copy', async (t) => {
  const { sh, report } = await withSource(t)
  await report('put', '-u', 'src/', '/')
  await sh('mkdir out elsewhere; ln -s ../elsewhere out/d')
  t.alike(await report('get', '-u', '/', 'out'), [1, 2, '/d type'])
  t.is(await sh('ls elsewhere'), '')
})

test('--move keeps what differs, is special or is being written', async (t) => {
  const { cli, sh, report } = await withSource(t)
  await report('put', '-u', 'src/', '/')
  await sh('echo A > src/a; touch -r src/b src/a; mkfifo src/pipe; mkdir -p src/synced/.stfolder')
  const log = openSync(join(cli.dir, 'src/log'), 'a')
  t.teardown(() => closeSync(log))
  const kept = ['src/a differs', 'src/log in-use', 'src/pipe special', 'src/synced synced']
  t.alike(await report('put', '--move', '--force', 'src/', '/'), [1, 0, ...kept])
  t.is(await sh('ls src'), 'a\nlog\npipe\nsynced\n')
  t.is(await cli.ok('cat', '/a'), 'a\n')
})

test('--move needs a checked key, and refuses the store and the folders of other tools', async (t) => {
  const { cli, sh } = await withSource(t)
  const refusal = async (source: string) => (await cli.fails('put', '-r', '--move', source, '/'))[1]
  t.ok(/dfs key --check/.test(await refusal('src')))
  await cli.dfs(['key', '--check'], { input: (await cli.dfs(['key'])).stdout })
  t.ok(/overlaps with the store/.test(await refusal('.')))
  await sh('mkdir src/.stfolder')
  t.ok(/Syncthing/.test(await refusal('src/d')))
  await sh('rmdir src/.stfolder')
  await cli.ok('put', '-r', '--move', 'src', '/')
  t.is(await sh('ls'), 'store\n')
})

test('the folders of other sync tools are told from folders with similar names', (t) => {
  const toolAt = (path: string): string | undefined => {
    const dir = scratchDir(t)
    mkdirSync(dirname(join(dir, path)), { recursive: true })
    writeFileSync(join(dir, path), '')
    return syncToolOf(dir, readdirSync(dir, 'buffer'))
  }
  const journals = ['.sync_journal.db', '.csync_journal.db', '._sync_0123456789ab.db', '.sync_0123456789ab.db']
  for (const path of [...journals, '.dropbox', '.sync/IgnoreList', '.debris/tmp']) t.ok(toolAt(path), path)
  for (const path of ['.dropbox/info.json', '.sync/notes', 'sync_journal.db']) t.absent(toolAt(path), path)
})

test('--update repairs a damaged file, and fails for one that it may not replace', async (t) => {
  const { cli, sh, report } = await withSource(t)
  await sh('for f in same newer cut; do head -c 300000 /dev/urandom > src/$f; done')
  await report('put', '-u', 'src/', '/')
  const drive = await connect(cli.store)
  t.teardown(() => drive.close(), { order: -1 })
  // An offer cannot recreate a chunk of which the file has only a part.
  await drive.fs.truncate('/cut', 250_000)
  await drive.utimes('/cut', 1e12, 1e12)
  await drive.sync()
  await sh('truncate -s 250000 src/cut; touch -d @1000000000 src/cut; echo old > src/newer; touch -r src/a src/newer')
  await sh(`for f in $(find store/segments -type f -size +100k); do for at in $(seq 20 20 $(($(stat -c %s $f) / 1024 - 1))); do
    printf damage | dd of=$f bs=1k seek=$at conv=notrunc status=none; done; done`)
  t.is((await cli.dfs(['scrub'])).code, 5)
  t.alike(await report('put', '-u', 'src/', '/'), [1, 1, 'src/newer error'])
  await cli.ok('get', '/same', '/cut', '.')
  t.is(await sh('cmp same src/same && cmp cut src/cut && echo equal'), 'equal\n')
})

test('a dry run reads the files that only their contents tell apart', async (t) => {
  const { sh, report } = await withSource(t)
  await report('put', '-u', 'src/', '/')
  await sh('echo A > src/a; touch src/b')
  t.alike(await report('put', '-u', '--move', '--dry-run', 'src/', '/'), [0, 1])
})

/** `old` has a loose ref and a write-ahead log. `new` has one more commit and row, in packed-refs and in the database. */
const TWO_STATES = `
  commit() { git -C $1 -c user.name=test -c user.email=test@example.org commit -qm commit --allow-empty; }
  git init -q new && commit new
  sqlite3 new/db 'PRAGMA journal_mode = wal; CREATE TABLE t(x); INSERT INTO t VALUES (1)' '.system cp -a new old'
  find old -exec touch -d 2020-01-01 {} +
  commit new && git -C new gc -q && sqlite3 new/db 'INSERT INTO t VALUES (2)'`
const countsIn = (dir: string) => `git -C ${dir} rev-list --count HEAD; sqlite3 ${dir}/db 'SELECT count(*) FROM t'`

test('--move does not mix an older repository or database into the drive', async (t) => {
  need('git', 'sqlite3')
  const { sh, report } = await withSource(t)
  await sh(`${TWO_STATES}; chmod 700 new`)
  t.is((await report('put', '--move', '--force', 'new/', '/'))[0], 0)
  t.is((await report('put', '--move', '--force', 'old/', '/'))[0], 1)
  await report('get', '-u', '/', 'out')
  t.is(await sh(`${countsIn('out')}; ${countsIn('old')}; stat -c %a out`), '2\n2\n1\n1\n700\n')
})

test('--update leaves no old ref or journal in effect', async (t) => {
  need('git', 'sqlite3')
  const { sh, report } = await withSource(t)
  await sh(TWO_STATES)
  for (const source of ['old/', 'new/', 'old/']) {
    await report('put', '-u', source, '/')
    await report('get', '-u', '/', 'out')
  }
  t.is(await sh(countsIn('out')), '2\n2\n')
})

test('--move keeps back ends, backups, stores and the passphrase file of the daemon', async (t) => {
  const cli = makeCli(t)
  const sh = (script: string) => shell(script, { cwd: cli.dir })
  await sh('mkdir src; echo photo > src/photo; echo a long secret > src/secret; ln -s secret src/link')
  await cli.ok('create')
  await cli.ok('--store', 'src/store', 'create')
  await cli.serve('--passphrase-file', 'src/link')
  t.is((await cli.dfs(['backend', 'set', join(cli.dir, 'src/contents')])).code, 0)
  t.is((await cli.dfs(['--store', 'src/store', 'backup', 'add', 'disk', join(cli.dir, 'src/backup')])).code, 0)
  await sh('echo secret > "src/by command"; mkdir src/backup/inner')
  const move = ['put', '-r', '--move', '--force']
  t.is((await cli.dfs(['--passphrase-command', 'cat "src/by command"', ...move, 'src/', '/'])).code, 1)
  t.is(await sh('ls src'), 'backup\nby command\ncontents\nlink\nsecret\nstore\n')
  t.is(await cli.ok('ls', '/'), 'photo\n')
  t.ok(/back end, backup or mailbox/.test((await cli.fails(...move, 'src/backup/inner', '/'))[1]))
})

test('get --update fails, and keeps the copy, if the drive has gone back to an older version', async (t) => {
  const { cli, sh, report } = await withSource(t)
  await sh('cp -p src/d/c src/same; touch -d 2019-01-01 src/a src/same')
  await report('put', '-u', 'src/', '/')
  await report('get', '-u', '/', 'out')
  await cli.ok('mv', '/a', '/b')
  await cli.ok('mv', '/same', '/d/c')
  t.alike(await report('get', '-u', '/', 'out'), [1, 0, '/b differs', '/d/c newer'])
  t.is(await sh('cat out/b; rm out/b'), 'b\n')
  t.alike(await report('get', '-u', '/', 'out'), [0, 1, '/d/c newer'])
})

test('mv refuses two sources with the same destination', async (t) => {
  const cli = makeCli(t)
  await shell('mkdir a b; echo a > a/f; echo b > b/f', { cwd: cli.dir })
  await cli.ok('create')
  await cli.ok('put', '-r', 'a', 'b', '/')
  t.ok(/would both become \/f/.test((await cli.fails('mv', '/a/f', '/b/f', '/'))[1]))
  t.is(await cli.ok('cat', '/a/f', '/b/f'), 'a\nb\n')
})
