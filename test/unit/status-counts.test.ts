/** The size in the status includes writes that are still in memory, whenever they are flushed. */
import test from 'brittle'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from '../helpers/scratch.js'

test('a write is counted once if it is flushed while the status is gathered', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  const sizes: number[] = []
  for (let turns = 0; turns < 12; turns++) {
    const file = await drive.open(`/${turns}`, 'w')
    await file.write(0, Buffer.from('x'))
    const status = drive.status()
    for (let turn = 0; turn < turns; turn++) await nextTurn()
    for (const dirty of drive.files.dirtyFiles()) await drive.files.flush(dirty)
    sizes.push((await status).logicalBytes)
    await file.close()
  }
  t.alike(sizes, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12])
})
