/** A file from O_TMPFILE reaches other devices as a create and a write, and must be the same file on all of them. */
import test from 'brittle'
import { Group } from '../helpers/group.js'
import { filesIn, put } from '../helpers/saving.js'
import { until } from '../helpers/until.js'

test('a file that was appended to before it had a name can be edited and removed elsewhere', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna, bert] = group.drives
  await anna.mkdir('/dir')
  for (const path of ['/dir/edited', '/dir/removed']) {
    const file = await anna.createUnnamed(path)
    await anna.files.append(anna.tree.get((await file.stat()).ino)!, Buffer.from('line\n'))
    await anna.files.flushAll()
    await file.place('replace')
    await file.close()
  }
  await group.endEntry(anna)
  await group.settled()
  await put(bert, '/dir/edited', 'L', 'r+')
  await bert.rm('/dir/removed')
  await bert.mkdir('/done')
  await group.endEntry(bert)
  await until('anna has the changes', () => anna.stat('/done'))
  await until('anna has the edit', async () => (await filesIn(anna, '/dir')).edited !== 'line\n')
  for (const drive of group.drives) t.alike(await filesIn(drive, '/dir'), { edited: 'Line\n' })
})
