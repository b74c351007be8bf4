/** Git repositories on two devices need no repair (docs/guide/git.md). */
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { branches, checkHealthy, git, repository } from '../helpers/repositories.js'
import { until } from '../helpers/until.js'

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

longTest('a work tree and a submodule come back whole if one device removes them while another commits', async (t) => {
  const prepare = `git worktree add -q --detach ../tree; git clone -q --template= . ../source
    git -c protocol.file.allow=always submodule -q add "$PWD/../source" lib; git commit -qm lib`
  const { desk, lap, meet } = await repository(t, prepare)
  const inTree = 'export GIT_DIR=../repo/.git/worktrees/tree'
  await git(desk, 'git worktree remove ../tree; git rm -q lib; rm -rf .git/modules/lib; git commit -qm removed')
  await git(lap, `${inTree}; commit in-tree`, 'tree')
  await git(lap, 'commit in-lib', 'repo/lib')
  await meet()
  const subjectIn = (dir: string, setUp = 'true') => git(desk, `${setUp}; git log -1 --format=%s 2>&1 || true`, dir)
  await until('the work tree is back', async () => (await subjectIn('tree', inTree)) === 'in-tree')
  await until('the submodule is back', async () => (await subjectIn('repo/lib')) === 'in-lib')
  t.is(await git(desk, 'git fsck --no-dangling --no-progress 2>&1', 'repo/lib'), '')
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
