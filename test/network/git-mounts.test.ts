/** Git meets local folders, the locks of other devices, and files that have not arrived (docs/guide/git.md). */
import test from 'brittle'
import type { MountedDevice } from '../helpers/mounted-devices.js'
import { checkHealthy, git, repository } from '../helpers/repositories.js'
import { until } from '../helpers/until.js'
import { inodeBelow } from '../../lib/git/directories.js'
import { ROOT_INO } from '../../lib/tree/inode.js'

test('local folders do not split a repository', async (t) => {
  const { desk, lap, meet } = await repository(t, 'mkdir -p dist/sub; commit dist/sub/main.js')
  await meet()
  await desk.drive.addLocalPatterns(['dist', 'objects', 'hooks', 'heads', 'build', 'node_modules'])
  const locals = async () => (await desk.drive.localFolders()).folders.map(({ path }) => path.toString())
  await git(
    desk,
    'git clone -q repo clone; git init -q --bare bare; git clone -q --bare repo copy; git -C repo worktree add -q ../tree',
    '.',
  )
  await git(desk, 'git update-index --index-version 4', 'clone')
  for (const dir of ['repo', 'clone', 'tree']) await git(desk, 'rm -r dist; mkdir dist; git checkout -q dist', dir)
  await git(desk, 'mkdir node_modules build; echo 1 >build/out')
  t.alike(await locals(), ['/repo/build', '/repo/node_modules'])
  await t.exception(desk.drive.makeLocal('/tree/dist'), /git tracks files/)
  await t.exception(desk.drive.makeLocal('/repo/.git/logs'), /part of a git directory/)

  const warns = async ({ drive }: MountedDevice) =>
    (await drive.status()).warnings!.some((text) => text.includes('git tracks files in /repo/build,'))
  t.absent(await warns(desk))
  await git(desk, 'git add build')
  await meet()
  await lap.stop()
  await lap.start()
  for (const device of [desk, lap]) await until('the status warns', () => warns(device))
  await desk.drive.shareLocal('/repo/build')
  await meet()
  for (const device of [desk, lap]) await until('the warning is gone', async () => !(await warns(device)))

  await git(lap, 'git update-index --add --cacheinfo 100644,$(git rev-parse main:first),node_modules/tracked')
  await git(lap, 'git checkout -q node_modules')
  await meet()
  await until('the status warns of the hidden file', async () =>
    (await desk.drive.status()).warnings!.some((text) =>
      text.includes('/repo/node_modules, which a local folder hides'),
    ),
  )
})

test('a prompt on one device does not undo what the other has staged or committed', async (t) => {
  const { desk, lap, meet } = await repository(t)
  await git(desk, 'commit second; echo 3 >staged; git add staged')
  await desk.drive.journal.entered()
  await git(lap, 'for age in 1 2; do touch -d "$age min ago" first; git status -s; done')
  await meet()
  t.is(await git(lap, 'git status -s'), 'A  staged')
})

test("git's lock files exclude a connected device", async (t) => {
  const { devices, desk, lap, meet } = await repository(t)
  await desk.drive.setConfig('locks', 'connected')
  await meet()
  for (let round = 0; round < 5; round++) {
    const tries = await Promise.all([desk, lap].map((device) => device.attempt(`set -C; : >repo/.git/${round}.lock`)))
    t.is(tries.filter(({ code }) => code === 0).length, 1)
  }
  await devices.settle()
})

test('the conflicts of a work tree inside a bare repository are listed', async (t) => {
  const { desk, lap, meet } = await repository(
    t,
    'git clone -q --template= --bare . ../bare; git -C ../bare worktree add -q tree',
  )
  await desk.sh('echo desk >bare/tree/first')
  await lap.sh('echo lap >bare/tree/first')
  await meet()
  t.alike(
    (await desk.drive.conflicts()).map(({ plain }) => plain!.path.toString()),
    ['/bare/tree/first'],
  )
})

test('a repository stays readable while a new pack does not arrive', async (t) => {
  const { desk, lap, meet } = await repository(
    t,
    'head -c 900000 /dev/urandom >big; git add big; commit second; git pack-refs --all; commit third',
  )
  await git(desk, 'git gc -q; sync .')
  await desk.drive.journal.entered()
  lap.drive.arrivals.keep = () => Promise.resolve(false)
  await lap.connect([await desk.connect([])])
  await until('the loose objects are gone', () => git(lap, 'test -z "$(find .git/objects/?? -type f)"; echo gone'))
  await lap.drive.inbox.idle()
  await desk.disconnect()
  const { tree, posix } = lap.drive
  const { ino } = inodeBelow(tree, tree.get(ROOT_INO)!, 'repo/.git/packed-refs')!
  await until('the packed refs have a stand-in', () => posix.standIns.to.shownFor(ino) !== ino, { limitMs: 60_000 })
  await posix.watchers.told()
  t.is(await git(lap, 'git show HEAD:big | wc -c'), '900000')
  await git(lap, 'commit lap')
  await lap.stop()
  await lap.start()
  await meet()
  await checkHealthy(t, lap, ['second', 'third', 'lap'])
})

test('git reads an older index while the new one does not arrive, but cannot commit from it', async (t) => {
  const { desk, lap, meet } = await repository(t)
  const entries = `seq -f "100644 $(git rev-parse main:first) 0\t%0200g" 1000 | git update-index --index-info`
  await git(desk, `${entries}; git commit -qm many; sync .`)
  await desk.drive.journal.entered()
  const { tree, posix, arrivals } = lap.drive
  const keep = arrivals.keep.bind(arrivals)
  arrivals.keep = () => Promise.resolve(false)
  await lap.connect([await desk.connect([])])
  const index = () => inodeBelow(tree, tree.get(ROOT_INO)!, 'repo/.git/index')!
  await until('the index has arrived without its contents', () => index().size > 200_000)
  await desk.disconnect()
  await until('it has a stand-in', () => posix.standIns.to.shownFor(index().ino) !== index().ino)
  await posix.watchers.told()
  t.is(await git(lap, 'git ls-files'), 'first')
  t.ok(/index.lock.*Input.output error/.test(await git(lap, 'git commit -qm lap 2>&1 || true')))
  arrivals.keep = keep
  await meet()
  await until('git can commit', () => git(lap, 'commit lap; echo done'))
  t.is(await git(lap, 'git diff --name-only HEAD^ HEAD'), 'lap')
})

test('git cannot empty a list of stashes that it fails to read', async (t) => {
  const { desk, lap, meet } = await repository(t)
  await git(desk, 'echo 1 >first; git stash push -qm desk; sync .')
  await desk.drive.journal.entered()
  const { tree, arrivals } = lap.drive
  const keep = arrivals.keep.bind(arrivals)
  arrivals.keep = () => Promise.resolve(false)
  await git(desk, 'git update-ref -m "$(printf %090000d 0)" refs/stash main; sync .')
  await desk.drive.journal.entered()
  await lap.connect([await desk.connect([])])
  const log = () => inodeBelow(tree, tree.get(ROOT_INO)!, 'repo/.git/logs/refs/stash')
  await until('the list has arrived without its contents', () => log()!.size > 90_000)
  await desk.disconnect()
  await lap.drive.posix.watchers.told()
  t.ok(/Input.output error/.test(await git(lap, 'git reflog expire refs/stash 2>&1 || true')))
  arrivals.keep = keep
  await meet()
  t.ok((await git(lap, 'git reflog expire refs/stash; git reflog refs/stash')).includes('On main: desk'))
})
