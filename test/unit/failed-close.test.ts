/** If one part throws while a store is closing, the other parts still close and the store is unlocked. */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from '../helpers/scratch.js'

const PARTS = ['retention', 'placement', 'receipts', 'contentHashes', 'reader', 'files', 'cache'] as const

test('the store can be opened again, with what was written', async (t) => {
  const dir = scratchDir(t)
  await (await Drive.create(dir)).close()
  for (const name of PARTS) {
    const drive = await Drive.open(dir)
    await drive.mkdir(`/${name}`)
    const part: { close(): unknown } = drive[name]
    const close = part.close.bind(part)
    part.close = () => {
      void close()
      throw new Error(`${name} fails`)
    }
    await t.exception(drive.close(), new RegExp(`${name} fails`))
  }
  const drive = await Drive.open(dir)
  t.teardown(() => drive.close())
  for (const name of PARTS) t.ok(await drive.stat(`/${name}`), name)
})
