/** `dfs adopt`, on a real mount. unit/moving and crash/moving test the move on which it is built. */
import test, { type Assert } from 'brittle'
import { closeSync, lstatSync, openSync, readFileSync, readlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveStatus } from '../../lib/api.js'
import { clearAway } from '../helpers/cleared.js'
import { DFS, makeCli } from '../helpers/cli.js'
import { longTest } from '../helpers/long-test.js'
import { processesOf } from '../helpers/mount.js'
import { mountpoints } from '../helpers/mounts.js'
import { lacks } from '../helpers/programs.js'
import { run, shell } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const isRoot = process.geteuid!() === 0

/** The home folder is `cli.dir`, and the drive is on `drive` there. */
async function mountedAtHome(t: Assert) {
  const cli = makeCli(t)
  t.teardown(
    async () => {
      await clearAway(cli.store, ...mountpoints().filter((path) => path.startsWith(`${cli.dir}/`)))
      await until('the processes are gone', () => processesOf(cli.store).length === 0)
    },
    { force: true, order: 1 },
  )
  await cli.ok('mount', 'drive')
  const env = { PATH: process.env.PATH, HOME: cli.dir }
  const sh = (script: string) => shell(script, { cwd: cli.dir, env })
  const at = (path: string) => join(cli.dir, path)
  const isAdopted = (path: string, name = path) =>
    lstatSync(at(path)).isSymbolicLink() && readlinkSync(at(path)) === at(`drive/${name}`)
  /** Runs `dfs adopt` in a process of its own, in which `script` has replaced functions of `fs`. */
  const withFs = (script: string, ...args: string[]) => {
    const module = `import fs from 'node:fs'; import { syncBuiltinESMExports } from 'node:module'
      import { execSync } from 'node:child_process'; const real = { ...fs, ...fs.promises }; ${script}; syncBuiltinESMExports()`
    const preload = `data:text/javascript,${encodeURIComponent(module)}`
    return run(process.execPath, ['--import', preload, DFS, '--store', cli.store, 'adopt', ...args], {
      cwd: cli.dir,
      env,
    })
  }
  return { ...cli, sh, at, isAdopted, withFs }
}

const LISTING =
  'find . -printf "%p %y %m %n %l\\n" | LC_ALL=C sort; find . -type f -printf "%p %Ts\\n" -exec md5sum {} \\; | LC_ALL=C sort'

