/** A journal that SQLite has finished with must not come back beside a conflict copy, whose commits it would undo. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { Group } from '../helpers/group.js'
import { filesIn, put } from '../helpers/saving.js'

const MAGIC = Buffer.from('377f0682', 'hex')
const MOVED = 'app (conflict, anna, 2025-01-01).db-wal'

test('a journal that another device has moved stays only if it is unfinished', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna, bert] = group.drives
  const overwrite = async (drive: Drive, path: string, text: string) => {
    const file = await drive.open(path, 'r+')
    await file.write(MAGIC.length, Buffer.from(text))
    await file.close()
    await group.endEntry(drive)
  }
  const dirs = ['/finished', '/finished later', '/unfinished']
  for (const dir of dirs) await anna.mkdir(dir).then(() => put(anna, `${dir}/app.db-wal`, MAGIC))
  await group.endEntry(anna)
  await group.settled()
  await group.apart()
  for (const dir of dirs) {
    await anna.rename(`${dir}/app.db-wal`, `${dir}/${MOVED}`)
    await overwrite(anna, `${dir}/${MOVED}`, 'anna')
    await anna.rm(`${dir}/${MOVED}`)
  }
  await group.endEntry(anna)
  for (const dir of [...dirs].reverse()) await overwrite(bert, `${dir}/app.db-wal`, 'bert')
  for (const dir of dirs.slice(0, 2)) await bert.rm(`${dir}/app.db-wal`)
  await group.endEntry(bert)
  await group.together()
  for (const drive of group.drives) await group.endEntry(drive)
  await group.settled()
  for (const drive of group.drives) {
    const left = await Promise.all(dirs.map(async (dir) => Object.values(await filesIn(drive, dir))))
    t.alike(left, [[], [], [`${MAGIC.toString()}bert`]])
  }
})
