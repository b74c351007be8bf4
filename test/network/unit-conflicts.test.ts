/** Neither dfs's own tidying nor a look at a database changes what `mine` and `theirs` mean. */
import test, { type Assert } from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { Group, names } from '../helpers/group.js'
import { IS_LONG } from '../helpers/long.js'
import { MountedDevices } from '../helpers/mounted-devices.js'
import { driveFiles } from '../helpers/moving.js'
import { need } from '../helpers/programs.js'
import { codeOf } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const GIT = 'git -c user.name=a -c user.email=a@example.org'
const commit = (name: string): string => `echo ${name} >${name}; git add ${name}; ${GIT} commit -qm ${name}`
const LAPTOP_WORK = [commit('l'), 'touch -d yesterday first; git status', `${commit('l')}; git gc -q`]

for (const work of LAPTOP_WORK.slice(0, IS_LONG ? undefined : 1)) {
  test(`a checkout in a whole folder has two exact versions after: ${work}`, async (t) => {
    need('git')
    const devices = await MountedDevices.start(t, ['desk', 'lap'], { wholeFolders: 'on', retention: 'auto' })
    const [desk, lap] = devices.all
    await desk.sh(`git init -q --template= p; cd p; touch .dfs-whole; ${commit('first')}`)
    await devices.part()
    await desk.sh(`cd p; ${commit('d')}`)
    await lap.sh(`cd p; ${work}`)
    const before = [await driveFiles(desk.drive, '/p'), await driveFiles(lap.drive, '/p')]
    await devices.meet()
    // Both tidy up before they hear of the other's tidying.
    await devices.part()
    for (const { drive } of devices.all) await drive.afterMerge.flush()
    await devices.meet()
    const conflicts = await desk.drive.conflicts()
    t.alike(
      conflicts.map(({ folder }) => folder?.versions.length),
      [2],
    )
    const { aside } = conflicts[0]
    const [version, copy] = [aside.path.toString(), '.git/refs/heads/old (conflict, lap, 2026-01-01)']
    const [own, other] = aside.isThisDevice ? before : before.toReversed()
    t.alike(await driveFiles(desk.drive, '/p'), other)
    await desk.drive.fs.writeFile(`${version}/${copy}`, 'a'.repeat(40))
    await devices.settle()
    for (const { drive } of devices.all) await drive.afterMerge.flush()
    await devices.settle()
    t.alike(await driveFiles(desk.drive, version), { ...own, [copy]: 'a'.repeat(40) }, 'it is not tidied')
    t.alike((await desk.drive.resolveConflict('/p', 'current')).map(String), ['/p'], 'the mixture has no later work')
    t.alike(await driveFiles(desk.drive, '/p'), other)
  })
}

const SQLITE = 'SQLite format 3\0'
const put = (mark: string) => (drive: Drive) => drive.fs.writeFile('/db', SQLITE + mark)

async function databases(t: Assert): Promise<Group> {
  const group = await Group.of(t, ['anna', 'bert'])
  await put('0')(group.drives[0])
  return group
}

/** Anna has the copy, and Bert the file. Each entry says who then writes to the file and to the copy. */
const LOOKS: Record<string, { file?: number; copy?: number; refused: number[] }> = {
  'one device has written to both': { file: 0, copy: 0, refused: [0] },
  'the other has written to the copy': { copy: 1, refused: [0] },
  "each has written to the other's": { file: 0, copy: 1, refused: [0, 1] },
}

for (const [what, { file, copy, refused }] of Object.entries(LOOKS)) {
  test(`no version is deleted by mistake after ${what}`, async (t) => {
    const group = await databases(t)
    await group.write(put('a'), put('b'))
    const [{ aside }] = await group.drives[0].conflicts()
    t.is(aside.deviceName, 'anna')
    if (file !== undefined) await group.drives[file].fs.writeFile('/db', `${SQLITE}B`)
    if (copy !== undefined) await group.drives[copy].fs.writeFile(aside.path, `${SQLITE}A`)
    await group.settled()
    for (const i of refused)
      for (const keep of ['mine', 'theirs'] as const)
        t.is(await codeOf(() => group.drives[i].resolveConflict('/db', keep)), 'EEXIST')
    t.is((await group.drives[0].resolveConflict('/db', 'both')).length, 2)
  })
}

test('a copy of shared memory is no conflict, unlike that of a file with such a name', async (t) => {
  const group = await databases(t)
  const [a] = group.drives
  const write = (mark: string) => async (drive: Drive) => {
    for (const path of ['/db-shm', '/notes-shm']) await drive.fs.writeFile(path, mark)
    await put(mark)(drive)
  }
  await write('0')(a)
  await group.write(write('a'), (drive) => write('b')(drive).then(() => drive.fs.rm('/db-shm')))
  await until('the copy exists', async () => (await names(a)).some((name) => name.startsWith('db-shm (')))
  t.alike(
    (await a.conflicts()).map(({ plain }) => String(plain?.path)),
    ['/db', '/notes-shm'],
  )
  t.is((await a.status()).conflicts, 2)
  await a.resolveConflict('/', 'mine')
  t.alike([await a.fs.readFile('/db', 'latin1'), await a.conflicts()], [`${SQLITE}a`, []])
})
