/** Checkouts on different branches with more devices, other layouts, and git's own cleanup (docs/reference/git.md). */
import { spawnSync } from 'node:child_process'
import test from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { MountedDevices } from '../helpers/mounted-devices.js'
import { Skipped } from '../helpers/skipped.js'
import { FILES, GIT, git, repository, rest, STATE, WORK } from '../helpers/switches.js'
import { until } from '../helpers/until.js'

test('the device that has worked last keeps the checkout, and git gc spares what the other has staged', async (t) => {
  const devices = await repository(t)
  const [desk, lap] = devices.all
  await git(desk, WORK.desk)
  const theirs = await git(lap, `${WORK.lap}; echo newer >login; ${STATE}`)
  const own = await git(desk, `echo more >>draft; ${STATE}`)
  await git(lap, 'touch .git/index.lock; rm .git/index.lock')
  await devices.meet()
  t.is(await git(lap, `git add -A --dry-run >/dev/null; ${STATE}`), own, 'git waits until the mixture has gone')
  await rest(devices)
  await git(desk, 'git gc -q --prune=now')
  await rest(devices)
  await lap.drive.resolveConflict('/repo', 'mine')
  t.is(await git(lap, `${STATE}; git show :login`), `${theirs}\nstaged`)
  await git(lap, 'git reset -q; git gc -q --prune=now')
  await rest(devices)
  t.is(await git(desk, 'git count-objects'), '0 objects, 0 kilobytes', 'after the resolution, nothing comes back')
})

longTest('the edits of a third device that arrive first do not keep a version from being saved', async (t) => {
  const devices = await repository(t, ['desk', 'lap', 'third'])
  const [desk, lap, third] = devices.all
  await git(desk, WORK.desk)
  await git(third, 'echo thesis >thesis')
  const two = new MountedDevices([desk, third])
  await until('the version of desk has no rival', async () => {
    await rest(two)
    third.drive.replica.acknowledge()
    return (await desk.sh('ls -A')) === 'repo'
  })
  await two.part()
  const own = await git(desk, FILES)
  const theirs = await git(lap, `${WORK.lap}; ${STATE}`)
  await rest(devices)
  for (const device of devices.all) t.is(await git(device, STATE), theirs)
  const [{ aside, folder }] = await third.drive.conflicts()
  t.alike([await git(third, FILES, `.${aside.path.toString()}`), folder!.missing], [own, []])
})

longTest(
  'lines that both branches have appended are parted again, and an open file hides no other version',
  async (t) => {
    const devices = await repository(t)
    const [desk, lap] = devices.all
    await git(desk, 'git switch -qc one; echo desk >>login; git commit -qam desk; echo desk >price')
    const shell = await desk.shell()
    await shell.ask('exec 3>>repo/price')
    await git(lap, 'git switch -qc two; echo lap >>login; git commit -qam lap; echo lap >price')
    await rest(devices)
    await shell.ask('echo later >&3')
    await shell.end()
    await rest(devices)
    t.is(await git(lap, 'git branch --show-current; cat login'), 'two\nmain\nlap')
    t.is(await git(lap, 'cat price* | sort -u | xargs'), 'desk lap later')
  },
)

longTest('a choice stands when the missing device returns with more work', async (t) => {
  const devices = await repository(t, ['desk', 'lap', 'relay'])
  const [desk, lap, relay] = devices.all
  await git(lap, WORK.lap)
  const own = await git(desk, `${WORK.desk}; ${STATE}`)
  for (const device of [lap, desk]) {
    const two = new MountedDevices([relay, device])
    await rest(two)
    await two.part()
  }
  await desk.drive.resolveConflict('/repo', 'current')
  await desk.stop().then(() => desk.start())
  await desk.drive.afterMerge.flush()
  t.alike(await desk.drive.conflicts(), [])
  const theirs = await git(lap, `echo more >price; echo thesis >thesis; ${FILES}`)
  await rest(devices)
  for (const device of devices.all) t.is(await git(device, STATE), own)
  const [{ aside, folder }, ...others] = await desk.drive.conflicts()
  t.alike(
    [await git(desk, FILES, `.${String(aside.path)}`), folder!.isMixed, folder!.missing, others],
    [theirs, false, [], []],
  )
  t.absent((await relay.drive.conflicts())[0].folder!.versions.some(({ isThisDevice }) => isThisDevice))
})

