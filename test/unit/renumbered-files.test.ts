import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from '../helpers/scratch.js'

test('unflushed writes that go on in another inode leave no trace in the first', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  for (const path of ['/first', '/second']) await drive.fs.writeFile(path, 'one\n')
  await drive.files.flushAll()
  const [first, second] = await Promise.all(['/first', '/second'].map((path) => drive.stat(path)))
  const file = await drive.open('/first', 'r+')
  await file.write(4, Buffer.from('two\n'))
  drive.files.renumbered(first.ino, drive.tree.get(second.ino)!)
  await file.close()
  const { size, mtimeMs } = await drive.stat('/first')
  t.alike({ size, mtimeMs }, { size: 4, mtimeMs: first.mtimeMs })
  t.is(await drive.fs.readFile('/second', 'utf8'), 'one\ntwo\n')
})
