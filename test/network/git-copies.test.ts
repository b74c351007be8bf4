/** Git commits no conflict copy by accident, and a conflict in the settings of a repository is listed. */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import type { MountedDevice } from '../helpers/mounted-devices.js'
import { git, repository } from '../helpers/repositories.js'
import { until } from '../helpers/until.js'

const ADD_ALL = 'git add -A; git ls-files'

async function conflicting({ drive }: MountedDevice): Promise<string[]> {
  return (await drive.conflicts()).map(({ plain }) => String(plain?.path)).sort()
}

test('git ignores the copies in every kind of work tree, and keeps its other rules', async (t) => {
  const { desk, lap, meet } = await repository(
    t,
    `printf '.env\\n/keys\\n' >.gitignore; git add .gitignore; git commit -qm ignore
    for name in ruled calm main; do git clone -q --template= . ../$name; done
    git -C ../main worktree add -q ../linked; echo 'gitdir: ../main/.git/worktrees/linked' >../linked/.git
    cd ../ruled; mkdir .git/info; printf 'caf\\351' >.git/info/exclude; chmod 600 .git/info/exclude
    : >"$(printf 'caf\\351')"`,
  )
  const trees = ['repo', 'ruled', 'linked']
  for (const dir of trees) {
    await git(desk, 'echo desk | tee .env >first; mkdir keys; echo 1 >keys/a', dir)
    await git(lap, 'echo lap | tee .env first >keys', dir)
  }
  await meet()
  const expected = trees.flatMap((dir) => ['.env', 'first', 'keys'].map((name) => `/${dir}/${name}`)).sort()
  t.alike(await conflicting(desk), expected, 'the two devices do not conflict over the pattern')
  for (const dir of trees) t.is(await git(lap, 'git --no-optional-locks status -s', dir), 'M first', dir)
  t.is(await git(desk, ADD_ALL), '.gitignore\nfirst')
  t.is(
    await git(desk, 'cd .git/info; ls; stat -c %a exclude; grep -ac "conflict, " exclude', 'ruled'),
    'exclude\n600\n1',
  )
  t.is(await git(desk, 'find .git -name exclude', 'calm'), '', 'a repository without copies stays as it is')
})

test('git waits for the pattern, however a copy has got into its work tree', async (t) => {
  const { desk, lap, meet } = await repository(t, 'mkdir ../notes ../other')
  await desk.sh('echo desk | tee notes/a >other/a')
  await lap.sh('echo lap | tee notes/a >other/a')
  await meet()
  t.is(await git(desk, `mv ../notes .; ${ADD_ALL}`), 'first\nnotes/a')
  t.is(await git(desk, `echo own >.git/info/exclude; ${ADD_ALL}`), 'first\nnotes/a')
  const whileOpen = 'exec 3>.git/info/exclude; git add -A 2>/dev/null || echo refused; echo own >&3'
  t.is(await git(desk, whileOpen), 'refused', 'a file that a program is writing is not replaced')
  t.is(await git(desk, `${ADD_ALL}; head -n 1 .git/info/exclude`), 'first\nnotes/a\nown')
  t.is(await git(desk, 'git add -f notes; git ls-files notes | wc -l'), '2', 'a copy can be added on purpose')

  await git(lap, 'git init -q', 'other')
  const untracked = () => git(lap, 'git ls-files --others --exclude-standard', 'other')
  await until('a new repository gets the pattern without a lock', async () => (await untracked()) === 'a')
})

test('conflicts in configuration, hooks and ignore rules are listed once, and caches are not', async (t) => {
  const files = ['hooks/pre-push', 'info/attributes', 'info/exclude', 'objects/info/alternates']
  const caches = ['COMMIT_EDITMSG', 'FETCH_HEAD', 'ORIG_HEAD', 'gc.log', 'info/refs', 'objects/info/packs']
  const { desk, lap, meet } = await repository(t, 'mkdir .git/hooks .git/info')
  for (const [device, name] of [
    [desk, 'desk'],
    [lap, 'lap'],
    [desk, 'desk-again'],
    [lap, 'lap-again'],
  ] as const) {
    await git(device, `git config test.${name} yes; cd .git; echo '# ${name}' | tee ${[...files, ...caches].join(' ')}`)
    await device.drive.sync()
    await device.drive.journal.entered()
  }
  await meet()
  const expected = ['config', ...files].map((path) => `/repo/.git/${path}`)
  await until('superseded copies are gone', async () => (await conflicting(desk)).length <= expected.length)
  t.alike(await conflicting(desk), expected)
  t.is((await desk.drive.status()).conflicts, expected.length)
  await desk.drive.resolveConflict('/repo', 'mine')
  t.is(await git(desk, "git config --get-regexp '^test'"), 'test.desk yes\ntest.desk-again yes')
  t.alike(await conflicting(desk), [])
})

longTest('a copy that is kept stays ignored, unless git tracks the original', async (t) => {
  const { desk, lap, meet } = await repository(
    t,
    `printf '.env\\nkey?1?.pem\\n/db\\n' >.gitignore; git add .gitignore; git commit -qm ignore; mkdir sub db; touch db/.dfs-whole
    git add -f db; git commit -qm whole`,
  )
  await git(desk, "echo desk | tee .env 'sub/key[1].pem' db/a >first")
  await git(lap, "echo lap | tee .env 'sub/key[1].pem' db/a >first")
  await meet()
  await until('both versions are there', async () =>
    (await desk.drive.conflicts()).every(({ folder }) => !folder?.missing.length),
  )
  for (const path of ['/repo/db', '/repo']) await desk.drive.resolveConflict(path, 'both')
  t.is(
    await git(desk, "ls -d .env* sub/* db\\ \\(lap* | xargs -d '\\n'"),
    '.env .env (2) db (lap) sub/key[1] (2).pem sub/key[1].pem',
  )
  t.is(await git(desk, ADD_ALL), '.gitignore\ndb/.dfs-whole\nfirst\nfirst (2)')
})
