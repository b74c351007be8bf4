/** Two devices have synced with each other while a third has set them aside. */
import test, { type Assert } from 'brittle'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { Household } from '../helpers/household.js'
import { writeFiles } from '../helpers/snapshots.js'
import type { Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** Writes that are closer together count as one version. */
const BURST_MS = 600

async function filesOf({ drive }: Device) {
  const files: Record<string, string> = {}
  for await (const { name } of drive.opendir('/'))
    files[name.toString()] = String(await drive.fs.readFile(`/${name.toString()}`))
  return files
}

/** Until its contents arrive, a file shows its former version, and a write to that would be a real conflict. */
function reapplied(home: Device): Promise<boolean> {
  const expected = { edited: 'two', saved: 'two', new: 'two' }
  return until('home has the changes', async () => isDeepStrictEqual(await filesOf(home), expected))
}

async function setAsideTogether(t: Assert) {
  const household = new Household(t)
  const [home, desk, lap] = [await household.add('home'), await household.add('desk'), await household.add('lap')]
  await writeFiles(desk.drive, { '/edited': 'one', '/saved': 'one' })
  await desk.drive.waitPlaced()
  for (const id of [await household.leave(desk), await household.leave(lap)]) await household.setAside(home, id)
  await household.leave(home)
  await household.comeBack(desk)
  await household.comeBack(lap)
  await writeFiles(desk.drive, { '/edited': 'two', '/saved.tmp': 'two', '/new': 'two' })
  await desk.drive.rename('/saved.tmp', '/saved')
  await household.leave(lap)
  await sleep(BURST_MS)
  return { household, home, desk, lap }
}

test('changes do not conflict with themselves if their author resyncs last', async (t) => {
  const { household, home, desk, lap } = await setAsideTogether(t)
  await writeFiles(desk.drive, { '/edited': 'three', '/new': 'three' })
  await household.leave(desk)
  await household.comeBack(home)
  await household.comeBack(lap, { resyncs: true })
  await reapplied(home)
  t.alike(await filesOf(lap), { edited: 'two', saved: 'two', new: 'two' })
  await household.comeBack(desk, { resyncs: true })
  t.alike(await filesOf(desk), { edited: 'three', saved: 'two', new: 'three' })
})

test('a device that resyncs after the author brings back no outdated versions', async (t) => {
  const { household, home, desk, lap } = await setAsideTogether(t)
  await household.leave(desk)
  await household.comeBack(home)
  // Without a history, the outdated versions are known only until they are final.
  await home.drive.setConfig('retention', '1d')
  await household.comeBack(desk, { resyncs: true })
  await reapplied(home)
  await writeFiles(home.drive, { '/edited': 'three' })
  await home.drive.rm('/new')
  await until('desk has the changes', async () => !(await filesOf(desk)).new)
  await household.comeBack(lap, { resyncs: true })
  await until('lap has caught up', async () => (await filesOf(lap)).edited === 'three')
  t.alike(await filesOf(lap), { edited: 'three', saved: 'two' })
})

test('a resync makes nothing readable to more people', async (t) => {
  const household = new Household(t)
  const [home, lap] = [await household.add('home'), await household.add('lap')]
  await writeFiles(home.drive, { '/settings': 'one' })
  await home.drive.waitPlaced()
  await household.setAside(home, await household.leave(lap))
  await home.drive.chmod('/settings', 0o600)
  await home.drive.mkdir('/of-home', { mode: 0o700 })
  await home.drive.mkdir('/of-lap', { mode: 0o755 })
  await writeFiles(home.drive, { '/settings': 'password' })
  await household.leave(home)
  await household.comeBack(lap)
  await lap.drive.chmod('/settings', 0o755)
  for (const folder of ['/of-home', '/of-lap']) await lap.drive.mkdir(folder, { mode: 0o700 })
  await lap.drive.chmod('/of-home', 0o755)
  await writeFiles(lap.drive, { '/of-lap/diary': 'secret' })
  await household.leave(lap)
  await household.comeBack(home)
  await household.comeBack(lap, { resyncs: true })
  const modes = ['/settings', '/of-home', '/of-lap/diary'].map(
    async (path) => (await lap.drive.stat(path)).mode & 0o777,
  )
  t.alike(await Promise.all(modes), [0o700, 0o700, 0o600])
})

test("a restriction reaches the other side's versions of its file in a resync", async (t) => {
  const household = new Household(t)
  const [home, lap] = [await household.add('home'), await household.add('lap')]
  await home.drive.setConfig('retention', '1d')
  const names = ['/by-home', '/by-lap', '/renamed', '/removed', '/public']
  for (const name of names) await home.drive.fs.writeFile(name, 'one', { mode: 0o644 })
  await home.drive.waitPlaced()
  await household.setAside(home, await household.leave(lap))
  const save = async ({ drive: { fs } }: Device, name: string, text: string): Promise<void> => {
    await fs.readFile(name)
    await fs.writeFile('/tmp', text, { mode: (await fs.stat(name)).mode & 0o777 })
    await fs.rename('/tmp', name)
  }
  for (const name of ['/by-home', '/renamed', '/removed']) await home.drive.chmod(name, 0o600)
  await home.drive.rm('/removed')
  await save(home, '/by-lap', 'home')
  await save(home, '/public', 'home')
  await household.leave(home)
  await household.comeBack(lap)
  await lap.drive.chmod('/by-lap', 0o600)
  await lap.drive.rename('/renamed', '/new-name')
  for (const name of ['/by-home', '/by-lap', '/new-name', '/removed', '/public']) await save(lap, name, 'lap')
  await household.leave(lap)
  await household.comeBack(home)
  await household.comeBack(lap, { resyncs: true })
  const files = Object.keys(await filesOf(lap))
  for (const name of files)
    t.is((await lap.drive.stat(`/${name}`)).mode & 0o777, name.startsWith('public') ? 0o644 : 0o600, name)
  t.ok(files.length >= names.length + 2, 'with two conflict copies')
})