longTest('a whole folder that git tracks belongs to its branch', async (t) => {
  const devices = await repository(t)
  const [desk, lap] = devices.all
  const whole = (name: string) => `mkdir ${name}; touch ${name}/.dfs-whole; echo 1 >${name}/a`
  await git(desk, `git switch -q release; ${whole('ours')}; git add -A; git commit -qm whole; git switch -q main`)
  await devices.meet()
  await devices.part()
  const own = await git(desk, `git switch -q release; ${STATE}`)
  const theirs = await git(lap, `git switch -q trial; ${whole('theirs')}; git add -A; ${STATE}`)
  await rest(devices)
  t.is(await git(desk, STATE), theirs)
  await desk.drive.resolveConflict('/repo', 'mine')
  t.is(await git(desk, STATE), own)
})

longTest('the versions of a checkout at the top of the drive lie inside it, where git ignores them', async (t) => {
  const devices = await repository(t, ['desk', 'lap'], '.')
  const [desk, lap] = devices.all
  const state = 'git branch --show-current; git status --porcelain; cat price login */file'
  await desk.drive.createSnapshot('before')
  const own = await git(desk, `${WORK.desk}; ${state}`, '.')
  const theirs = await git(lap, `${WORK.lap}; ${state}`, '.')
  await rest(devices)
  t.is(await git(desk, state, '.'), theirs)
  t.is(await desk.sh('cat checkout*/draft; ls .dfs/snapshots'), 'draft\nbefore')
  await desk.drive.resolveConflict('/', 'mine')
  await rest(devices)
  t.alike([await git(lap, state, '.'), await lap.drive.conflicts()], [own, []])
})

longTest('git ignores the hidden version of a nested checkout', async (t) => {
  const devices = await repository(t)
  const [desk, lap] = devices.all
  await git(desk, 'git init -q --template= -b main inner; cd inner; git commit -qm first --allow-empty')
  await git(desk, 'echo /inner >.gitignore; git add -A; git commit -qm ignore')
  await devices.meet()
  await devices.part()
  await git(desk, 'git switch -qc side; echo secret >key', 'repo/inner')
  await git(lap, 'echo note >note', 'repo/inner')
  await desk.connect([await lap.connect([])])
  // The version itself has no rival, and may be gone again at any moment.
  const isIgnored = async () => (await git(desk, 'git check-ignore .dfs-copy-checkout-0/key || true')) !== ''
  await until('the pattern is there', isIgnored)
  t.is(await git(desk, 'git add -A; git status --porcelain'), '')
})

for (const format of ['sha1', 'sha256']) {
  longTest(`with reftables and ${format}, the checkout fits the branch at the path`, async (t) => {
    if (!spawnSync('sh', ['-c', `${GIT}; git init -h`]).stdout.includes('ref-format'))
      throw new Skipped('git lacks reftables: micromamba create -p .ci/recent-git -c conda-forge git')
    const init = `--ref-format=reftable --object-format=${format} repo; cd repo`
    const devices = await repository(t, ['desk', 'lap'], init)
    const [desk, lap] = devices.all
    const states = [await git(desk, `${WORK.desk}; ${STATE}`), await git(lap, `${WORK.lap}; ${STATE}`)]
    await rest(devices)
    await until('the mixed reftables have gone', async () => {
      for (const { drive } of devices.all) drive.replica.acknowledge()
      await rest(devices)
      return !(await desk.sh('ls repo/.git')).includes('(mixed)')
    })
    const loser = 1 - states.indexOf(await git(desk, STATE))
    t.is(await git(lap, STATE), states[1 - loser])
    await t.exception(devices.all[loser].drive.resolveConflict('/repo/.git/reftable', 'mine'), /resolve that first/)
    await git(desk, 'git gc -q --prune=now')
    await desk.stop().then(() => desk.start())
    await rest(devices)
    await devices.all[loser].drive.resolveConflict('/repo', 'mine')
    await rest(devices)
    for (const device of devices.all) t.is(await git(device, `git fsck --no-dangling; ${STATE}`), states[loser])
  })
}
