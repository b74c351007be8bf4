/** Two devices use one checkout while they are apart. The next commit undoes nobody's work, or dfs lists a conflict. */
import test, { type Assert } from 'brittle'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { IS_LONG } from '../helpers/long.js'
import type { MountedDevice } from '../helpers/mounted-devices.js'
import { git, lines, repository } from '../helpers/repositories.js'
import { REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { seeded } from '../sim/network.js'

/** `side` merges cleanly with `main`, and `clash` does not. */
const BRANCHES = `git branch side; git branch clash; echo main >first; git commit -qam main; commit second
  git switch -q side; commit of-side; git switch -q clash; echo clash >first; git commit -qam clash; git switch -q main`

/** No command deletes or changes a committed file, except by merging `clash`. */
const COMMANDS = {
  status: 'touch -d "1 min ago" first; git status -s',
  add: 'echo $ME >staged-$ME; git add staged-$ME',
  commit: 'commit $ME',
  amend: 'echo $ME >$ME; git add $ME; git commit -q --amend -m $ME',
  'commit and gc': 'commit $ME; git gc -q',
  switch: 'git switch -q side',
  'new branch': 'git switch -qc $ME',
  'switch and commit': 'git switch -q side; commit $ME',
  'commit elsewhere': 'git switch -q side; commit $ME; git switch -q main',
  'move a branch':
    'git branch -f side $(git commit-tree -p side -p main -m $ME $(git merge-tree --write-tree side main))',
  detach: 'git switch -q --detach side; commit $ME',
  stash: 'echo $ME >>second; git stash -q',
  merge: 'git merge -q --no-edit side',
  'begin a merge': 'git merge -q --no-commit side 2>&1',
  'stop in a merge': '! git merge -q clash',
  rebase: 'git rebase -q side',
  'stop in a rebase': '! git rebase -q clash 2>&1',
}
type Pair = [first: keyof typeof COMMANDS | (string & {}), second: keyof typeof COMMANDS | (string & {})]

const TIPS =
  "git for-each-ref --format='%(objectname)' refs/heads refs/stash; test -d .git/rebase-merge || git rev-parse HEAD"

/** Plays each pair in a repository of its own. The desk goes first. Returns the tips that the commands have made. */
async function play(t: Assert, pairs: Pair[], prepare = '') {
  const copies = pairs.map((_, n) => `cp -a . ../${n}`).join('; ')
  const { devices, desk, lap, meet } = await repository(t, `${BRANCHES}\n${prepare}\n${copies}`)
  const tips = pairs.map((): string[] => [])
  for (const [i, device] of [desk, lap].entries()) {
    for (const [n, pair] of pairs.entries()) {
      const before = lines(await git(device, TIPS, `${n}`))
      const script = COMMANDS[pair[i] as keyof typeof COMMANDS] ?? pair[i]
      const after = await git(device, `ME=${['desk', 'lap'][i]}; (${script}) >/dev/null; ${TIPS}`, `${n}`)
      tips[n].push(...lines(after).filter((tip) => !before.includes(tip)))
    }
    await device.drive.sync()
    await device.drive.journal.entered()
  }
  await meet()
  return { devices, desk, lap, meet, tips }
}

async function conflictBranches({ drive }: MountedDevice, n: number): Promise<string[]> {
  const all = await drive.conflicts()
  return all.flatMap(({ branch, aside }) => (branch && String(aside.path).startsWith(`/${n}/`) ? branch.name : []))
}

/** Commits a new file, and returns what else the commit has deleted or changed. Git refuses while files are unmerged. */
function reversalsIn(device: MountedDevice, n: number): Promise<string> {
  const script = `test -z "$(git ls-files -u)" || exit 0; commit next; git diff --name-only --diff-filter=M HEAD^ HEAD
    for parent in $(git rev-parse HEAD^@); do git diff --name-only --no-renames --diff-filter=D $parent HEAD; done`
  return git(device, script, `${n}`)
}

function unreachableOf(device: MountedDevice, n: number, tips: string[]): Promise<string> {
  const stashes = '$(git stash list --format=%H)'
  return git(device, `git rev-list ${tips.join(' ')} HEAD --not HEAD --branches --tags ${stashes}`, `${n}`)
}

const names = Object.keys(COMMANDS)
const random = seeded(95)
const ALL = names.flatMap((first) => names.map((second): Pair => [first, second]))
const DRAWN = ALL.map((pair) => ({ pair, rank: random() }))
  .sort((a, b) => a.rank - b.rank)
  .map(({ pair }) => pair)
const BATCH = 12

for (let from = 0; from < (IS_LONG ? DRAWN.length : BATCH); from += BATCH) {
  test(`pairs of everyday commands, from ${from + 1}`, async (t) => {
    const pairs = DRAWN.slice(from, from + BATCH)
    const { desk, lap, tips } = await play(t, pairs)
    for (const [n, pair] of pairs.entries()) {
      const device = n % 2 ? desk : lap
      if ((await conflictBranches(device, n)).length === 0) t.is(await reversalsIn(device, n), '', pair.join(' | '))
      await git(
        device,
        'test ! -d .git/rebase-merge || { git add -A; git rebase --abort || git rebase --quit; }',
        `${n}`,
      )
      t.is(await unreachableOf(device, n, tips[n]), '', pair.join(' | '))
    }
  })
}

test('the index comes from the device that has moved HEAD or its branch, and the other stays as a copy', async (t) => {
  const expected: [...Pair, status: string][] = [
    ['commit', 'add', '?? staged-lap'],
    ['add', 'commit and gc', '?? staged-desk'],
    ['commit and gc', 'add', '?? staged-lap'],
    ['switch', 'commit', '?? lap'],
    ['commit', 'git switch -q side; git switch -q main', ''],
    ['git switch -qc new', 'git reset -q --hard HEAD^', 'D second'],
    ['begin a merge', 'add', 'A  of-side\n?? staged-lap'],
  ]
  const { desk, lap } = await play(
    t,
    expected.map(([first, second]) => [first, second]),
  )
  for (const [n, [first, second, status]] of expected.entries()) {
    t.is(await git(lap, 'git status -s', `${n}`), status, `${first} | ${second}`)
    t.alike(await conflictBranches(desk, n), [])
  }
  t.is(await git(desk, 'GIT_INDEX_FILE=$(echo .git/index?*) git diff --cached --name-only HEAD^', '0'), 'staged-lap')
})

test('a linked work tree has one state too', async (t) => {
  const inTree = (script: string) => `export GIT_DIR=.git/worktrees/tree GIT_WORK_TREE=$PWD; ${script}`
  const pair: Pair = [inTree(COMMANDS.commit), inTree(COMMANDS.add)]
  const { lap } = await play(t, [pair], 'git worktree add -q ../tree')
  t.is(await git(lap, inTree('git status -s'), '0'), '?? staged-lap')
})

const guide = readFileSync(join(REPOSITORY, 'docs/guide/git.md'), 'utf8')
const RECIPE = /```sh\n(.*?)```/s.exec(guide)![1]
/** As in a terminal, a command that fails does not end the shell. */
const inBash = (script: string) => `bash -c '${script}' 2>&1`
const remedyFor = (situation: string) => new RegExp(`^\\|[^|]*${situation}[^|]*\\| \`([^\`]*)\``, 'm').exec(guide)![1]

test("the guide's commands keep all work in each situation that yields a conflict branch", async (t) => {
  const bare = (script: string) => `${script}; git push -q bare.git HEAD:main; git reset -q --hard HEAD^`
  const stash = (file: string) => `echo $ME >>${file}; git stash -q; git reflog expire refs/stash`
  const situations: [...Pair, remedy?: string][] = [
    ['commit and gc', 'commit'],
    ['commit $ME; echo 1 >>$ME; echo 2 >untracked', 'commit $ME; echo 3 >>second; git add second'],
    ['commit cfg; echo 4 >>cfg', 'echo cfg >.gitignore; git add .gitignore; git commit -qm ignore'],
    ['commit elsewhere', 'commit elsewhere'],
    ['commit elsewhere', 'switch'],
    ['begin a merge', 'commit', 'cherry-pick'],
    ['commit', 'stop in a rebase', 'rebase'],
    [stash('first'), stash('second'), 'stash'],
    ['detach', 'detach', 'detached'],
    ['git tag v1 side', 'git tag v1 clash', 'tag'],
    [bare('commit $ME'), bare('commit $ME'), 'bare'],
  ]
  const { devices, desk, lap, meet, tips } = await play(
    t,
    situations.map(([first, second]) => [first, second]),
    'git clone -q --template= --bare . bare.git; mkdir .git/info; echo bare.git >.git/info/exclude',
  )
  const temp = scratchDir(t)
  for (const [n, [first, second, remedy]] of situations.entries()) {
    const [title, dir] = [`${first} | ${second}`, remedy === 'bare' ? `${n}/bare.git` : `${n}`]
    const found = await conflictBranches(lap, n)
    t.is(found.length, 1, title)
    const name = found[0].replace('tags/', '')
    const tip = await git(lap, `git rev-parse ${name}`, dir)
    const run = (script: string) => git(lap, `export TMPDIR=${temp}; other=${name}; ${script}`, dir)
    const recipe = inBash(RECIPE.replace(/main-conflict-\S+/, name))
    if (remedy) {
      await t.exception(run(recipe), /fatal|error/, 'the recipe does not apply, and stops')
      await run(remedyFor(remedy))
    }
    if (!remedy || ['cherry-pick', 'rebase'].includes(remedy)) {
      await run(recipe)
      const lacking = tips[n].map((one) => `git diff --name-only --no-renames --diff-filter=D ${one} HEAD`)
      t.is(await run(lacking.join('; ')), '', 'the branch has the files of both devices')
    }
    t.alike(await conflictBranches(lap, n), [], title)
    if (remedy === 'stash') {
      t.is(await run('git stash pop -q; cat first second | grep -cx -e desk -e lap'), '2')
      continue
    }
    t.is(await run(`git rev-list ${tip} --not --branches --tags $(git log -g --format=%H stash 2>/dev/null)`), '')
    t.is(await unreachableOf(lap, n, tips[n]), '', title)
  }
  t.is(await git(lap, 'git status -s', '0'), '')
  t.is(await git(lap, 'git status -s', '1'), 'M desk\n M second\n?? untracked')
  t.is(
    await git(lap, 'cat desk untracked second ../2/cfg | xargs', '1'),
    'desk 1 2 second 3 cfg 4',
    'uncommitted changes stay',
  )
  t.is(await git(lap, 'git status -s -uno', '3'), '', 'files that only the merge brings are checked out')
  await devices.part()
  await git(desk, 'commit later', '0')
  await meet()
  t.alike(await desk.drive.conflicts().then((all) => all.filter(({ branch }) => branch)), [], 'no branch comes back')
})

test("the guide's commands continue after a conflict, and stage no untracked file", async (t) => {
  const edit = 'echo $ME >second; git commit -qam $ME'
  const { lap } = await play(t, [[edit, `${edit}; echo secret >.env`]])
  const [name] = await conflictBranches(lap, 0)
  const recipe = RECIPE.replace(/main-conflict-\S+/, name)
    .trim()
    .split('\n')
  const finish = 'echo both | tee second >"$temp/second"; git -C "$temp" commit -qa --no-edit'
  const script = ['rm second\\ *', ...recipe, finish, ...recipe.slice(-3)].join('\n')
  await git(lap, `TMPDIR=${scratchDir(t)} ${inBash(script)}`, '0')
  t.is(await git(lap, 'git status -s; git show main:second', '0'), '?? .env\nboth')
  t.alike(await lap.drive.conflicts(), [])
})

test('work trees that two devices have added under one name are a conflict', async (t) => {
  const add = 'git worktree add -q ../of-$ME/tree -b $ME'
  const { lap } = await play(t, [[add, add]])
  const paths = (await lap.drive.conflicts()).map(({ plain }) => String(plain?.path))
  t.ok(paths.includes('/0/.git/worktrees/tree/gitdir'), paths.join())
})
