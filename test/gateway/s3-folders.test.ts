/** The sorted folders of the S3 gateway follow the changes of the drive. */
import test from 'brittle'
import { Folders } from '../../lib/gateway/s3/folders.js'
import { openDrive } from '../helpers/changing.js'
import { random } from '../helpers/tree.js'

/** A folder's trailing slash sorts between these. */
const NAMES = ['a', 'a!', 'a.b', 'a.b-c', 'a0', 'ab', 'b', 'b ', 'b.', 'c']

test('a folder that has followed its changes equals one that is read again', async (t) => {
  const { drive } = await openDrive(t)
  const { fs } = drive
  await fs.mkdir('/bucket')
  const dir = drive.tree.get((await drive.stat('/bucket')).ino)!
  const [following, next] = [new Folders(), random(7)]
  t.teardown(() => following.close())
  const path = (): string => `/bucket/${NAMES[Math.floor(next() * NAMES.length)]}`
  const changes = [
    () => fs.writeFile(path(), ''),
    () => fs.mkdir(path()),
    () => fs.rename(path(), path()),
    () => fs.rm(path(), { recursive: true }),
  ]
  const { inos } = await following.of(drive, dir)
  for (let round = 0; round < 200; round++) {
    for (let n = 0; n <= round % 4; n++) await changes[Math.floor(next() * changes.length)]().catch(() => {})
    const fresh = new Folders()
    t.alike(await following.of(drive, dir), await fresh.of(drive, dir))
    fresh.close()
  }
  t.is((await following.of(drive, dir)).inos, inos, 'it was read only once')
})
