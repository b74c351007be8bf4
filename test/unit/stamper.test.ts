/** Stamps, by which a chain can prove later what a file held. */
import test from 'brittle'
import { setTimeout as sleep } from 'node:timers/promises'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from '../helpers/scratch.js'
import type { ChainEngine } from '../../lib/order/chain/engine.js'

const FILES = 60

test('many small files that are written together get their stamps together', async (t) => {
  const drive = await Drive.create(scratchDir(t), {
    order: 'chain?GenOpBlockTimeout=100&PowPerOpBlock=0&PowPerNoOpBlock=0',
  })
  t.teardown(() => drive.close())
  for (let i = 0; i < FILES; i++) {
    const file = await drive.open(`/${i}`, 'w')
    await file.write(0, Buffer.from(`content ${i}`))
    await file.close()
  }
  await drive.sync()
  const { tables, chain } = drive.engine as ChainEngine
  const stamped = () => {
    let count = 0
    for (let height = 1; height <= chain.tip.height; height++) count += tables.stampsAt(height).length
    return count
  }
  for (let n = 0; n < 100 && stamped() < FILES; n++) await sleep(100)
  t.is(stamped(), FILES)
})
