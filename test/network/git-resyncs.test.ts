/** A resync keeps the tips of a git directory, and leaves its checkout consistent. */
import test, { type Assert } from 'brittle'
import { Household } from '../helpers/household.js'
import { until } from '../helpers/until.js'
import type { Drive } from '../../lib/drive.js'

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

const overwrite = ({ fs }: Drive, path: string, line: string) => fs.writeFile(path, `${line}\n`, { flag: 'r+' })

for (const [what, headOfDesk, index, isConflict, move] of [
  ['only it has moved a branch', '', 'of lap', false, replace],
  ['the others have switched branches', 'ref: refs/heads/side', 'of desk', true, replace],
  ['the same, and it has written its branch in place', 'ref: refs/heads/side', 'of desk', true, overwrite],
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
    await move(lap.drive, MAIN, OF_LAP)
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

/** A work tree on the branch main. The second device has left, and is set aside after `workOfDesk`. */
async function resynced(t: Assert, workOfDesk: (drive: Drive) => Promise<void>, workOfLap: typeof workOfDesk) {
  const home = new Household(t)
  const [desk, lap] = [await home.add('desk'), await home.add('lap')]
  await desk.drive.setConfig('git', 'on')
  for (const path of ['.git/objects', '.git/refs/heads', 'src'])
    await desk.drive.fs.mkdir(`/repo/${path}`, { recursive: true })
  for (const path of ['src/a', 'src/b', 'c']) await replace(desk.drive, `/repo/${path}`, 'main')
  await replace(desk.drive, '/repo/.git/HEAD', 'ref: refs/heads/main')
  const lapId = await home.leave(lap)
  await workOfDesk(desk.drive)
  await home.setAside(desk, lapId)
  await desk.stop()
  await lap.start()
  await workOfLap(lap.drive)
  await lap.stop()
  await desk.start()
  await home.comeBack(lap, { resyncs: true })
  const read = (path: string) =>
    lap.drive.fs.readFile(path, 'utf8').then(
      (text) => text.trim(),
      () => '-',
    )
  const files = async (top: string) =>
    (await Promise.all(['.git/HEAD', 'src/a', 'src/b', 'c', 'new'].map((path) => read(`${top}/${path}`)))).join()
  return { lap, read, files }
}

test('after a resync, a checkout on different branches is that of the others, and the own one is listed', async (t) => {
  const { lap, read, files } = await resynced(
    t,
    async (drive) => {
      await replace(drive, '/repo/src/a', 'desk')
      await replace(drive, '/repo/.git/HEAD', 'ref: refs/heads/desk')
    },
    async (drive) => {
      await overwrite(drive, '/repo/src/b', 'train')
      await drive.fs.rename('/repo/c', '/repo/new')
      await replace(drive, '/repo/.git/refs/heads/lap', OF_LAP)
      await replace(drive, '/repo/.git/HEAD', 'ref: refs/heads/lap')
    },
  )
  const own = 'ref: refs/heads/lap,main,train,-,main'
  t.alike(
    [await files('/repo'), await read('/repo/.git/refs/heads/lap')],
    ['ref: refs/heads/desk,desk,main,main,-', OF_LAP],
  )
  const [{ aside, folder }, ...others] = await lap.drive.conflicts()
  t.alike([await files(String(aside.path)), folder!.kind, folder!.isMixed, others], [own, 'git checkout', false, []])
  await lap.drive.resolveConflict('/repo', 'mine')
  t.alike([await files('/repo'), await lap.drive.conflicts()], [own, []])
})

for (const deleter of ['desk', 'lap']) {
  test(`after a resync, a work tree that ${deleter} has deleted comes back whole`, async (t) => {
    const remove = ({ fs }: Drive) => fs.rm('/repo', { recursive: true })
    const edit = (drive: Drive) => overwrite(drive, '/repo/src/b', 'work')
    const { files } = await (deleter === 'desk' ? resynced(t, remove, edit) : resynced(t, edit, remove))
    t.is(await files('/repo'), 'ref: refs/heads/main,main,work,main,-')
  })
}
