/** Real programs work in one folder on two devices, and accept the result of each choice. */
import test, { type Assert } from 'brittle'
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Keep } from '../../lib/api.js'
import { visit } from '../helpers/browser.js'
import { longTest } from '../helpers/long-test.js'
import { MountedDevices, type MountedDevice } from '../helpers/mounted-devices.js'
import { hasProgram, need } from '../helpers/programs.js'
import { REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { Skipped } from '../helpers/skipped.js'
import { until } from '../helpers/until.js'

type Work = (device: MountedDevice, mark: string) => Promise<unknown>

/** The desk makes the choice. Returns the laptop. */
async function resolved(t: Assert, path: string, keep: Keep, work: Work): Promise<MountedDevice> {
  const devices = await MountedDevices.start(t, ['desk', 'lap'], {
    wholeFolders: 'on',
    retention: 'auto',
    locks: 'connected',
  })
  const [desk, lap] = devices.all
  await work(desk, 'first')
  await devices.part()
  await work(desk, 'desk')
  await work(lap, 'lap')
  await devices.meet()
  await until('both have saved', async () => (await desk.drive.conflicts())[0].folder!.versions.length === 2)
  t.alike(
    (await desk.drive.conflicts()).map(({ plain }) => plain!.path.toString()),
    [path],
  )
  await desk.drive.resolveConflict(path, keep)
  await devices.settle()
  return lap
}

const hasJujutsu = (): void => {
  if (!hasProgram('jj')) throw new Skipped('jj is missing: micromamba install -c conda-forge jujutsu')
}

/** `look` touches a file first, so that the program has something to refresh. */
const CHECKOUTS = {
  Mercurial: {
    check: () => need('hg'),
    create: 'hg init repo',
    commit: (mark: string) => `echo ${mark} >${mark}; hg commit -qAu a -m ${mark}`,
    look: 'touch -d yesterday first; hg status; hg log >/dev/null',
    state: `hg verify -q; hg status; hg log -r ::. -T '{desc} '`,
    expected: 'first second third',
  },
  Jujutsu: {
    check: hasJujutsu,
    create: 'jj git init --quiet --config git.colocate=false repo',
    commit: (mark: string) => `echo ${mark} >${mark}; jj commit --quiet -m ${mark}`,
    look: 'touch -d yesterday first; jj st; jj log',
    state: `jj log --no-graph --reversed -T 'description.first_line() ++ " "'`,
    expected: 'first second third',
  },
  Subversion: {
    check: () => need('svn'),
    create: 'svnadmin create "$HOME/server"; svn checkout -q "file://$HOME/server" repo',
    commit: (mark: string) => `echo ${mark} >${mark}; svn add -q ${mark}; svn commit -qm message`,
    look: 'touch -d yesterday first; svn status; svn diff; svn info',
    state: 'svn status; svn status -v | wc -l',
    expected: '4',
  },
}

for (const [program, { check, create, commit, look, state, expected }] of Object.entries(CHECKOUTS)) {
  const declare = program === 'Mercurial' ? test : longTest
  declare(`${program}: looking on a second device is no conflict`, async (t) => {
    check()
    const devices = await MountedDevices.start(t, ['desk', 'lap'], { wholeFolders: 'on', locks: 'connected' })
    const [desk, lap] = devices.all
    const home = `export HOME="${scratchDir(t)}" JJ_USER=a JJ_EMAIL=a@example.org`
    const run = (device: MountedDevice, script: string) => device.sh(`${home}; cd repo; ${script}`)
    await desk.sh(`${home}; ${create}; cd repo; ${commit('first')}`)
    for (const mark of ['second', 'third']) {
      await devices.part()
      if (mark === 'second') await run(lap, look)
      await run(desk, commit(mark))
      if (mark === 'third') await run(lap, look)
      await devices.meet()
      await until(
        'no copy is left',
        async () => (await devices.settle(), await lap.sh('find . -name "*(conflict*"')) === '',
      )
      t.alike(await lap.drive.conflicts(), [])
    }
    t.is(await run(lap, state), expected)
  })
}

test('a program that waits for a file lock does not hold back the changes that come with it', async (t) => {
  const devices = await MountedDevices.start(t, ['desk', 'lap'], { wholeFolders: 'on', locks: 'connected' })
  const [desk, lap] = devices.all
  await desk.sh('mkdir -p .hg/store; touch .hg/requires shared')
  await devices.part()
  await lap.sh('ln -s host:1 .hg/store/lock')
  await desk.sh('flock shared touch .hg/store/data')
  await lap.connect([await desk.connect([])])
  await until('they are connected', () => lap.drive.order.delegations!.isAlone === false)
  t.is(await lap.sh('flock -n shared ls .hg/store'), 'data\nlock')
})

const GIT = `export PATH="${REPOSITORY}/.ci/recent-git/bin:$PATH" GIT_CONFIG_GLOBAL=/dev/null EMAIL=a@example.org GIT_AUTHOR_NAME=a GIT_COMMITTER_NAME=a`

for (const keep of ['mine', 'theirs', 'both'] as const) {
  const kept = keep === 'theirs' ? 'lap' : 'desk'
  const declareFor = (usual: Keep) => (keep === usual ? test : longTest)

  declareFor('both')(`Mercurial: ${keep}`, async (t) => {
    need('hg')
    const lap = await resolved(t, '/repo/.hg', keep, (device, mark) =>
      device.sh(`[ -d repo ] || hg init repo; cd repo; echo ${mark} >${mark}; hg commit -qAu a -m ${mark}`),
    )
    const log = (dir: string) => lap.sh(`cd ${dir}; hg verify -q; hg log -T '{desc} '`)
    t.is(await log('repo'), `${kept} first`)
    t.alike(await lap.drive.conflicts(), [])
    if (keep !== 'both') return
    await lap.sh('mkdir other; mv "repo/.hg (lap)" other/.hg')
    t.is(await log('other'), 'lap first')
  })

  declareFor('mine')(`git with reftables: ${keep}`, async (t) => {
    if (!spawnSync('sh', ['-c', `${GIT}; git init -h`]).stdout.includes('ref-format'))
      throw new Skipped('git lacks reftables: micromamba create -p .ci/recent-git -c conda-forge git')
    const lap = await resolved(t, '/repo/.git/reftable', keep, (device, mark) =>
      device.sh(`${GIT}; [ -d repo ] || git init -q --template= --ref-format=reftable -b main repo; cd repo
        echo ${mark} >${mark}; git add ${mark}; git commit -qm ${mark}
        for n in 1 2; do echo ${mark}$n >${mark}; git stash -qm ${mark}$n; done; git gc -q`),
    )
    const git = (script: string) => lap.sh(`${GIT}; cd repo; ${script}`)
    t.is(await git('git log --format=%s'), `${kept}\nfirst`)
    t.is((await lap.drive.conflicts()).length, keep === 'both' ? 0 : 1)
    await git(/```sh\n(other=[^`]*)```/.exec(readFileSync(join(REPOSITORY, 'docs/reference/git.md'), 'utf8'))![1])
    t.is(
      await git('git gc -q --prune=now; git fsck --no-dangling; git log --all --format=%s | grep -v : | sort'),
      'desk\nfirst\nlap',
    )
    const stashes = 'git stash list --format=%s; git for-each-ref --format="%(subject)" refs/other'
    t.is(await git(`(${stashes}) | grep -oE '(desk|lap)[12]' | sort -u`), 'desk1\ndesk2\nlap1\nlap2')
    t.is(await git('git diff --cached --name-only'), '', 'the next commit undoes nothing')
    t.alike(await lap.drive.conflicts(), [])
  })

  longTest(`Chromium: ${keep}`, async (t) => {
    need('chromium')
    const page = join(scratchDir(t), 'page.html')
    writeFileSync(
      page,
      '<body><script>document.write(localStorage.seen = (localStorage.seen ?? "") + location.hash)</script>',
    )
    const browse = (device: MountedDevice, mark: string, profile = 'profile') =>
      visit(device.path(profile), `file://${page}#${mark}`)
    const lap = await resolved(t, '/profile', keep, browse)
    t.is(await browse(lap, 'last'), `#first#${kept}#last`)
    if (keep === 'both') t.is(await browse(lap, 'last', 'profile (lap)'), '#first#lap#last')
  })
}
