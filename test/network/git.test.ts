/** Git repositories on two devices need no repair (docs/guide/git.md). */
import test, { type Assert } from 'brittle'
import { Household } from '../helpers/household.js'
import type { MountedDevice } from '../helpers/mounted-devices.js'
import { branches, git, lines, repository } from '../helpers/repositories.js'
import { until } from '../helpers/until.js'
import type { Drive } from '../../lib/drive.js'
import { inodeBelow } from '../../lib/git/directories.js'
import { ROOT_INO } from '../../lib/tree/inode.js'

/** Git works without a complaint, and keeps the commits even when it forgets its reflogs. */
async function checkHealthy(t: Assert, device: MountedDevice, subjects: string[], dir?: string): Promise<void> {
  const conflicts = (await device.drive.conflicts()).map(({ aside, branch }) => branch?.name ?? aside.path.toString())
  t.alike(
    conflicts.filter((path) => /\.git\/|^\/bare/.test(path)),
    [],
  )
  t.is((await device.drive.status()).conflicts, conflicts.length)
  const clean = 'git reflog expire --expire=now --all; git gc -q --prune=now; git fsck --no-dangling --no-progress'
  t.is(await git(device, `(${clean}) 2>&1`, dir), '')
  const all = lines(await git(device, 'git log --all --format=%s', dir))
  t.alike(
    subjects.filter((subject) => !all.includes(subject)),
    [],
    'no commit is missing',
  )
}

const STEPS = {
  commits: '',
  packs: 'git pack-refs --all',
  collects: 'git gc -q',
}

for (const [first, second] of [
  ['commits', 'commits'],
  ['packs', 'commits'],
  ['commits', 'packs'],
  ['collects', 'collects'],
] as const) {
  test(`one device ${first} and the other ${second}: each tip is a branch`, async (t) => {
    const { desk, lap, meet } = await repository(t)
    await git(desk, 'commit desk1')
    await git(lap, 'commit lap1')
    await git(desk, `commit desk2; ${STEPS[first]}`)
    await git(lap, `commit lap2; ${STEPS[second]}`)
    await meet()
    const found = await branches(desk)
    t.alike(found.map((line) => line.split(' ')[1]).sort(), ['desk2', 'lap2'], found.join())
    t.ok(found[0].startsWith('main '))
    t.alike(await branches(lap), found)
    await checkHealthy(t, desk, ['desk1', 'desk2', 'lap1', 'lap2'])
    const [{ branch }] = await desk.drive.conflicts()
    await git(desk, `git branch -qD ${branch!.name}`)
    t.alike(await desk.drive.conflicts(), [], 'the branch is a conflict until it is deleted')
  })
}

test('branches that only one device has changed keep their names after both have packed them', async (t) => {
  const { desk, lap, meet } = await repository(t, 'git branch side; git branch still')
  await git(desk, 'commit desk; git branch topic/new; git branch a; git gc -q')
  await git(lap, 'git checkout -q side; commit lap; git tag -am tagged v1.0; git gc -q')
  await meet()
  t.alike(await branches(lap), ['a desk', 'main desk', 'side lap', 'still first', 'topic/new desk'])
  t.is(await git(desk, 'git tag'), 'v1.0')
  await checkHealthy(t, lap, ['desk', 'lap'])
})

test('stashes, detached commits, work trees and bare repositories keep their commits', async (t) => {
  const prepare = 'git worktree add -q ../tree; git clone -q --template= --bare . ../bare'
  const { desk, lap, meet } = await repository(t, prepare)
  for (const device of [desk, lap]) {
    const name = device === desk ? 'desk' : 'lap'
    await git(device, `git checkout -q --detach; commit ${name}; git push -q ../bare HEAD:main`)
    await git(device, `echo ${name} >first; git stash -qm ${name}; git gc -q`)
    await git(device, `export GIT_DIR=../repo/.git/worktrees/tree; commit tree-${name}`, 'tree')
  }
  await meet()
  const stashes = await git(desk, 'git stash list --format=%s; git log --branches --format=%s')
  t.ok(stashes.includes('): desk') && stashes.includes('): lap'), stashes)
  await checkHealthy(t, desk, ['desk', 'lap', 'tree-desk', 'tree-lap'])
  await checkHealthy(t, lap, ['desk', 'lap'], 'bare')
})

for (const [which, prepare] of [
  ['the first', ''],
  ['a further', 'echo older >first; git stash -q; git pack-refs --all'],
]) {
  test(`${which} stash stays on top when both devices pack their refs`, async (t) => {
    const { desk, lap, meet } = await repository(t, prepare)
    await git(desk, 'echo stashed >first; git stash -q; git pack-refs --all')
    await desk.drive.sync()
    await desk.drive.journal.entered()
    await git(lap, 'git branch side; git pack-refs --all')
    await meet()
    t.is(await git(lap, 'git show stash:first 2>&1 || true'), 'stashed')
    t.is(await git(lap, 'git reset -q --hard; git stash pop -q || true; cat first'), 'stashed')
  })
}