test('dfs adopt', async (t) => {
  const { dfs, ok, fails, sh, at, isAdopted, withFs } = await mountedAtHome(t)
  const refusal = async (...args: string[]) => (await fails('adopt', ...args))[1]
  const matches = (t: Assert, text: string, pattern: RegExp) => t.ok(pattern.test(text), text)

  await t.test('needs a checked key, and a dry run changes nothing', async (t) => {
    await sh('mkdir first; echo a > first/a')
    matches(t, await refusal('first'), /dfs key --check/)
    matches(t, await ok('adopt', '--dry-run', 'first'), /^Will move \S+\/first \(1 file, 2 B\) to \S+\/drive\/first/)
    t.is(await sh('ls drive; ls first'), 'a\n')
    await dfs(['key', '--check'], { input: (await dfs(['key'])).stdout })
  })

  await t.test('moves folders, can be repeated, and copies them back', async (t) => {
    await sh(`mkdir -p Documents/sub/empty Pictures 'a*'; echo letter > Documents/sub/letter; echo photo > Pictures/photo
      ln Documents/sub/letter Documents/twin; ln -s ../Pictures/photo Documents/photo; chmod 750 Documents
      printf x > "$(printf 'Documents/\\377')"`)
    const before = await sh(`cd Documents; ${LISTING}`)
    await ok('adopt', 'Documents/', 'Pictures', 'a*')
    t.ok(isAdopted('Documents') && isAdopted('Pictures') && isAdopted('a*'))
    t.is(await sh('cat Documents/photo Documents/twin'), 'photo\nletter\n')
    matches(t, await ok('adopt', 'Documents/'), /^\S+ already leads to \S+\n$/)
    const inDrive = await sh(`cd drive; ${LISTING}`)
    await ok('adopt', '--undo', 'Documents')
    t.ok(lstatSync(at('Documents')).isDirectory())
    t.is(await sh(`cd Documents; ${LISTING}`), before)
    t.is(await sh(`cd drive; ${LISTING}`), inDrive)
    matches(t, await ok('adopt', '--undo', 'Documents'), /already an ordinary folder/)
  })

  await t.test('a folder is replaced only once it is empty', async (t) => {
    await sh(`mkdir joined drive/joined; echo same | tee joined/same > drive/joined/same; echo new > joined/new
      echo ours > joined/note; echo your > drive/joined/note; touch -d 2020-01-01 drive/joined/note`)
    const { code, stdout, stderr } = await dfs(['adopt', 'joined'])
    t.is(code, 1)
    matches(t, stderr, /^dfs: kept \S+\/joined\/note: the drive has a different version\n$/)
    matches(t, stdout, /Rename yours to keep both.*--update/)
    t.is(await sh('ls joined; cat joined/note drive/joined/note drive/joined/new'), 'note\nours\nyour\nnew\n')
    await dfs(['adopt', '--undo', 'joined'])
    t.is(await sh('cat joined/new joined/note joined/same'), 'new\nours\nsame\n', 'an undo brings the others back')
    await ok('adopt', '--update', 'joined')
    t.ok(isAdopted('joined'))
    t.is(await sh('cat joined/note'), 'ours\n')
  })

  await t.test('an update names what it replaces, and leaves the times of equal files', async (t) => {
    await sh(`mkdir copy drive/copy; echo same | tee copy/photo > drive/copy/photo; echo newer > copy/note
      echo older > drive/copy/note; touch -d 2015-06-01 drive/copy/*`)
    const said = await ok('adopt', '--update', 'copy')
    matches(t, said, /copy\/note is newer, and will replace[^]*copy\/note has replaced/)
    t.absent(said.includes('photo'))
    t.is(await sh('cat copy/note; date -r copy/photo +%Y'), 'newer\n2015\n')
  })

  await t.test('the work tree of a repository that differs stays whole', async (t) => {
    const commit = 'git -c user.name=a -c user.email=a@example.com commit -q --allow-empty -m'
    await sh(`git init -q work/app; cd work/app; echo 1 > old; git add old; ${commit} one; cp -a ../../work ../../drive/
      echo 2 > new; git add new; ${commit} two; touch ../beside`)
    for (const flags of [[], ['--update']]) {
      matches(t, (await dfs(['adopt', ...flags, 'work'])).stdout, /Do not delete \S+\/work\/app, /)
      t.is(await sh('ls work; git -C work/app status -s; git -C drive/work/app status -s'), 'app\n')
    }
    await ok('adopt', '--keep-both', 'work')
    t.is(await sh('cd work/app\\ *; git status -s; git log --format=%s'), 'two\none\n')
  })

  await t.test(
    'a file that appears at the last moment is moved, and a kill before the symlink is repaired',
    async (t) => {
      await sh('mkdir late; echo a > late/a')
      const script = `let calls = 0; fs.rmdirSync = (path) => {
      if (calls++ === 0) real.writeFileSync('late/b', 'b\\n')
      real.rmdirSync(path); process.kill(process.pid, 'SIGKILL') }`
      t.is((await withFs(script, '--as', 'other', 'late')).signal, 'SIGKILL')
      t.absent(lstatSync(at('late'), { throwIfNoEntry: false }))
      await ok('adopt', 'late')
      t.ok(isAdopted('late', 'other'))
      t.is(await sh('cat late/a late/b'), 'a\nb\n')
      const afterUnlink = `fs.unlinkSync = (path) => { real.unlinkSync(path); process.kill(process.pid, 'SIGKILL') }`
      t.is((await withFs(afterUnlink, '--undo', 'late')).signal, 'SIGKILL')
      await ok('adopt', '--undo', 'late')
      t.is(await sh('test ! -L late; cat late/a late/b'), 'a\nb\n')
    },
  )

  await t.test('a move stops if its source becomes a symlink into the drive', async (t) => {
    await sh('mkdir -p raced/sub drive/raced/sub/empty; echo only > drive/raced/sub/file; touch raced/a')
    // As a second `dfs adopt` would, once the plan has been made and the move has listed the top folder.
    const script = `let lists = 0; fs.promises.readdir = (path, options) => {
      if (String(path).endsWith('/raced/sub') && ++lists === 2) execSync('rm -r raced; ln -s drive/raced raced')
      return real.readdir(path, options) }`
    matches(t, (await withFs(script, 'raced')).stderr, /leads into a mounted drive now/)
    t.is(await sh('cd drive/raced/sub; ls; cat file'), 'empty\nfile\nonly\n')
  })

  await t.test('an undo includes local folders, and keeps the symlink if the folder changes', async (t) => {
    await ok('local', 'add', 'node_modules')
    await sh('mkdir -p app/node_modules; echo m > app/node_modules/m')
    matches(t, (await dfs(['adopt', 'app'])).stdout, /Move the local folders into \S+ with mv/)
    await sh('mv app/node_modules drive/app')
    await ok('adopt', 'app')
    const script = `fs.promises.chmod = (path, mode) => (real.appendFileSync('app/log', 'x'), real.chmod(path, mode))`
    matches(t, (await withFs(script, '--undo', 'app')).stderr, /has changed during the copy/)
    t.ok(isAdopted('app'))
    await ok('adopt', '--undo', 'app')
    t.is(await sh('test ! -L app; cat app/node_modules/m; ls -A | grep -c dfs-copy || true'), 'm\n0\n')
  })

  await t.test('refuses before it moves anything', async (t) => {
    await sh(`mkdir -p fine .ssh/sub .config/systemd/user .local/share dotfiles x/notes y/notes links keys open sub/in
      mkdir -p clash synced/in/.stfolder; touch fine/file dotfiles/rc drive/clash plain; ln -s dotfiles/rc .profile
      ln -s ../plain links/out; ln -s x elsewhere; ln -s nowhere dangling`)
    await sh(`echo '${(await dfs(['key'])).stdout}' > keys/saved.txt`)
    const log = openSync(at('open/log'), 'a')
    t.teardown(() => closeSync(log))
    for (const [folders, message] of [
      ['.ssh/sub', /is in \S+\.ssh, which your login needs/],
      ['.config', /your login needs/],
      ['.local', /your login needs/],
      ['dotfiles', /your login needs before the drive is mounted, as \S+\.profile/],
      ['store', /overlaps with the store/],
      ['drive', /in a mounted drive/],
      ['Pictures/x', /in a mounted drive/],
      ['x/notes y/notes', /would be mixed/],
      ['sub sub/in', /is inside/],
      ['links', /symlinks that lead out of the folder would break: \S+\/links\/out/],
      ['keys', /key is of no use inside its drive/],
      ['open', /open for writing; close that program/],
      ['synced', /Syncthing/],
      ['clash', /is not a shared folder/],
      ['plain', /is not a folder/],
      ['elsewhere', /is a symlink to x/],
      ['dangling', /is a symlink to nowhere/],
      ['missing', /no such folder/],
    ] as const)
      matches(t, await refusal('fine', ...folders.split(' ')), message)
    matches(t, await refusal('.'), /is a home folder/)
    matches(t, await refusal('--as', '../out', 'fine'), /cannot be named/)
    t.is(await sh('ls fine'), 'file\n')
    await ok('adopt', 'x/notes')
    matches(t, await refusal('y/notes'), /has the files of \S+\/x\/notes; choose another name/)
    await ok('adopt', '--as', 'y-notes', 'y/notes')
    t.ok(isAdopted('y/notes', 'y-notes'))
  })

  await t.test('refuses mount points and the sources of bind mounts', { skip: !isRoot }, async (t) => {
    await sh('mkdir -p outer/disk bound/in view; mount -t tmpfs tmpfs outer/disk; mount --bind bound/in view')
    matches(t, await refusal('outer'), /another file system is mounted/)
    matches(t, await refusal('outer/disk'), /is a mount point/)
    matches(t, await refusal('bound'), /is a bind mount/)
    await sh('umount outer/disk view')
  })

  await t.test('a folder stays as private as its parents have kept it', async (t) => {
    await sh('chmod 755 .; mkdir -m 700 private; mkdir -m 755 private/diary public')
    await ok('adopt', 'private/diary', 'public')
    t.is(await sh('stat -c %a drive/diary drive/public'), '700\n755\n')
  })

  await t.test('a login before the mount does not reset the standard folders', async (t) => {
    await sh(`mkdir Music; echo 'XDG_MUSIC_DIR="$HOME/Music"' > .config/user-dirs.dirs`)
    matches(t, await ok('adopt', 'Music'), /Will turn off xdg-user-dirs-update/)
    await ok('unmount')
    matches(t, await refusal('fine'), /not mounted; run dfs mount/)
    if (!lacks('xdg-user-dirs-update')) await sh('xdg-user-dirs-update')
    t.is(readFileSync(at('.config/user-dirs.dirs'), 'utf8'), 'XDG_MUSIC_DIR="$HOME/Music"\n')
  })
})

