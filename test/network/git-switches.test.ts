/** A checkout is never a mixture of two branches, and a repository never comes back in part (docs/guide/git.md). */
import test, { type Assert } from 'brittle'
import { longTest } from '../helpers/long-test.js'
import { MountedDevices, type MountedDevice } from '../helpers/mounted-devices.js'
import { FILES, git, repository, rest, STATE, WORK } from '../helpers/switches.js'
import { until } from '../helpers/until.js'

async function switched(t: Assert, dir = 'repo') {
  const devices = await repository(t)
  const [desk, lap] = devices.all
  if (dir !== 'repo') {
    await git(
      desk,
      `git worktree add -q -b side ../${dir}; echo "gitdir: ../repo/.git/worktrees/${dir}" >../${dir}/.git`,
    )
    await devices.meet()
    await devices.part()
  }
  const states = {
    desk: await git(desk, `${WORK.desk}; ${STATE}`, dir),
    lap: await git(lap, `${WORK.lap}; ${STATE}`, dir),
  }
  await rest(devices)
  return { devices, desk, lap, states }
}

for (const dir of ['repo', 'linked']) {
  const declare = dir === 'repo' ? test : longTest
  declare(`after switches to different branches, the checkout in ${dir} is one device's`, async (t) => {
    const { devices, desk, lap, states } = await switched(t, dir)
    for (const device of devices.all) t.is(await git(device, STATE, dir), states.lap)
    const [{ aside, plain, folder }, ...others] = await desk.drive.conflicts()
    t.alike(
      [String(plain!.path), folder!.kind, folder!.isMixed, aside.isThisDevice, others],
      [`/${dir}`, 'git checkout', false, true, []],
    )
    t.is(await git(lap, FILES, `.${aside.path.toString()}`), states.desk.split('\n').at(-1))
    await git(lap, 'echo later >later', dir)
    await devices.settle()
    await desk.drive.resolveConflict(`/${dir}`, 'mine')
    await rest(devices)
    t.is(await git(lap, STATE, dir), states.desk)
    t.is(await git(lap, 'git fsck --no-dangling; git log -1 --format=%s trial'), 'lap')
    t.alike(await lap.drive.conflicts(), [])
    await desk.drive.undelete(`/${dir} (replaced)`)
    t.is(await desk.drive.fs.readFile(`/${dir} (replaced)/later`, 'utf8'), 'later\n')
  })
}

test('the work of a device stays beside the checkout until its version has arrived', async (t) => {
  const devices = await repository(t, ['desk', 'lap', 'relay'])
  const [desk, lap, relay] = devices.all
  const pass = async (device: MountedDevice): Promise<void> => {
    const two = new MountedDevices([relay, device])
    await rest(two)
    await two.part()
  }
  const own = await git(desk, `${WORK.desk}; ${STATE}`)
  const theirs = await git(lap, `${WORK.lap}; echo thesis >thesis; ${FILES}`)
  await pass(lap)
  await pass(desk)
  for (const device of [desk, relay]) t.is(await git(device, STATE), own)
  const [{ aside: mixture, folder: waiting }] = await desk.drive.conflicts()
  t.alike([waiting!.missing, waiting!.isMixed, mixture.isThisDevice], [['lap'], false, false])
  t.is(await git(desk, 'cat thesis login | xargs', `.${mixture.path.toString()}`), 'thesis staged')
  await rest(devices)
  for (const device of devices.all) t.is(await git(device, STATE), own)
  const [{ aside, folder }, ...others] = await desk.drive.conflicts()
  t.alike([await git(desk, FILES, `.${aside.path.toString()}`), folder!.missing, others], [theirs, [], []])
  t.is(folder!.versions.length, 2, 'the mixture has gone')
  await relay.disconnect()
  await desk.drive.fs.rm(aside.path, { recursive: true })
  const last = await git(desk, `echo last >price; ${STATE}`)
  await new MountedDevices([desk, lap]).part()
  await lap.stop().then(() => lap.start())
  await rest(devices)
  t.alike(
    [await git(lap, STATE), await lap.drive.conflicts()],
    [last, []],
    'deleting the version by hand undoes nothing',
  )
})

test('edits stay if another device has moved their folder into a checkout or a whole folder', async (t) => {
  const devices = await repository(t)
  const [desk, lap] = devices.all
  await desk.sh('mkdir docs whole; echo old >docs/file; echo old >log; touch whole/.dfs-whole; echo old >whole/state')
  await devices.meet()
  await devices.part()
  await git(lap, 'git switch -q trial; echo edit >../docs/file; echo new >../docs/new')
  await lap.sh('echo lap >whole/state; echo line >>log')
  await git(desk, 'git switch -q release; mv ../docs .; mv ../log ../whole/')
  await rest(devices)
  for (const { drive } of devices.all) drive.replica.acknowledge()
  await rest(devices)
  t.is(await desk.sh('cat repo/docs/file repo/docs/new | xargs'), 'edit new')
  t.is(await desk.sh('cat whole*/log | grep -c line'), '1')
})

test('a switch on one device, or to the same branch, is no conflict and leaves no copy', async (t) => {
  const devices = await repository(t)
  const [desk, lap] = devices.all
  for (const [branch, other] of [
    ['release', 'echo note >note'],
    ['main', 'git switch -q main'],
  ]) {
    await git(desk, `git switch -q ${branch}`)
    await git(lap, other)
    await until('no version is left', async () => {
      await rest(devices)
      for (const { drive } of devices.all) drive.replica.acknowledge()
      return (await desk.sh('ls -A')) === 'repo'
    })
    t.alike([await git(lap, 'git status -sb'), await lap.drive.conflicts()], [`## ${branch}\n?? note`, []])
    await devices.part()
  }
})

for (const deletesFirst of [true, false]) {
  const declare = deletesFirst ? test : longTest
  declare(
    `a repository comes back whole if it is deleted ${deletesFirst ? 'before' : 'after'} work elsewhere`,
    async (t) => {
      const devices = await repository(t)
      const [desk, lap] = devices.all
      if (deletesFirst) await desk.sh('rm -rf repo')
      const state = await git(lap, `echo more >>price; git rm -q login; git commit -qam train; ${STATE}`)
      if (!deletesFirst) await desk.sh('rm -rf repo')
      await rest(devices)
      for (const device of devices.all) t.is(await git(device, `git fsck --no-dangling; ${STATE}`), state)
      t.is(await git(desk, 'git log --all --format=%s | sort | xargs'), 'first release train trial')
      t.alike(await desk.drive.conflicts(), [])
    },
  )
}