test('objects that one device needs survive the gc of another', async (t) => {
  const packed =
    'echo packed | git hash-object -w --stdin | git pack-objects -q .git/objects/pack/pack; git prune-packed'
  const old = 'git checkout -qb old; commit old; git checkout -q main'
  const { desk, lap, meet } = await repository(t, `${packed}; ${old}`)
  await git(lap, 'git checkout -q old; commit continued')
  await git(desk, 'git branch -qD old; git reflog expire --expire=now --all; git gc -q --prune=now')
  await git(lap, 'commit packed')
  await meet()
  await checkHealthy(t, desk, ['old', 'continued', 'packed'])
  await meet()
  t.is(await git(lap, 'git count-objects'), '0 objects, 0 kilobytes', 'a gc that has seen everything stays done')
})

test('folders that git removes and creates again are joined with what another device wrote there', async (t) => {
  const all = "for n in $(seq 0 255); do printf '.git/objects/%02x ' $n; done | xargs mkdir -p"
  const { desk, lap, meet } = await repository(t, `${all}; git branch team/old`)
  for (const [device, script] of [
    [desk, 'git gc -q'],
    [lap, 'commit of-lap; git branch team/lap; git branch team/both'],
    [desk, `${all}; commit of-lap; commit of-desk; git branch team/desk; git branch team/both`],
  ] as const) {
    await git(device, script)
    await device.drive.sync()
    device.drive.journal.commit()
  }
  await meet()
  t.is(await git(lap, "find .git -type d -name '*(conflict*'"), '')
  await checkHealthy(t, lap, ['of-lap', 'of-desk'])
  t.ok((await branches(lap)).includes('team/desk of-desk'))
})

test('a shallow clone that both devices have fetched into stays usable', async (t) => {
  const origin = 'for b in a b; do git checkout -qb $b main; commit ${b}1; commit ${b}2; done; git checkout -q main'
  const clone = 'git clone -q --template= --depth 1 file://$PWD ../clone'
  const { desk, lap, meet } = await repository(t, `${origin}; ${clone}`)
  await git(desk, 'git fetch -q --depth 1 ../repo a:a', 'clone')
  await git(lap, 'git fetch -q --depth 1 ../repo b:b', 'clone')
  await meet()
  await checkHealthy(t, lap, ['a2', 'b2'], 'clone')
})

test('the branches a and a/b both survive, packed or not', async (t) => {
  const { desk, lap, meet } = await repository(t)
  const make = (names: string[]) =>
    names.map((name) => `git branch ${name} $(git commit-tree -p main -m ${name} main:)`).join('; ')
  await git(lap, `${make(['c/x', 'd'])}; git pack-refs --all; ${make(['a/x', 'b'])}`)
  await git(desk, `${make(['a', 'b/x', 'c', 'd/x'])}; git pack-refs --all`)
  await meet()
  await git(
    desk,
    "for b in $(git branch --format='%(refname)'); do git update-ref $b $(git commit-tree -p $b -m next main:); done",
  )
  await checkHealthy(t, desk, ['a', 'a/x', 'b', 'b/x', 'c', 'c/x', 'd', 'd/x'])
})

test('a hidden tip is kept if git packs the refs again, and removes their folder, before the tidying', async (t) => {
  const { devices, desk, lap, meet } = await repository(t, 'git checkout -qb topic/a')
  await git(desk, 'commit desk; git pack-refs --all')
  // In the opposite order, the laptop's ref would become a conflict copy, and hide nothing.
  await desk.drive.sync()
  await desk.drive.journal.entered()
  await git(lap, 'commit lap')
  for (const { drive } of devices.all) await drive.gitRefs.close()
  await devices.meet()
  t.is(await git(desk, 'ls .git/refs/heads/topic; git log --format=%s'), 'a\nlap\nfirst', 'the tip is hidden')
  await git(desk, 'git pack-refs --all; test ! -e .git/refs/heads/topic')
  await devices.part()
  for (const device of devices.all) await device.stop().then(() => device.start())
  await meet()
  await checkHealthy(t, lap, ['desk', 'lap'])
})

test('a tip that arrives while git holds the lock is kept, also across a restart', async (t) => {
  const { devices, desk, lap, meet } = await repository(t)
  await git(lap, 'commit lap')
  await lap.drive.sync()
  await lap.drive.journal.entered()
  await git(desk, 'git commit-tree -p main -m desk main: >.git/refs/heads/main.lock')
  await devices.meet()
  await devices.part()
  await git(desk, 'mv .git/refs/heads/main.lock .git/refs/heads/main')
  await desk.stop()
  await desk.start()
  await meet()
  t.alike(await branches(lap), ['main desk', 'main-conflict lap'])
})

test('with the setting off, the copies stay and are listed', async (t) => {
  const { desk, lap, meet } = await repository(t)
  for (const device of [desk, lap]) {
    await device.drive.setConfig('git', 'off')
    await git(device, `commit ${device === desk ? 'desk' : 'lap'}`)
  }
  await meet()
  const copies = (await desk.drive.conflicts()).map(({ plain }) => plain!.path.toString())
  t.ok(copies.includes('/repo/.git/index') && copies.includes('/repo/.git/refs/heads/main'))
  await desk.drive.setConfig('git', 'on')
  await until('the copy is a branch', async () => (await branches(lap)).length === 2)
})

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

