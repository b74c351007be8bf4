import { randomBytes } from 'node:crypto'
import test from 'brittle'
import { Household } from '../helpers/household.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { codeOf } from '../helpers/scratch.js'
import { describeTree, writeFiles } from '../helpers/snapshots.js'
import { until } from '../helpers/until.js'

test('a device with a cache saves data that it does not have, without downloading it', async (t) => {
  const desk = await LinkedDrive.create(t)
  const content = randomBytes(2 << 20)
  await desk.write('/video', content)
  const laptop = await desk.join(t, { cacheBytes: 64 << 20 })
  await laptop.hears(desk)
  await laptop.drive.createSnapshot('s')
  t.is((await laptop.drive.locality('/.dfs/snapshots/s')).bytesHere, 0)
  await laptop.drive.rm('/video')
  await desk.hears(laptop)
  await desk.drive.gc(undefined, { keepHistory: false })
  t.ok((await laptop.read('/.dfs/snapshots/s/video')).equals(content))
})

test('a snapshot never shows the files of an earlier one with the same name', async (t) => {
  const desk = await LinkedDrive.create(t)
  const laptop = await desk.join(t)
  await desk.write('/file', randomBytes(300_000))
  await desk.drive.createSnapshot('s')
  await laptop.hears(desk)
  await laptop.has('/.dfs/snapshots/s/file')
  desk.serves = 'none'
  await desk.write('/file', randomBytes(400_000))
  await desk.drive.removeSnapshot('s')
  await desk.drive.createSnapshot('s')
  await laptop.hears(desk)
  await desk.disconnect()
  await until('the previous version is shown', async () => (await laptop.drive.stat('/file')).size === 300_000)
  t.is((await laptop.drive.stat('/.dfs/snapshots/s/file')).size, 400_000)
})

test('content that only a set-aside device has is reported by a snapshot, and not restored', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop', 64 << 20)]
  await writeFiles(desk.drive, { '/video': randomBytes(2 << 20) })
  await until('the name arrives', async () => (await laptop.drive.stat('/video').catch(() => null))?.size === 2 << 20)
  const id = await household.leave(desk)
  t.absent((await laptop.drive.createSnapshot('while-off')).missingFiles)
  await household.setAside(laptop, id, { isForced: true })
  t.is((await laptop.drive.createSnapshot('s')).missingFiles, 1)
  await writeFiles(laptop.drive, { '/video': 'readable' })
  t.is(await codeOf(() => laptop.drive.restore('/video', { snapshot: 's' })), 'EIO')
})

test('snapshots stay the same when a device that was set aside returns', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
  await writeFiles(desk.drive, { '/docs/shared': 'base' })
  await desk.drive.waitPlaced()
  const id = await household.leave(laptop)
  await household.setAside(desk, id)
  await writeFiles(desk.drive, { '/docs/desk': 'desk' })
  await desk.drive.createSnapshot('s')
  const ofDesk = await describeTree(desk.drive, '/.dfs/snapshots/s')
  await household.leave(desk)
  await household.comeBack(laptop)
  await writeFiles(laptop.drive, { '/docs/shared': 'changed', '/docs/laptop': 'laptop', '/docs/empty': '' })
  await laptop.drive.utimes('/docs', 1000, 1000)
  await laptop.drive.createSnapshot('s')
  const ofLaptop = await describeTree(laptop.drive, '/.dfs/snapshots/s')
  await household.leave(laptop)
  await household.comeBack(desk)
  await household.comeBack(laptop, { resyncs: true })
  await until('both snapshots are there', async () => (await desk.drive.snapshots()).length === 2)
  await laptop.drive.waitPlaced()
  for (const { drive } of [desk, laptop]) {
    const paths = (await drive.snapshots()).map(({ name }) => `/.dfs/snapshots/${name}`)
    t.alike(await Promise.all(paths.map((path) => describeTree(drive, path))), [ofDesk, ofLaptop])
    t.is(await codeOf(() => drive.rm(`${paths[1]}/docs/laptop`)), 'EROFS')
  }
})
