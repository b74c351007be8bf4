import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from '../helpers/scratch.js'
import { spoil, spotsOf } from '../helpers/spoil.js'

for (const bytes of [12_000, 1 << 20])
  test(`writing ${bytes} bytes again replaces their damaged chunks`, async (t) => {
    const [dir, content] = [scratchDir(t), randomBytes(bytes)]
    const first = await Drive.create(dir)
    await first.fs.writeFile('/old', content)
    await first.files.flushAll()
    await first.close()
    t.ok(spotsOf(dir).length > 0)
    spoil(spotsOf(dir))
    const drive = await Drive.open(dir)
    t.teardown(() => drive.close())
    const file = await drive.open('/new', 'w')
    await file.write(0, content)
    await file.sync()
    await file.close()
    for (const path of ['/new', '/old']) t.ok(content.equals(await drive.fs.readFile(path)))
  })