const [FIRST, OF_DESK, OF_LAP] = ['1', '2', '3'].map((digit) => digit.repeat(40))
const MAIN = '/git/refs/heads/main'

async function replace({ fs }: Drive, path: string, line: string) {
  await fs.writeFile(`${path}.lock`, `${line}\n`)
  await fs.rename(`${path}.lock`, path)
}

async function pack(drive: Drive, tip: string) {
  await replace(drive, '/git/packed-refs', `${tip} refs/heads/main`)
  await drive.fs.rm(MAIN)
}

/** Two devices with a git directory but without mounts. The second one has left. */
async function household(t: Assert) {
  const home = new Household(t)
  const [desk, lap] = [await home.add('desk'), await home.add('lap')]
  await desk.drive.setConfig('git', 'on')
  for (const path of ['/git/objects', '/git/refs/heads']) await desk.drive.fs.mkdir(path, { recursive: true })
  await replace(desk.drive, '/git/HEAD', 'ref: refs/heads/main')
  await replace(desk.drive, MAIN, FIRST)
  const conflictingTip = () =>
    until('a conflict branch', async () => {
      const { fs } = desk.drive
      const branch = (await fs.readdir('/git/refs/heads')).find((name) => name.startsWith('main-conflict-'))
      return (await fs.readFile(`/git/refs/heads/${branch}`, 'utf8')).trim()
    })
  return { home, desk, lap, lapId: await home.leave(lap), conflictingTip }
}

test('a resync that replaces HEAD keeps the packed tip that a reapplied ref hides', async (t) => {
  const { home, desk, lap, lapId, conflictingTip } = await household(t)
  await pack(desk.drive, OF_DESK)
  await home.setAside(desk, lapId)
  await desk.stop()
  await lap.start()
  await replace(lap.drive, MAIN, OF_LAP)
  await replace(lap.drive, '/git/HEAD', 'ref: refs/heads/side')
  await lap.stop()
  await desk.start()
  await home.comeBack(lap, { resyncs: true })
  t.is(await conflictingTip(), OF_DESK)
})

test('a resync keeps a packed tip that was hidden by a merge, and then packed away', async (t) => {
  const { home, desk, lap, conflictingTip } = await household(t)
  await replace(desk.drive, MAIN, OF_DESK)
  await desk.stop()
  await lap.start()
  await pack(lap.drive, OF_LAP)
  // The lock delays the tidying until after the resync.
  await lap.drive.fs.writeFile(`${MAIN}.lock`, '')
  await lap.stop()
  await desk.start()
  // The desk stands for a device that never receives the packed tip.
  await desk.drive.gitRefs.close()
  await home.comeBack(lap)
  await until('the loose ref hides the packed one', () => lap.drive.fs.readFile(MAIN))
  await pack(lap.drive, OF_DESK)
  await home.setAside(desk, await home.leave(lap))
  await home.comeBack(lap, { resyncs: true })
  await lap.drive.fs.rm(`${MAIN}.lock`)
  t.is(await conflictingTip(), OF_LAP)
})

for (const [what, headOfDesk, index, isConflict] of [
  ['only it has moved a branch', '', 'of lap', false],
  ['the others have switched branches', 'ref: refs/heads/side', 'of desk', true],
] as const) {
  test(`after a resync, the checkout has one state or is a conflict: ${what}`, async (t) => {
    const { home, desk, lap, lapId } = await household(t)
    const stage = async ({ fs }: Drive, name: string) => {
      await fs.writeFile('/git/index.lock', indexWith(name))
      await fs.rename('/git/index.lock', '/git/index')
    }
    await stage(desk.drive, 'of desk')
    await desk.drive.fs.writeFile('/git/objects/staged', '')
    if (headOfDesk) await replace(desk.drive, '/git/refs/heads/side', OF_DESK)
    if (headOfDesk) await replace(desk.drive, '/git/HEAD', headOfDesk)
    await home.setAside(desk, lapId)
    await desk.stop()
    await lap.start()
    await stage(lap.drive, 'of lap')
    await replace(lap.drive, MAIN, OF_LAP)
    await lap.stop()
    await desk.start()
    await home.comeBack(lap, { resyncs: true })
    await until('nothing is left to tidy', async () => !(await lap.drive.gitRefs.flush()))
    t.ok((await lap.drive.fs.readFile('/git/index')).includes(index))
    t.is((await lap.drive.conflicts()).length, Number(isConflict))
  })
}

/** An index of version 2 with one entry. */
function indexWith(path: string): Buffer {
  const entry = Buffer.alloc(8 * Math.ceil((63 + path.length) / 8))
  entry.write(path, 62)
  return Buffer.concat([Buffer.from('DIRC\0\0\0\x02\0\0\0\x01'), entry, Buffer.alloc(20)])
}
