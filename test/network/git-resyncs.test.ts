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