longTest('adopt --keep-both turns what differs into listed conflicts, and keeps units whole', async (t) => {
  const { dfs, ok, sh, at, isAdopted, serve } = await mountedAtHome(t)
  const key = (await dfs(['key'])).stdout
  await dfs(['key', '--check'], { input: key })
  // Files are listed as conflict copies only on a drive with several devices.
  const { port } = (JSON.parse(await ok('status', '--json')) as DriveStatus).network!
  await dfs(['--store', at('other'), 'join', '-', '--peer', `127.0.0.1:${port}`], { input: key })
  await serve('--store', at('other'))
  await until('the other device has joined', async () => (await ok('devices')).trim().split('\n').length > 2)
  const commit = 'git -c user.name=a -c user.email=a@example.com commit -q --allow-empty -m'
  await sh(`git init -q both/app; git init -q top; for repo in both/app top; do
      (cd $repo; echo same > same; ${commit} one); done; cp -a both top drive/
      for repo in both/app top; do (cd $repo; ${commit} two); done
      for at in both drive/both; do echo $at > $at/note.txt
        sqlite3 $at/a.db 'pragma journal_mode=wal' '.dbconfig no_ckpt_on_close on' "create table t as select '$at'"; done
      mkdir both/kind; echo file > drive/both/kind`)
  t.is((await ok('adopt', '--keep-both', 'both', 'top')).match(/^Kept this machine's version/gm)?.length, 5)
  t.ok(isAdopted('both') && isAdopted('top'))
  t.is(
    await sh("cat both/note*.txt; sqlite3 both/a\\ *.db 'select * from t'; ls -d top*"),
    'both\ndrive/both\nboth\ntop\n',
  )
  for (const repo of ['both/app', 'drive/top'])
    t.is(await sh(`cd ${repo}\\ *; cat same; git log --format=%s`), 'same\ntwo\none\n')
  const listed = await ok('conflicts')
  for (const path of ['/both/a.db', '/both/app', '/both/note.txt', '/top']) t.ok(listed.includes(path), path)
  await ok('conflicts', 'resolve', '/top', '--keep', 'mine')
  t.is(await sh('git -C top log --format=%s'), 'two\none\n')
})

test('mount explains a second mount, hidden files and a covered current folder; unmount finds the only mount', async (t) => {
  const { dfs, ok, fails, sh, at } = await mountedAtHome(t)
  await sh('mkdir Pictures; touch Pictures/photo')
  const { stdout } = await dfs(['mount', '.'], { cwd: at('Pictures') })
  for (const text of [`same drive as on ${at('drive')}`, `dfs adopt ${at('Pictures')}`, `cd ${at('Pictures')}`])
    t.ok(stdout.includes(text), text)
  t.is((await fails('unmount'))[0], 2)
  await ok('unmount', 'Pictures')
  t.is(await ok('unmount'), `Unmounted ${at('drive')}.\n`)
  t.is((await fails('unmount'))[0], 3)
})
