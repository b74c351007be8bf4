/** The automatic history gives its space to writes on a small disk. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { open, readFile, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { IS_LONG } from '../helpers/long.js'
import { onSmallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

const MIB = 1 << 20
const ROUNDS = IS_LONG ? 50 : 10

test('writing and deleting never fills the disk, and the last file comes back', async (t) => {
  const m = await onSmallDisk(t, 'tmpfs', 200)
  t.teardown(() => m.close(), { force: true })
  const freeBytes = async (): Promise<number> => statfs(m.dir).then(({ bavail, bsize }) => bavail * bsize)
  const write = async (name: string, content: Buffer): Promise<void> => {
    const file = await open(join(m.dir, name), 'w')
    await file.writeFile(content)
    await file.sync()
    await file.close()
  }
  const emptyBytes = await freeBytes()
  let content = Buffer.alloc(0)
  for (let round = 0; round < ROUNDS; round++) {
    content = randomBytes(40 * MIB)
    await write(`film${round}`, content)
    await rm(join(m.dir, `film${round}`))
  }
  await until('df counts the history as free', async () => (await freeBytes()) > emptyBytes - 8 * MIB)
  const last = `film${ROUNDS - 1}`
  t.is((await m.dfs('restore', `/${last}`)).stderr, '')
  t.ok((await readFile(join(m.dir, last))).equals(content))
  await rm(join(m.dir, last))
  await write('large', randomBytes(emptyBytes - 16 * MIB))
  t.ok((await m.dfs('status')).stdout.includes('history was cut short'), 'a write may take all that df showed')
})
