/** The rules of `merge-4` on whole drives, which keep a history and tidy up after a merge. */
import test from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { Group } from '../helpers/group.js'
import { filesIn, get, put } from '../helpers/saving.js'

test('a moved folder leaves its namesake behind, and a conflict copy lies beside the written link', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [anna, bert] = group.drives
  for (const dir of ['/a', '/b']) await anna.mkdir(dir)
  await put(anna, '/a/f', 'old')
  await anna.link('/a/f', '/b/g')
  await group.endEntry(anna)
  await group.settled()
  await get(bert, '/a/f')
  const work = (text: string) => async (drive: Drive) => {
    await drive.mkdir('/export/more', { recursive: true })
    for (const name of ['/export/both', `/export/more/${text}`, '/a/f']) await put(drive, name, text)
    await put(drive, '/export/equal', 'equal')
    await put(drive, '/export/log', `${text}\n`, 'a')
    await group.endEntry(drive)
    if (drive === bert) await drive.rename('/export', '/client')
  }
  await group.write(work('anna'), work('bert'))
  for (const drive of group.drives) {
    for (const [dir, text] of [
      ['/export', 'anna'],
      ['/client', 'bert'],
    ]) {
      const texts = await Promise.all(['both', 'equal', 'log'].map((name) => get(drive, `${dir}/${name}`)))
      t.alike(texts, [text, 'equal', `${text}\n`])
      t.alike(await filesIn(drive, `${dir}/more`), { [text]: text })
    }
    t.alike(Object.values(await filesIn(drive, '/a')), ['bert', 'anna'])
    t.is((await drive.conflicts()).length, 1)
    t.alike((await drive.trash('/')).entries, [], 'the separation is no deletion')
  }
})
